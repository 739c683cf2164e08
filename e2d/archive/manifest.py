"""
The two documents that e2d writes beside snapshots: manifests and heartbeats.

Both are JSON objects in UTF-8. With a signing key they carry an HMAC, so that edits are
noticed. Keys that this version does not know are ignored, but the HMAC covers them.

Each backup has a **manifest** (`Manifest`), which says which cluster the snapshot is of
and what size and checksum it must have.

Each cluster has one **heartbeat** (`ClusterHeartbeat`), which names its voters. It is
written at least once a minute, even if nothing changed, after a linearizable read
has proved quorum. A node that finds a cluster's snapshots but none of its members can
tell by the heartbeat whether the cluster is gone or only unreachable: while the
heartbeat changes, some members have quorum. No clocks are compared.
"""

from __future__ import annotations

import hmac
import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from hmac import compare_digest

from attrs import asdict, evolve, field, frozen

from e2d.advice import Advice, Command
from e2d.archive.database import AuthState
from e2d.archive.errors import ArchiveError, KeyMissing, LaterFormat
from e2d.archive.names import ClusterFolder, SnapshotName
from e2d.archive.passphrase_signatures import (
    PASSPHRASE_SIGNATURE,
    with_passphrase_signature,
)
from e2d.archive.recipients import Passphrase
from e2d.archive.sealing import WrappedKey
from e2d.formats import fields as check
from e2d.formats.fields import Fields, InvalidDocument, Mismatch
from e2d.model import EtcdMember, EtcdRole, MemberID, Revision, format_id
from e2d.model.instances import instance_fields, read_instance_id, read_scopes

_SIGNATURE = "signature"
_SIGNED_BY = "signed_by"


def encode_signed(
    document: Mapping[str, object], key: bytes | None, indent: int | None = 1
) -> bytes:
    """
    Encode a document, with a signature if there is a key.

    :param key: the signing key; None leaves edits unnoticed.
    """
    signed = dict(document)
    if key is not None:
        signed[_SIGNATURE] = _signature(document, key)
    return json.dumps(signed, indent=indent).encode() + b"\n"


def encode_with_signer(
    document: Mapping[str, object], key: bytes | None, indent: int | None = 1
) -> bytes:
    """
    Encode a document as JSON. If a key is given, sign the document and name the key.

    The name lets a reader tell an edited document from one that another key signed.
    """
    named = {} if key is None else {_SIGNED_BY: _signer_name(key)}
    return encode_signed({**document, **named}, key, indent)


def check_signature(document: Mapping[str, object], keys: Sequence[bytes]) -> None:
    """
    Check that one of the keys signed a document.

    :raises KeyMissing: none of them did, and whether it was changed is not known.
    :raises ArchiveError: it names one of them as its signer, so it was changed.
    """
    signature = document.get(_SIGNATURE)
    if not isinstance(signature, str):
        reason = "it is not signed, so e2d cannot check it for changes"
        if PASSPHRASE_SIGNATURE in document:
            reason = "it is not signed with this node's key, only with a passphrase"
        raise KeyMissing(reason, to_check=True)
    content = {key: value for key, value in document.items() if key != _SIGNATURE}
    given = signature.encode("utf-8", "replace")
    known = (_signature(content, key).encode() for key in keys)
    if any(compare_digest(expected, given) for expected in known):
        return
    if document.get(_SIGNED_BY) in [_signer_name(key) for key in keys]:
        raise ArchiveError(
            Advice(
                "its manifest was edited or damaged after it was signed with one of"
                " this node's keys: choose another snapshot from ",
                Command("e2d snapshot list"),
            )
        )
    raise KeyMissing(
        "its signature matches no key on this node, so e2d cannot check it for"
        " changes without the old cluster's caKey (--key) or snapshot.signingKey",
        to_check=True,
    )


def _signer_name(key: bytes) -> str:
    """
    A short public identifier of a signing key.

    It distinguishes an edited manifest from a manifest that another key signed.
    """
    return hmac.digest(key, b"name of the signing key", "sha256").hex()[:16]


def _signature(document: Mapping[str, object], key: bytes) -> str:
    """The HMAC-SHA256 of a document's canonical JSON: keys sorted, no spaces."""
    text = json.dumps(document, sort_keys=True, separators=(",", ":"))
    return hmac.digest(key, text.encode(), "sha256").hex()


FORMAT = 1

MAX_MANIFEST_BYTES = 64 * 1024
"""The maximum size of a manifest. A usual one has about 1000 bytes."""

_MAX_NUMBER = (1 << 63) - 1
"""The largest number in a manifest: etcd's revisions are signed 64-bit integers."""

_DRILLED = "drilled"

_number = check.number(_MAX_NUMBER)
_sha256 = check.matching("[0-9a-f]{64}", "64 hex digits")
_object = check.typed(dict, "a JSON object")
_member_id = check.converted(
    check.string, "a hex number", lambda word: MemberID(int(word, 16))
)


@frozen(kw_only=True)
class KeyHash:
    """
    A member's answer to ``HashKV``. Hashes are comparable if both revisions are equal.

    :param revision: where the hashed history ends.
    :param compact_revision: where it begins.
    """

    value: int
    revision: Revision
    compact_revision: Revision


@frozen(kw_only=True)
class Replacement:
    """The fields of a `Manifest` that change when its snapshot is encrypted again."""

    stored_bytes: int
    stored_sha256: str
    keys: tuple[WrappedKey, ...]


@frozen(kw_only=True)
class Manifest:
    """
    The description of one backup.

    :param name: the name of the backup's files without their suffix. It is signed, so
        the manifest can't be used for another backup.
    :param cluster_name: the configured ``cluster.name``.
    :param member_id: the etcd member that sent the snapshot, in hexadecimal.
    :param revision: etcd's revision of the newest write in the snapshot.
    :param taken_at: when the snapshot began, in UTC. It may hold much later changes.
    :param ended_at: a time after all changes in the snapshot; None if e2d 1.0 or older
        took it.
    :param auth: the state of users and roles in the snapshot; None if not known.
    :param auth_was_on: the last revision of users and roles at which authentication is
        known to have been on, in this snapshot or before it; 0 if there is none.
    :param raft_term: the Raft term in which the snapshot began; 0 if it is not known.
        See Note [Terms] in `e2d.archive.segments`.
    :param etcd_version: the version of the member that sent the snapshot.
    :param snapshot_bytes: the size that etcd sent: the database and its SHA-256.
    :param stored_bytes: the size of the stored snapshot, after compression and
        encryption.
    :param stored_sha256: the SHA-256 of the stored snapshot, in hexadecimal.
    :param previous: the version of the backup before this one; None if this is the
        first.
    :param keys: the data key, wrapped once for each recipient; empty if the snapshot is
        not encrypted.
    :param key_hash: the ``HashKV`` of the member that sent the snapshot; None unless
        the snapshot was taken for a drill.
    :param verified_at: when the backup last passed a drill of e2d 1.2 or older; None if
        it never did.
    :param replacement: the size, hash and keys after a re-encryption. They apply if the
        stored snapshot has these keys.
    :param document: the JSON that the manifest was decoded from.
    """

    name: str
    cluster_name: str
    member_id: str
    revision: Revision
    taken_at: datetime
    etcd_version: str
    e2d_version: str
    snapshot_bytes: int
    stored_bytes: int
    stored_sha256: str
    previous: str | None = None
    keys: tuple[WrappedKey, ...] = ()
    key_hash: KeyHash | None = None
    verified_at: datetime | None = None
    ended_at: datetime | None = None
    auth: AuthState | None = None
    auth_was_on: int = 0
    raft_term: int = 0
    replacement: Replacement | None = None
    document: Mapping[str, object] = field(factory=dict, eq=False, repr=False)

    @property
    def verified(self) -> str:
        """The level of verification: ``uploaded``, or ``drilled`` after a drill."""
        return "uploaded" if self.verified_at is None else _DRILLED

    def settled(self, stored_keys: tuple[WrappedKey, ...]) -> Manifest:
        """
        Return the manifest that fits the stored snapshot file. While a snapshot is
        being encrypted again, its manifest describes both the old and the new file.

        :param stored_keys: the encrypted data keys in the stored file's header, which
            tell the two apart.
        """
        if self.replacement is None or self.replacement.keys != stored_keys:
            return evolve(self, replacement=None)
        return evolve(self, replacement=None, **asdict(self.replacement, recurse=False))


def encode_manifest(
    manifest: Manifest, signing_key: bytes | None, passphrase: Passphrase | None = None
) -> bytes:
    """Encode a manifest, signed with the key and the passphrase if given. May block."""
    document: dict[str, object] = {
        "format": FORMAT,
        "name": manifest.name,
        "cluster_name": manifest.cluster_name,
        "member_id": manifest.member_id,
        "revision": manifest.revision,
        "taken_at": manifest.taken_at.astimezone(UTC).isoformat(),
        "etcd_version": manifest.etcd_version,
        "e2d_version": manifest.e2d_version,
        "snapshot_bytes": manifest.snapshot_bytes,
        "stored_bytes": manifest.stored_bytes,
        "stored_sha256": manifest.stored_sha256,
        "previous": manifest.previous,
        "keys": [dict(key) for key in manifest.keys],
    }
    if manifest.ended_at is not None:
        document["ended_at"] = manifest.ended_at.astimezone(UTC).isoformat()
        document["auth"] = manifest.auth and asdict(manifest.auth)
        document["auth_was_on"] = manifest.auth_was_on
    if manifest.raft_term:
        document["raft_term"] = manifest.raft_term
    if manifest.key_hash is not None:
        document["key_hash"] = asdict(manifest.key_hash)
    if manifest.verified_at is not None:
        document |= _drilled(manifest.verified_at)
    if manifest.replacement is not None:
        document["replacement"] = asdict(manifest.replacement)
    document = with_passphrase_signature(document, manifest.keys, passphrase)
    return encode_with_signer(document, signing_key)


def _drilled(at: datetime) -> dict[str, object]:
    return {"verified": _DRILLED, "verified_at": at.astimezone(UTC).isoformat()}


def decode_manifest(content: bytes, signing_keys: Sequence[bytes]) -> Manifest:
    """
    Decode a manifest and check its signature.

    :param signing_keys: one of these must have signed it; with no keys, the signature
        is not checked.
    :raises ArchiveError: it is no manifest, has a later format, or was edited.
    """
    with _reading("manifest", content) as fields:
        _check_origin("manifest", fields, FORMAT, signing_keys)
        drilled = fields.document.get("verified") == _DRILLED
        return Manifest(
            name=fields.required("name", check.string),
            cluster_name=fields.required("cluster_name", check.string),
            member_id=fields.required("member_id", check.string),
            revision=Revision(fields.required("revision", _number)),
            taken_at=fields.required("taken_at", check.utc_time),
            etcd_version=fields.required("etcd_version", check.string),
            e2d_version=fields.required("e2d_version", check.string),
            snapshot_bytes=fields.required("snapshot_bytes", _number),
            stored_bytes=fields.required("stored_bytes", _number),
            stored_sha256=fields.required("stored_sha256", _sha256),
            previous=fields.optional("previous", check.string),
            keys=fields.get("keys", check.list_of(_object), ()),
            key_hash=fields.optional("key_hash", _key_hash),
            ended_at=fields.optional("ended_at", check.utc_time),
            auth=fields.optional("auth", _auth),
            auth_was_on=fields.get("auth_was_on", _number, 0),
            raft_term=fields.get("raft_term", _number, 0),
            replacement=fields.optional("replacement", _replacement),
            document=fields.document,
            verified_at=fields.required("verified_at", check.utc_time)
            if drilled
            else None,
        )


def _replacement(value: object) -> Replacement:
    fields = Fields(value)
    return Replacement(
        stored_bytes=fields.required("stored_bytes", _number),
        stored_sha256=fields.required("stored_sha256", _sha256),
        keys=fields.required("keys", check.list_of(_object)),
    )


def _auth(value: object) -> AuthState:
    fields = Fields(value)
    enabled = fields.required("enabled", check.boolean)
    return AuthState(fields.required("revision", _number), enabled)


def _key_hash(value: object) -> KeyHash:
    fields = Fields(value)
    return KeyHash(
        value=fields.required("value", _number),
        revision=Revision(fields.required("revision", _number)),
        compact_revision=Revision(fields.required("compact_revision", _number)),
    )


def parse_document(content: bytes) -> dict[str, object]:
    """
    Parse a small JSON object from a store.

    :raises ArchiveError: it is something else.
    """
    with _reading("manifest", content) as fields:
        return dict(fields.document)


@contextmanager
def _reading(what: str, content: bytes) -> Iterator[Fields]:
    """
    Parse a JSON document, and turn the block's validation errors into `ArchiveError`.
    """
    try:
        yield Fields(check.parse_json(content, MAX_MANIFEST_BYTES))
    except InvalidDocument as error:
        raise ArchiveError(f"its {what} is damaged ({error})") from None


def _check_origin(
    what: str, fields: Fields, known_format: int, signing_keys: Sequence[bytes]
) -> None:
    if fields.required("format", _number) > known_format:
        raise LaterFormat(
            f"its {what} was written by a later version of e2d: upgrade e2d to read it"
        )
    if signing_keys:
        check_signature(fields.document, signing_keys)


HEARTBEAT_FORMAT = 1

HEARTBEAT_NAME = "head.json"
"""The name of the heartbeat in a cluster's folder."""


@frozen(kw_only=True)
class Route:
    """
    A node's way to a store.

    :param url_id: a digest of the store's URL.
    :param store_id: a digest of its URL and endpoint.
    """

    url_id: str
    store_id: str


@frozen(kw_only=True)
class ClusterHeartbeat:
    """
    The content of a heartbeat.

    :param folder: where the cluster's snapshots are. It is signed, so the heartbeat
        can't be used for another cluster.
    :param revision: etcd's revision when the heartbeat was written.
    :param written_at: the time by the writer's clock, which may be wrong and so never
        justifies a restore.
    :param beat: a random string that differs in each heartbeat.
    :param members: all members of the cluster; only the voters are written.
    :param size: the target size; None if the heartbeat does not say.
    :param interval: seconds between two heartbeats; None if it does not say.
    :param snapshot: the name of the newest complete backup in this folder, without its
        suffix; None if there is none, or the heartbeat does not say.
    :param logged: a revision that the snapshots and the change log reach together; None
        if the heartbeat does not say.
    :param instances: the instance ids of those members that have one.
    :param scopes: the scope of each instance id, such as its account and region, where
        it is known.
    :param raft_term: 0 if the heartbeat does not say; likewise the next three.
    :param raft_index: a Raft index that the cluster had applied before it reached
        ``revision``.
    :param recorded_at: the revision at which etcd recorded the last snapshot.
    :param auth_was_on: the last auth revision at which authentication is known to have
        been on, as in `Manifest`.
    :param follows: for each earlier generation's folder, its ``beat`` and last revision
        at this cluster's first heartbeat; None if that is not known.
    :param address: the writer's configured peer address; None if it does not say.
    :param route: the writer's way to the store; None if it does not say.
    :param is_shared: whether a second cluster has found this one in its folder.
    :param has_remote_clients: whether a member advertises a client URL beyond loopback.
        Heartbeats of e2d 1.6 do not say so.
    """

    folder: ClusterFolder
    cluster_name: str
    revision: Revision
    written_at: datetime
    beat: str
    members: Sequence[EtcdMember]
    size: int | None = None
    interval: float | None = None
    snapshot: str | None = None
    logged: int | None = None
    instances: tuple[tuple[MemberID, str], ...] = ()
    scopes: tuple[tuple[str, str], ...] = ()
    raft_term: int = 0
    raft_index: int = 0
    recorded_at: int = 0
    auth_was_on: int = 0
    follows: Mapping[str, object] | None = None
    address: str | None = None
    route: Route | None = None
    is_shared: bool = False
    has_remote_clients: bool = False


def heartbeat_path(folder: ClusterFolder) -> str:
    """The name of a cluster's heartbeat in the store."""
    return f"{folder}/{HEARTBEAT_NAME}"


def encode_heartbeat(heartbeat: ClusterHeartbeat, signing_key: bytes | None) -> bytes:
    """Encode a cluster's heartbeat as JSON, signed if a key is given."""
    voters = [member for member in heartbeat.members if member.role is EtcdRole.VOTER]
    instances = {
        member_id: instance_fields(instance_id, heartbeat.scopes)
        for member_id, instance_id in heartbeat.instances
    }
    document = {
        "format": HEARTBEAT_FORMAT,
        "name": heartbeat_path(heartbeat.folder),
        "cluster_name": heartbeat.cluster_name,
        "revision": heartbeat.revision,
        "written_at": heartbeat.written_at.astimezone(UTC).isoformat(),
        "beat": heartbeat.beat,
        "size": heartbeat.size,
        "interval": heartbeat.interval,
        "snapshot": heartbeat.snapshot,
        **({} if heartbeat.logged is None else {"logged": heartbeat.logged}),
        "raft_term": heartbeat.raft_term,
        "raft_index": heartbeat.raft_index,
        "recorded_at": heartbeat.recorded_at,
        "auth_was_on": heartbeat.auth_was_on,
        "follows": heartbeat.follows,
        **({"address": heartbeat.address} if heartbeat.address else {}),
        **({"route": asdict(heartbeat.route)} if heartbeat.route else {}),
        **({"shared": True} if heartbeat.is_shared else {}),
        **({"remote_clients": True} if heartbeat.has_remote_clients else {}),
        "voters": [
            {
                "member_id": format_id(voter.member_id),
                "name": voter.name,
                "peer_urls": list(voter.listed_urls),
                **instances.get(voter.member_id, {}),
            }
            for voter in voters
        ],
    }
    return encode_signed(document, signing_key)


def decode_heartbeat(
    content: bytes, folder: ClusterFolder, signing_keys: Sequence[bytes]
) -> ClusterHeartbeat:
    """
    Decode a heartbeat and check its signature.

    :param folder: the folder that it was read from.
    :param signing_keys: see `decode_manifest`.
    :raises ArchiveError: it is no heartbeat of that cluster, or was edited.
    """
    with _reading("heartbeat", content) as fields:
        _check_origin("heartbeat", fields, HEARTBEAT_FORMAT, signing_keys)
        path = heartbeat_path(folder)
        if fields.document.get("name", path) != path:  # the first heartbeats had none
            raise ArchiveError("its heartbeat belongs to another cluster")
        backup = check.typed(
            str,
            "the name of a backup of this cluster",
            lambda text: (name := SnapshotName.parse(text)) and name.folder == folder,
        )
        voters = fields.required("voters", check.list_of(Fields))
        return ClusterHeartbeat(
            folder=folder,
            cluster_name=fields.required("cluster_name", check.string),
            revision=Revision(fields.required("revision", _number)),
            written_at=fields.required("written_at", check.utc_time),
            beat=fields.required("beat", check.string),
            members=tuple(
                EtcdMember(
                    member_id=voter.required("member_id", _member_id),
                    name=voter.required("name", check.string),
                    peer_urls=voter.required("peer_urls", check.list_of(check.string)),
                )
                for voter in voters
            ),
            size=fields.optional("size", _number),
            interval=fields.optional("interval", _interval),
            snapshot=fields.optional("snapshot", backup),
            logged=fields.optional("logged", _number),
            raft_term=fields.get("raft_term", _number, 0),
            raft_index=fields.get("raft_index", _number, 0),
            recorded_at=fields.get("recorded_at", _number, 0),
            auth_was_on=fields.get("auth_was_on", _number, 0),
            follows=fields.optional("follows", _object),
            address=fields.optional("address", check.string),
            route=fields.if_valid("route", _route),
            is_shared=fields.document.get("shared") is True,
            has_remote_clients=fields.document.get("remote_clients") is True,
            instances=tuple(
                (voter.required("member_id", _member_id), instance_id)
                for voter in voters
                if (instance_id := voter.optional("instance_id", read_instance_id))
            ),
            scopes=read_scopes(voter.document for voter in voters),
        )


def _route(value: object) -> Route:
    fields, digest = Fields(value), check.matching("[0-9a-f]{16}", "a digest")
    return Route(
        url_id=fields.required("url_id", digest),
        store_id=fields.required("store_id", digest),
    )


def _interval(value: object) -> float:
    if isinstance(value, int | float) and 0 < value <= _MAX_NUMBER:
        return float(value)
    raise Mismatch("a positive number")
