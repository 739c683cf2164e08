"""Loads the configured keys that encrypt, decrypt and sign snapshots."""

from __future__ import annotations

import secrets
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from glob import glob
from pathlib import Path

from attrs import define, field, frozen

from e2d.advice.problem import Problem
from e2d.archive.packing import OpeningKeys
from e2d.archive.recipients import (
    BadKey,
    Key,
    Passphrase,
    PublicKey,
    Secret,
    parse_key,
)
from e2d.archive.sealing import WrappedKey
from e2d.config.configuration import Configuration
from e2d.config.keys import ALPHA
from e2d.config.sections.certificates import (
    ASIDE_DIRECTORY,
    NEXT_DIRECTORY,
    OTHER_CA_KEY,
    USED_NEXT_PREFIX,
)
from e2d.formats.text_files import MAX_SECRET_BYTES, SecretLine, bytes_of, text_of
from e2d.interfaces import StoreError
from e2d.pki.derived_keys import (
    CAKeyError,
    KeyUse,
    derive_key,
    derive_original_key,
)
from e2d.support.files import open_regular

_CACHED_FILES = 16
"""
For how many contents of key files the parsed keys are kept.

The files are read again for each segment of the change log.
"""

_SALT_BYTES = 16


class KeyFileError(StoreError):
    """The file at ``path`` cannot be read, or holds no key."""

    def __init__(self, path: str | None, text: str, remedy: str | None = None) -> None:
        super().__init__(Problem(f"{path}: {text}", remedy))
        self.path = path


@frozen(kw_only=True)
class SnapshotKeys:
    """
    The keys that encrypt, decrypt and sign snapshots.

    :param recipients: the keys that snapshots are encrypted for; empty if snapshots are
        not encrypted.
    :param opening_keys: the keys that decrypt snapshots.
    :param signing_keys: the first one signs manifests. A configured signing key comes
        before those that are derived from the CA and from key files.
    :param trusted_keys: the keys whose signatures are accepted, including older ones.
    :param missing: the error of each configured file that could not be read.
    :param lacks_signer: whether one of those files may hold a key that signs.
    :param trusts_original: whether Go e2d's snapshot, which has no signature, is
        accepted. It is only with a configuration that was written for Go e2d.
    :param encrypts: whether ``snapshot.encryption`` is on, even if its keys are lost.
    :param expects_signature: whether to warn of any unsigned backup, since a forger
        would not encrypt it.
    :param passphrases: the passphrases that check signatures; misread ones come last.
    :param misread_keys: the trusted keys that result from how e2d 1.1 misread a file.
        Releases up to 1.6 signed with them.
    :param only_decrypting: the names of opening keys whose signatures are not accepted.
    :param configured: what all nodes should agree on: the passphrase and the names of
        the key files that encrypt, and the signing key. The CA is left out, since it
        differs during a rotation.
    """

    recipients: tuple[Key, ...] = ()
    opening_keys: OpeningKeys = OpeningKeys()
    signing_keys: tuple[bytes, ...] = ()
    trusted_keys: tuple[bytes, ...] = ()
    missing: tuple[KeyFileError, ...] = ()
    lacks_signer: bool = False
    trusts_original: bool = True
    encrypts: bool = False
    expects_signature: bool = False
    passphrases: tuple[Passphrase, ...] = ()
    misread_keys: tuple[bytes, ...] = field(default=(), repr=False)
    only_decrypting: frozenset[str] = frozenset()
    configured: tuple[str, ...] = field(default=(), repr=False)

    @property
    def claim_keys(self) -> list[Key]:
        """The opening keys that may authorize a restore to stop the old members."""
        keys = self.opening_keys.keys
        return [key for key in keys if key.name not in self.only_decrypting]

    @property
    def passphrase(self) -> Passphrase | None:
        """The passphrase that encrypts and signs new backups, if there is one."""
        passphrases = (key for key in self.recipients if isinstance(key, Passphrase))
        return next(passphrases, None)

    @property
    def signing_key(self) -> bytes | None:
        """The key that signs manifests; None if they are not signed."""
        return self.signing_keys[0] if self.signing_keys else None

    @property
    def signs(self) -> bool:
        """
        Whether this node signs its snapshots and segments, and so refuses unsigned
        ones. An unreadable key file does not switch that off.
        """
        return bool(self.signing_keys or self.passphrase or self.lacks_signer)

    @property
    def required(self) -> tuple[bytes, ...]:
        """
        The keys of which one must have signed a heartbeat; empty if there is no signing
        key. A passphrase signs no heartbeats.
        """
        return self.trusted_keys if self.signing_keys else ()

    @property
    def identity(self) -> object:
        """A value that changes when the encryption keys or the signing key change."""
        sealing = [
            key if isinstance(key, Passphrase) else key.name for key in self.recipients
        ]
        return sealing, self.signing_key

    @property
    def only_seals(self) -> bool:
        """
        Whether this node encrypts its backups only for public keys, and so cannot
        decrypt them.
        """
        return bool(self.recipients) and all(
            isinstance(key, PublicKey) for key in self.recipients
        )

    def is_weakened(self, wrapped: Sequence[WrappedKey]) -> bool:
        """
        Whether a data key can be unwrapped with a passphrase that e2d 1.1 weakened.

        That version misread some passphrase files. Blocks.
        """
        return any(key.weakened and key.opens(wrapped) for key in self.passphrases)

    def wrap(self, data_key: bytes) -> tuple[WrappedKey, ...]:
        """
        Encrypt a backup's data key for each configured encryption key or passphrase.
        """
        return tuple(recipient.wrap(data_key) for recipient in self.recipients)


def load_keys(
    configuration: Configuration,
    extra_files: Sequence[str] = (),
    *,
    only_to_open: bool = False,
    alone: bool = False,
    reports_signature: bool = False,
) -> SnapshotKeys:
    """
    Read the files with the keys that encrypt, decrypt and sign backups. Blocks.

    :param extra_files: files with further keys or passphrases, which only decrypt
        snapshots and check signatures.
    :param only_to_open: whether no snapshot will be encrypted. Then configured files
        may be missing, since they may have been lost with the machines.
    :param alone: like ``only_to_open``, and only ``extra_files`` are used to decrypt,
        to show that they can.
    :param reports_signature: whether the caller itself says that a backup is unsigned,
        so that ``extra_files`` are no reason for a warning.
    :raises KeyFileError: a file can't be read, or holds no key.
    """
    files = _KeyFiles(only_to_open or alone)
    ca = configuration.ca_key or configuration.ca_cert
    recipient_files = _sealing_files(configuration)
    configured = dict.fromkeys([*recipient_files, ca] if ca else recipient_files)
    contents = {path: files.read(path) for path in configured}
    contents |= {
        path: _read(path) if Path(path).is_file() else _read_pipe(path)
        for path in extra_files
    }
    readable = {
        path: _plain_pem(content)
        for path, content in contents.items()
        if content is not None
    }
    snapshot = configuration.snapshot
    ca_is_optional = (
        snapshot.key_files or snapshot.passphrase_file or not snapshot.encryption
    )
    keys: dict[str, Key] = {}
    given: list[SecretLine] = []
    for path, content in readable.items():
        if path not in configured and _may_be_passphrase(content):
            given.append(_first_line(path, content))
        elif path != ca or not ca_is_optional:
            keys[path] = _parse(path, content)
            continue
        # A passphrase may look like a secret. A CA's key may be unfit, and only sign.
        with suppress(StoreError):
            keys[path] = _parse(path, content)
    for path, content in _other_ca_keys(configuration):
        readable[path] = content
        with suppress(StoreError):
            keys[path] = _parse(path, content)
    passphrase_lines = files.first_line(snapshot.passphrase_file)
    signing_lines = files.first_line(snapshot.signing_key_file)
    signing = {
        path: _derived_signing_key(content, keys.get(path))
        for path, content in readable.items()
        if path in contents or not _is_second_copy(path)
    }
    trusted_names = {key.name for path, key in keys.items() if path in signing}
    own = [signing[path] for path in configured if path in readable]
    texts = [bytes_of(line.text) for line in signing_lines]
    misread = [line.misread.encode() for line in signing_lines if line.misread]
    secret = snapshot.signing_key
    inline = [] if secret is None else [secret.reveal().encode()]
    signers = [*inline, *texts, *filter(None, own)]
    sealing = (
        *sorted(keys[path].name for path in snapshot.key_files if path in keys),
        *(line.text for line in passphrase_lines),
    )
    phrases = [
        phrase for phrase in _passphrases(passphrase_lines) if not phrase.misread
    ]
    recipients = (*(keys[path] for path in recipient_files if path in keys), *phrases)
    opening_phrases = _passphrases(given if alone else [*given, *passphrase_lines])
    opening = [path for path in keys if path in extra_files or not alone]
    original = (_original_key(readable[path]) for path in opening)
    return SnapshotKeys(
        recipients=recipients if configuration.snapshot.encryption else (),
        opening_keys=OpeningKeys(
            keys=(*(keys[path] for path in opening), *opening_phrases),
            original=tuple(filter(None, original)),
            public_files=tuple(
                (key.name, path)
                for path, key in keys.items()
                if isinstance(key, PublicKey)
            ),
        ),
        signing_keys=tuple(signers),
        trusted_keys=(*signers, *filter(None, signing.values()), *misread),
        misread_keys=tuple(misread),
        only_decrypting=frozenset(key.name for key in keys.values()) - trusted_names,
        configured=(
            *(sealing if snapshot.encryption else ()),
            # Files that were misread differently trust different backups.
            *(key.hex() for key in [*inline, *misread, *texts][:1]),
        ),
        encrypts=bool(snapshot.encryption),
        expects_signature=snapshot.encryption
        or (bool(extra_files) and not alone and not reports_signature),
        passphrases=_passphrases([*given, *passphrase_lines]),
        missing=tuple(files.missing),
        lacks_signer=any(
            configuration.ca_key or error.path != ca for error in files.missing
        ),
        trusts_original=configuration.api_version == ALPHA,
    )


@define
class _KeyFiles:
    """
    Reads configured key files.

    :param lenient: whether files may be missing.
    :ivar missing: the error of each missing file.
    """

    _lenient: bool
    missing: list[KeyFileError] = field(factory=list, init=False)

    def read(self, path: str) -> bytes | None:
        """
        Read a key file.

        :return: None if the file cannot be read, and missing files are allowed.
        :raises KeyFileError: the file cannot be read.
        """
        try:
            return _read(path)
        except KeyFileError as error:
            if not self._lenient:
                raise
            self.missing.append(error)
            return None

    def first_line(self, path: str | None) -> list[SecretLine]:
        """
        Read the secret in a file's first line, as a list of one item; an empty list if
        there is no file.
        """
        content = None if path is None else self.read(path)
        return [] if content is None else [_first_line(path, content)]


def _plain_pem(content: bytes) -> bytes:
    """
    Convert a PEM file back to plain UTF-8 if an editor has re-encoded it; leave other
    files alone.
    """
    text = text_of(content)
    return text.encode() if "-----BEGIN" in text else content


def _may_be_passphrase(content: bytes) -> bool:
    return b"-----BEGIN" not in content and not content.startswith((b"\r", b"\n"))


def _first_line(path: str | None, content: bytes) -> SecretLine:
    line = SecretLine.of(content)
    if not line.text:
        remedy = "put the secret for snapshots there"
        raise KeyFileError(path, "the first line is empty", remedy)
    return line


def _other_ca_keys(configuration: Configuration) -> Iterator[tuple[str, bytes]]:
    """
    Yield the path and content of the key files of earlier CAs and of the next CA.

    Other nodes may use the next CA already.
    """
    if configuration.ca_cert is None:
        return
    directory = Path(configuration.ca_cert).parent
    for pattern in (
        f"{NEXT_DIRECTORY}/ca.key",
        f"{ASIDE_DIRECTORY}/*/ca.key",
        OTHER_CA_KEY,
    ):
        for name in sorted(glob(pattern, root_dir=directory)):
            path = str(directory / name)
            with suppress(StoreError):
                yield path, _plain_pem(_read(path))


def _is_second_copy(path: str) -> bool:
    """
    Whether a CA's key is the copy that a finished rotation has moved out of ``next``.

    Such a copy only decrypts. Otherwise a stolen key would still be trusted after the
    operator has removed it from the directory that is named after its CA.
    """
    return Path(path).parent.name.startswith(USED_NEXT_PREFIX)


def _sealing_files(configuration: Configuration) -> tuple[str, ...]:
    """
    Return the files with the keys that snapshots are encrypted for.

    Without the CA's key, its certificate is enough.
    """
    ca = configuration.ca_key or configuration.ca_cert
    snapshot = configuration.snapshot
    own = (ca,) if ca is not None and snapshot.encryption else ()
    return (*own, *snapshot.key_files)


def _passphrases(lines: Sequence[SecretLine]) -> tuple[Passphrase, ...]:
    """
    Return the passphrases in these lines, followed by any different passphrases that
    e2d 1.1 got from the same lines because it decoded every file as UTF-8.
    """
    salt = secrets.token_bytes(_SALT_BYTES)
    misread = [
        Passphrase(line.misread, salt, misread=True, weakened=line.is_weakened)
        for line in lines
        if line.misread
    ]
    return (*(Passphrase(line.text, salt) for line in lines), *misread)


def _read(path: str, *, may_be_pipe: bool = False) -> bytes:
    try:
        with open(path, "rb", opener=None if may_be_pipe else open_regular) as file:
            return file.read(MAX_SECRET_BYTES)
    except OSError as error:
        problem = f"could not read this key file for snapshots: {error.strerror}"
        remedy = "check the path and its permissions"
        raise KeyFileError(path, problem, remedy) from None


@lru_cache(_CACHED_FILES)
def _read_pipe(path: str) -> bytes:
    """Read a key from a pipe only once, however often a command loads its keys."""
    return _read(path, may_be_pipe=True)


@lru_cache(_CACHED_FILES)
def _parse(path: str, content: bytes) -> Key:
    try:
        return parse_key(content)
    except BadKey as error:
        raise KeyFileError(path, str(error)) from None


def _derived_signing_key(content: bytes, key: Key | None) -> bytes | None:
    """Derive a signing key from a key file; None if that holds no secret."""
    if isinstance(key, Secret):
        return key.signing_key
    return _signing_key_of_ca(content)


@lru_cache(_CACHED_FILES)
def _signing_key_of_ca(content: bytes) -> bytes | None:
    try:
        return derive_key(content, KeyUse.MANIFEST)
    except CAKeyError:
        return None


@lru_cache(_CACHED_FILES)
def _original_key(content: bytes) -> bytes | None:
    try:
        return derive_original_key(content)
    except CAKeyError:  # the original e2d only takes RSA in PKCS #1
        return None
