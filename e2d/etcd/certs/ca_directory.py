"""
The files of a rotation of the CA, beside ``caCert``. Everything here blocks.

Note [The CA file is the stage]
    It holds the old CA; the old and the new; the new and the old; or the new. So one
    rename enters a stage. While it holds both, ``caKey`` and the leaves are made to fit
    the first before the stage is reported, which also repairs what a crash has left.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterable
from contextlib import suppress
from datetime import datetime
from typing import Any

from attrs import evolve, frozen
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from e2d.config.configuration import Configuration
from e2d.config.sections.certificates import (
    ASIDE_DIRECTORY,
    NEXT_DIRECTORY,
    OTHER_CA_KEY,
    USED_NEXT_PREFIX,
)
from e2d.etcd.certs.leaves import Leaf, leaves_of
from e2d.etcd.certs.pem_files import (
    CertificateError,
    load_authority,
    read_certificates,
    read_content,
    read_key,
    read_pem,
    read_trusted,
    replace_files,
)
from e2d.etcd.client.certificates import examine_certificates
from e2d.model.trust import PEER_NAME, RotationOrder, Stage, TrustedCAs
from e2d.pki.certificates import common_name_of
from e2d.pki.chains import ca_id, issuer_of, trusted_in
from e2d.pki.derived_keys import CAKeyError, derive_original_key
from e2d.pki.issuing import LeafKind, certificate_pem
from e2d.pki.keys import belongs_to

RECORD = "rotation.json"

_BY_HAND = (
    "rotate the CA by changing its files in three steps, and restart each e2d in turn"
    f" after each: (1) append the new CA to caCert, and add its key as {OTHER_CA_KEY};"
    f" (2) exchange caKey and {OTHER_CA_KEY}; (3) remove the old CA from caCert."
    ' "Rotating the CA" in the manual says what to wait for, and what clients need'
)


def first_defect(configuration: Configuration, now: datetime) -> str | None:
    """The first certificate problem that would keep etcd from working, if any."""
    findings = examine_certificates(configuration, now)
    return next((str(finding) for finding in findings if finding.stops), None)


def _has_other_name(path: str) -> bool:
    """
    Whether a file has a certificate whose common name is not `PEER_NAME`.

    A missing or half-written file gives False, since it is no reason to let etcd's peer
    ports accept other names.
    """
    try:
        return common_name_of(read_certificates(path)[0]) != PEER_NAME
    except (CertificateError, ValueError):
        return b"END CERTIFICATE" in (read_pem(path).content or b"")  # Go may read it


@frozen
class CADirectory:
    """
    Reads and changes this node's certificate files during a rotation of the CA.

    Its methods raise `CertificateError`.
    """

    configuration: Configuration

    @property
    def ca_cert(self) -> str:
        """The path of the CA file."""
        assert self.configuration.ca_cert is not None
        return os.path.abspath(self.configuration.ca_cert)

    def path(self, *names: str) -> str:
        """Join names to the path of the directory that has the CA file."""
        return os.path.join(os.path.dirname(self.ca_cert), *names)

    def contents(self) -> object:
        """A value that changes with each file that is read outside a rotation."""
        paths = (
            self.ca_cert,
            self.configuration.certs.peer_cert or "",
            self.path(RECORD),
            self.path(NEXT_DIRECTORY, "ca.key"),
            self.path(OTHER_CA_KEY),
        )
        return [os.path.lexists(path) and read_pem(path) for path in paths]

    def trusted(self) -> TrustedCAs:
        """The CAs in the CA file; none if it can't be read."""
        return read_trusted(self.ca_cert) or {}

    def issuer(self) -> str | None:
        """The ID of the trusted CA that has signed the peer certificate, if any."""
        with suppress(CertificateError):
            chain = read_certificates(self.configuration.certs.peer_cert or "")
            return issuer_of(chain, read_certificates(self.ca_cert))
        return None

    def uses_other_name(self) -> bool:
        """
        Whether the peer certificate in use has a common name other than `PEER_NAME`.
        """
        return _has_other_name(self.configuration.certs.peer_cert or "")

    def has_peer_name(self) -> bool:
        """
        Whether the peer certificates have no other common name than `PEER_NAME`.

        This checks the certificate in use, and any that an unfinished CA rotation may
        install.
        """
        paths = [self.configuration.certs.peer_cert or ""]
        with suppress(CertificateError):
            order, finished = self.record()
            if order and not finished and self.configuration.ca_key is None:
                paths += [
                    self.path(NEXT_DIRECTORY, "peer.crt"),
                    self.path(ASIDE_DIRECTORY, order.old, "peer.crt"),
                    self.path(ASIDE_DIRECTORY, order.new, "peer.crt"),
                ]
        return not any(map(_has_other_name, paths))

    def stage(self, order: RotationOrder) -> Stage | None:
        """
        The stage of a CA rotation that this node's files are in; None if they fit none.

        See Note [The CA file is the stage].
        """
        old = order.old
        new = order.new
        stages = dict(zip([(old,), (old, new), (new, old), (new,)], Stage, strict=True))
        held = tuple(ca for ca in self.trusted() if ca in {old, new})
        return stages.get(held) if self.issuer() in held else None

    def next_ca(self, now: datetime) -> str:
        """
        Check that this node can switch to the new CA in the directory ``next/``, and
        return that CA's ID.
        """
        follows_key = all(leaf.in_data_directory for leaf in self._leaves())
        if follows_key and not os.access(self.path(), os.W_OK):
            raise CertificateError(f"e2d cannot write to {self.path()}; {_BY_HAND}")
        return self._examine(self.path(NEXT_DIRECTORY), now)

    def ca_keys(self, order: RotationOrder | None) -> list[bytes]:
        """
        Read the CA private keys that this node has for a rotation: of the prepared CA
        in ``next/``, and of the old and the new CA.
        """
        paths = [self.path(NEXT_DIRECTORY, "ca.key")]
        if os.path.exists(other := self.path(OTHER_CA_KEY)):
            paths += filter(None, [other, self.configuration.ca_key])
        if order is not None:
            both = (order.old, order.new)
            paths += [self.path(ASIDE_DIRECTORY, ca, "ca.key") for ca in both]
            paths += filter(None, [self.configuration.ca_key])
        keys = []
        for path in paths:
            with suppress(CertificateError):
                keys.append(read_content(path))
        return keys

    # -- the record -------------------------------------------------------------------

    def record(self) -> tuple[RotationOrder | None, bool]:
        """
        Read the last order to rotate the CA, and whether that rotation is finished;
        ``(None, True)`` if there is none.

        A finished rotation never changes the certificate files again.
        """
        path = self.path(RECORD)
        if not os.path.lexists(path):
            return None, True
        try:
            fields = json.loads(read_content(path))
            order = RotationOrder.from_values(fields["order"])
            return order, fields["finished"] is True
        except (KeyError, TypeError, ValueError, RecursionError):
            raise CertificateError(
                f"{path} is not a valid record of a CA rotation; remove the file"
            ) from None

    def _write_record(self, order: RotationOrder, *, finished: bool) -> None:
        text = json.dumps({"order": order.values(), "finished": finished})
        replace_files({self.path(RECORD): f"{text}\n".encode()})

    def adopt(self, order: RotationOrder) -> None:
        """
        Record on disk that this node follows an operator's order to rotate the CA.
        """
        before, finished = self.record()
        pair = {order.old, order.new}
        issuer = self.issuer()
        earlier = set() if before is None or finished else {before.old, before.new}
        if earlier != pair and issuer is not None and issuer in pair:
            # The node may have missed the end of the rotation before, and a person may
            # have put both CAs into the file in any order.
            held = self.trusted().keys()
            if pair <= held or (earlier - pair) & held:
                self._write_bundle(issuer, drop=earlier - pair)
        self._write_record(order, finished=False)

    def finish(self, order: RotationOrder) -> None:
        """
        Record a CA rotation as finished. If the directory ``next/`` holds the CA now in
        use, move that directory aside.
        """
        used = self.path(NEXT_DIRECTORY)
        with suppress(OSError, CertificateError):  # it may be gone, or mounted
            if ca_id(read_certificates(f"{used}/ca.crt")[0]) == self.issuer():
                name = f"{USED_NEXT_PREFIX}{order.serial}"
                os.rename(used, self.path(ASIDE_DIRECTORY, name))
        self._write_record(order, finished=True)

    # -- the steps --------------------------------------------------------------------

    def prepare(self, order: RotationOrder, now: datetime) -> None:
        """
        Complete this node's certificate files for its current stage of a CA rotation,
        and check the files that later stages will need.
        """
        stage = self.stage(order)
        if stage is None:
            raise CertificateError(
                "this node's certificates were issued by neither the old CA"
                f" {order.old} nor the new CA {order.new}; replace the files in"
                f" {self.path()} with those that a new node would get, and restart e2d"
            )
        used = order.new if stage >= Stage.ISSUE else order.old
        if stage.trusts_both:
            self._use(used, order, now)
        goes_back = order.goal is Stage.OLD or order.goal < stage
        wanted = order.old if goes_back else order.new
        if wanted != used:
            self._source(wanted, order, now)

    def check_way_back(self, order: RotationOrder, now: datetime) -> None:
        """
        If this node already uses the new CA of a rotation, check that it has the files
        to return to the old CA.
        """
        if self.issuer() == order.new:
            self._source(order.old, order, now)

    def enter(self, stage: Stage, order: RotationOrder, now: datetime) -> None:
        """
        Rewrite the CA file so that it has the CAs that are trusted at ``stage``, the
        next or the previous stage of a CA rotation.

        Call `prepare` afterwards to complete the stage.
        """
        first = order.old
        second = order.new
        if stage >= Stage.ISSUE:
            first, second = second, first
        if not stage.trusts_both:
            self._write_bundle(first, drop={second})
        elif second in self.trusted():
            self._write_bundle(first)
        else:
            source = self._source(second, order, now)
            self._write_bundle(first, add=read_certificates(f"{source}/ca.crt"))

    def _write_bundle(
        self, first: str, add: Iterable[x509.Certificate] = (), drop: Iterable[str] = ()
    ) -> None:
        """
        Rewrite the CA file with the CA ``first`` at the top, adding and dropping CAs.

        CAs that are not named stay in the file.
        """
        self._check_replaceable()
        bundle = [*read_certificates(self.ca_cert), *add]
        kept = [ca for ca in bundle if ca_id(ca) not in drop]
        kept.sort(key=lambda ca: ca_id(ca) != first)
        aside = {
            self.path(ASIDE_DIRECTORY, ca_id(ca), "ca.crt"): certificate_pem(ca)
            for ca in sorted(bundle, key=lambda ca: ca.not_valid_after_utc)
            if ca_id(ca) in {self.issuer(), *drop}
        }
        replace_files({**aside, self.ca_cert: b"".join(map(certificate_pem, kept))})

    def _use(self, ca: str, order: RotationOrder, now: datetime) -> None:
        """
        Switch this node's CA key and leaf certificates over to ``ca``, the old or the
        new CA of a rotation.
        """
        other = order.old if ca == order.new else order.new
        key_path = self.configuration.ca_key
        bundle = read_certificates(self.ca_cert)
        if key_path is not None and (held := ca_id(read_key(key_path))) != ca:
            key = read_content(f"{self._source(ca, order, now)}/ca.key")
            self._set_aside(held, {"ca.key": key_path})
            replace_files({key_path: key})
        for leaf in self._leaves():
            if issuer_of(leaf.chain(), bundle) != other:
                continue
            if key_path is None:
                self._copy(leaf, self._source(ca, order, now), other)
            else:
                leaf.issue(load_authority(self.ca_cert, key_path, now), now)

    def _copy(self, leaf: Leaf, source: str, replaced_ca: str) -> None:
        files = leaf.files
        name = leaf.needs.kind.value
        cert = read_content(f"{source}/{name}.crt")
        key = read_content(f"{source}/{name}.key")
        if belongs_to(read_key(files.key), leaf.chain()[0]):  # not so after a crash
            self._set_aside(
                replaced_ca, {f"{name}.crt": files.cert, f"{name}.key": files.key}
            )
        if files.cert == files.key and cert != key:
            cert += key
        replace_files({files.key: key, files.cert: cert})

    def _set_aside(self, ca: str, paths: dict[str, str]) -> None:
        replace_files(
            {
                self.path(ASIDE_DIRECTORY, ca, name): read_content(path)
                for name, path in paths.items()
            }
        )

    def _leaves(self) -> list[Leaf]:
        """
        This node's leaf certificates, with each pair of files listed once.

        A pair with several uses counts as the peer certificate.
        """
        leaves = leaves_of(self.configuration, None)
        leaves.sort(key=lambda leaf: leaf.needs.kind is LeafKind.PEER)
        return list({leaf.files: leaf for leaf in leaves}.values())

    def _source(self, ca: str, order: RotationOrder, now: datetime) -> str:
        """
        Find and check the directory that holds this node's files for the old or the new
        CA of a rotation.
        """
        directory = self.path(ASIDE_DIRECTORY, ca)
        ready = self.path(NEXT_DIRECTORY)
        # After a finished rotation was undone, the new CA is no longer in next/.
        if ca == order.new and (
            ca in (read_trusted(f"{ready}/ca.crt") or ())
            or not os.path.isdir(directory)
        ):
            directory = ready
        found = self._examine(directory, now)
        if found != ca:
            raise CertificateError(
                f"{directory} contains the wrong CA, {found}; put the files of the CA"
                f" {ca} there"
            )
        return directory

    def _examine(self, directory: str, now: datetime) -> str:
        configuration = self.configuration
        cert = f"{directory}/ca.crt"
        ca, *more = trusted_in(read_certificates(cert))
        if more:
            raise CertificateError(
                f"{cert} contains several CAs; leave only the new CA in that file"
            )
        self._check_replaceable()
        if configuration.ca_key is not None:
            load_authority(cert, f"{directory}/ca.key", now)
            self._check_key(f"{directory}/ca.key")
            return ca
        names = {leaf.files: leaf.needs.kind.value for leaf in self._leaves()}
        paths: dict[str, Any] = {}
        for leaf in leaves_of(configuration, None):
            kind = leaf.needs.kind.value
            stem = f"{directory}/{names[leaf.files]}"
            paths |= {f"{kind}_cert": f"{stem}.crt", f"{kind}_key": f"{stem}.key"}
            if leaf.chain():
                read_certificates(f"{stem}.crt")
                read_key(f"{stem}.key")
        certs = evolve(configuration.certs, **paths)
        defect = first_defect(evolve(configuration, ca_cert=cert, certs=certs), now)
        if defect is not None:
            raise CertificateError(defect)
        return ca

    def _check_key(self, path: str) -> None:
        """
        Check that gossip and the encryption of backups can use a CA's private key.

        They accept fewer types of key than TLS does.
        """
        ring = self.configuration.gossip_ring
        content = read_content(path)
        try:
            if self.configuration.snapshot.encryption and isinstance(
                read_key(path), Ed25519PrivateKey
            ):
                raise CertificateError(
                    f"{path} is an Ed25519 key, which cannot encrypt backups; create a"
                    " CA with an RSA or ECDSA key"
                )
            if ring.compat is not None and not (ring.keys or ring.keys_file):
                derive_original_key(content)
        except CAKeyError as error:
            raise CertificateError(f"{path}: {error}") from None

    def _check_replaceable(self) -> None:
        if b"PRIVATE KEY" in read_content(self.ca_cert):
            raise CertificateError(
                f"{self.ca_cert} also contains a private key; move the key to a"
                " separate file"
            )
        leaves = [
            path
            for leaf in self._leaves()
            for path in (leaf.files.cert, leaf.files.key)
        ]
        for path in filter(None, [self.ca_cert, self.configuration.ca_key, *leaves]):
            directory = os.path.dirname(os.path.abspath(path))
            if os.path.islink(path) or not os.access(directory, os.W_OK):
                raise CertificateError(
                    f"{path} cannot be replaced for the CA rotation; make it a regular"
                    " file, not a link, in a directory that e2d's user can write to"
                )
