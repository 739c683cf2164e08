"""Loads the keys that seal, open and sign snapshots, as the configuration says."""

from __future__ import annotations

import secrets
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from glob import glob
from pathlib import Path

from attrs import define, field, frozen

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
from e2d.config.sections.certificates import ASIDE_DIRECTORY, NEXT_DIRECTORY
from e2d.interfaces import StoreError
from e2d.model.text_files import MAX_SECRET_BYTES, SecretLine, bytes_of, text_of
from e2d.pki.derived_keys import (
    CAKeyError,
    KeyUse,
    derive_key,
    derive_original_key,
)

_SALT_BYTES = 16


@frozen(kw_only=True)
class SnapshotKeys:
    """
    The keys that seal, open and sign snapshots.

    :param recipients: the keys that snapshots are sealed for; empty if snapshots are
        not sealed.
    :param opening_keys: open snapshots.
    :param signing_keys: the first one signs manifests. If there is any, manifests that
        are read must be signed as well.
    :param trusted_keys: the keys whose signatures are accepted, including older ones.
    :param missing: one line for each configured file that could not be read.
    :param encrypts: whether ``snapshot.encryption`` is on, even if its keys are lost.
    :param passphrases: all that check signatures; the misread ones come last.
    :param misread_keys: those trusted keys that are a file as e2d 1.1 misread it.
    """

    recipients: tuple[Key, ...] = ()
    opening_keys: OpeningKeys = OpeningKeys()
    signing_keys: tuple[bytes, ...] = ()
    trusted_keys: tuple[bytes, ...] = ()
    missing: tuple[str, ...] = ()
    encrypts: bool = False
    passphrases: tuple[Passphrase, ...] = ()
    misread_keys: tuple[bytes, ...] = field(default=(), repr=False)

    @property
    def passphrase(self) -> Passphrase | None:
        """The passphrase that signs what it seals, if there is one."""
        found = (key for key in self.recipients if isinstance(key, Passphrase))
        return next(found, None)

    @property
    def signing_key(self) -> bytes | None:
        """The key that signs manifests; None if they are not signed."""
        return self.signing_keys[0] if self.signing_keys else None

    @property
    def required(self) -> tuple[bytes, ...]:
        """One of these must have signed a document; none if nothing is signed here."""
        return self.trusted_keys if self.signing_keys else ()

    @property
    def identity(self) -> object:
        """A value that changes when backups are sealed or signed with other keys."""
        sealing = [e if isinstance(e, Passphrase) else e.name for e in self.recipients]
        return sealing, self.signing_key

    @property
    def only_seals(self) -> bool:
        """Whether this node can't open the snapshots that it seals."""
        return bool(self.recipients) and all(
            isinstance(each, PublicKey) for each in self.recipients
        )

    def is_weakened(self, wrapped: Sequence[WrappedKey]) -> bool:
        """Whether a weakened passphrase opens a data key. Blocks."""
        return any(key.weakened and key.opens(wrapped) for key in self.passphrases)

    def wrap(self, data_key: bytes) -> tuple[WrappedKey, ...]:
        """Wrap a data key for each recipient."""
        return tuple(each.wrap(data_key) for each in self.recipients)


def load_keys(
    configuration: Configuration,
    extra_files: Sequence[str] = (),
    *,
    only_to_open: bool = False,
    alone: bool = False,
) -> SnapshotKeys:
    """
    Read all key files. Blocks.

    :param extra_files: files with further keys or passphrases, which only open
        snapshots and check signatures.
    :param only_to_open: whether no snapshot will be sealed. Then configured files may
        be missing, since they may have been lost with the machines.
    :param alone: likewise, and only ``extra_files`` open them, to show that they can.
    :raises StoreError: a file can't be read, or holds no key.
    """
    files = _KeyFiles(only_to_open or alone)
    ca = configuration.ca_key or configuration.ca_cert
    named = _sealing_files(configuration)
    configured = dict.fromkeys([*named, ca] if ca else named)
    contents = {path: files.read(path) for path in configured}
    contents |= {path: _read(path) for path in extra_files}
    found = {
        path: _plain_pem(content)
        for path, content in contents.items()
        if content is not None
    }
    snapshot = configuration.snapshot
    enough = snapshot.key_files or snapshot.passphrase_file or not snapshot.encryption
    keys: dict[str, Key] = {}
    given: list[SecretLine] = []
    for path, content in found.items():
        if path not in configured and _may_be_passphrase(content):
            given.append(_first_line(path, content))
        elif path != ca or not enough:
            keys[path] = _parse(path, content)
            continue
        # A passphrase may look like a secret. A CA's key may be unfit, and only sign.
        with suppress(BadKey):
            keys[path] = parse_key(content)
    for path, content in _other_ca_keys(configuration):
        found[path] = content
        with suppress(BadKey):
            keys[path] = parse_key(content)
    words = files.first_line(snapshot.passphrase_file)
    written = files.first_line(snapshot.signing_key_file)
    signing = {
        path: _derived_signing_key(each, keys.get(path)) for path, each in found.items()
    }
    own = [signing[path] for path in configured if path in found]
    signers = [*_configured_signing_keys(configuration, written), *filter(None, own)]
    misread = [line.misread.encode() for line in written if line.misread]
    # Where that is as safe, nodes of e2d 1.1 with the same file can open new backups.
    phrases = [phrase for phrase in _passphrases(words) if not phrase.weakened]
    recipients = (*(keys[path] for path in named if path in keys), *phrases)
    opening_phrases = _passphrases(given if alone else [*given, *words])
    opening = [path for path in keys if path in extra_files or not alone]
    return SnapshotKeys(
        recipients=recipients if configuration.snapshot.encryption else (),
        opening_keys=OpeningKeys(
            keys=(*(keys[path] for path in opening), *opening_phrases),
            original=tuple(_original_keys(found[path] for path in opening)),
            public_files=tuple(
                (key.name, path)
                for path, key in keys.items()
                if isinstance(key, PublicKey)
            ),
        ),
        signing_keys=tuple(signers),
        trusted_keys=(
            *signers,
            *filter(None, signing.values()),
            *(bytes_of(line.text) for line in written),
        ),
        misread_keys=tuple(misread),
        encrypts=snapshot.encryption,
        passphrases=_passphrases([*given, *words]),
        missing=tuple(files.missing),
    )


@define
class _KeyFiles:
    """
    Reads configured key files.

    :param lenient: whether files may be missing.
    :ivar missing: one line for each missing file.
    """

    _lenient: bool
    missing: list[str] = field(factory=list, init=False)

    def read(self, path: str) -> bytes | None:
        """
        Read a file.

        :return: None if it is missing and may be.
        :raises StoreError: it can't be read.
        """
        try:
            return _read(path)
        except StoreError as error:
            if not self._lenient:
                raise
            self.missing.append(str(error))
            return None

    def first_line(self, path: str | None) -> list[SecretLine]:
        """Read a secret from the first line; none if no file is configured or found."""
        content = None if path is None else self.read(path)
        return [] if content is None else [_first_line(path, content)]


def _plain_pem(content: bytes) -> bytes:
    """Undo what an editor did to a file of PEM, and leave other files as they are."""
    text = text_of(content)
    return text.encode() if "-----BEGIN" in text else content


def _may_be_passphrase(content: bytes) -> bool:
    return b"-----BEGIN" not in content and not content.startswith((b"\r", b"\n"))


def _first_line(path: str | None, content: bytes) -> SecretLine:
    line = SecretLine.of(content)
    if not line.text:
        raise StoreError(
            f"{path}: the first line is empty: put the secret for snapshots there"
        )
    return line


def _other_ca_keys(configuration: Configuration) -> Iterator[tuple[str, bytes]]:
    """The keys of earlier CAs, and of the next, which other nodes may use already."""
    if configuration.ca_cert is None:
        return
    directory = Path(configuration.ca_cert).parent
    for pattern in (f"{NEXT_DIRECTORY}/ca.key", f"{ASIDE_DIRECTORY}/*/ca.key"):
        for name in sorted(glob(pattern, root_dir=directory)):
            path = str(directory / name)
            with suppress(StoreError):
                yield path, _plain_pem(_read(path))


def _sealing_files(configuration: Configuration) -> tuple[str, ...]:
    """The files of the recipients. Without the CA's key, its certificate is enough."""
    ca = configuration.ca_key or configuration.ca_cert
    snapshot = configuration.snapshot
    own = (ca,) if ca is not None and snapshot.encryption else ()
    return (*own, *snapshot.key_files)


def _passphrases(lines: Sequence[SecretLine]) -> tuple[Passphrase, ...]:
    """The passphrases of files, and then those that e2d 1.1 read instead."""
    salt = secrets.token_bytes(_SALT_BYTES)
    misread = [
        Passphrase(line.misread, salt, misread=True, weakened=line.is_weakened)
        for line in lines
        if line.misread
    ]
    return (*(Passphrase(line.text, salt) for line in lines), *misread)


def _read(path: str) -> bytes:
    try:
        with open(path, "rb") as file:
            return file.read(MAX_SECRET_BYTES)
    except OSError as error:
        raise StoreError(
            f"{path}: could not read this key file for snapshots: {error.strerror};"
            " check the path and its permissions"
        ) from None


def _parse(path: str, content: bytes) -> Key:
    try:
        return parse_key(content)
    except BadKey as error:
        raise StoreError(f"{path}: {error}") from None


def _configured_signing_keys(
    configuration: Configuration, written: Sequence[SecretLine]
) -> Iterator[bytes]:
    """``snapshot.signingKey`` and its file's line, which replace the CA's key."""
    snapshot = configuration.snapshot
    if snapshot.signing_key is not None:
        yield snapshot.signing_key.reveal().encode()
    for line in written:
        yield bytes_of(line.misread or line.text)  # e2d 1.1 trusts only its own reading


def _derived_signing_key(content: bytes, key: Key | None) -> bytes | None:
    """Derive a signing key from a key file; None if that holds no secret."""
    if isinstance(key, Secret):
        return key.signing_key
    try:
        return derive_key(content, KeyUse.MANIFEST)
    except CAKeyError:
        return None


def _original_keys(contents: Iterable[bytes]) -> Iterator[bytes]:
    for content in contents:
        with suppress(CAKeyError):  # the original e2d only takes RSA in PKCS #1
            yield derive_original_key(content)
