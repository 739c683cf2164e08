"""Reads and replaces files with certificates and keys. Everything here blocks."""

from __future__ import annotations

import fcntl
import os
import stat
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from datetime import datetime
from hashlib import sha256

from cryptography import x509

from e2d.advice import Advice, Command
from e2d.advice.problem import Problem
from e2d.model.trust import TrustedCAs
from e2d.pki.certificate_checks import CertificateFile
from e2d.pki.certificates import EXTENSION_ERRORS, certificates_in, names_of
from e2d.pki.chains import allows_use, find_chains, issuers_of, may_sign, trusted_in
from e2d.pki.issuing import CLIENT_AUTH, Authority
from e2d.pki.keys import PrivateKey, belongs_to, load_key
from e2d.support.files import NotRegularFile, chown_like, open_regular, sync_directory

_MAX_FILE_BYTES = 1024 * 1024
"""The largest PEM file that is read: four times a bundle of all public CAs."""


class CertificateError(Exception):
    """
    A certificate or key file cannot be used or written.

    The message is one line, and says what to do.

    :param path: the file, if the problem is that it cannot be used.
    """

    def __init__(self, problem: str, remedy: str = "", path: str | None = None) -> None:
        super().__init__(Problem(problem, remedy or None))
        self.problem = problem
        self.remedy = remedy
        self.path = path


def read_pem(path: str) -> CertificateFile:
    """
    Read a PEM file. An error is reported in the result, not raised.

    Symbolic links are allowed, because tools that renew certificates use them.
    """
    try:
        with open(path, "rb", opener=open_regular) as file:
            content = file.read(_MAX_FILE_BYTES + 1)
    except NotRegularFile:
        return CertificateFile(path=path, problem="is not a regular file")
    except FileNotFoundError:
        return CertificateFile(path=path, problem="does not exist")
    except OSError as error:
        return CertificateFile(path=path, problem=f"can't be read: {error.strerror}")
    if len(content) > _MAX_FILE_BYTES:
        return CertificateFile(
            path=path, problem=f"is larger than {_MAX_FILE_BYTES >> 20} MiB"
        )
    return CertificateFile(path=path, content=content)


def read_content(path: str) -> bytes:
    """
    Read the bytes of a certificate or key file.

    :raises CertificateError: the file can't be read.
    """
    file = read_pem(path)
    if file.content is None:
        raise _unusable(path, file.problem)
    return file.content


def _unusable(path: str, problem: str) -> CertificateError:
    remedy = "put the correct file there, and make it readable by e2d's user"
    return CertificateError(f"{path} {problem}", remedy, path)


def read_certificates(path: str) -> tuple[x509.Certificate, ...]:
    """
    Read all certificates of a file, and check that the first one's extensions parse.

    :raises CertificateError: the file has no valid certificate.
    """
    try:
        certificates = certificates_in(read_content(path))
        names_of(certificates[0])
    except EXTENSION_ERRORS:
        raise _unusable(path, "contains no valid PEM certificate") from None
    return certificates


def read_trusted(path: str) -> TrustedCAs | None:
    """The CAs in a file; None if it can't be read."""
    with suppress(CertificateError):
        return trusted_in(read_certificates(path))
    return None


def may_be_client(cert_path: str, ca_path: str) -> bool:
    """
    Whether a certificate and its CAs allow client authentication; True if unreadable.
    """
    with suppress(CertificateError, *EXTENSION_ERRORS):
        sent = read_certificates(cert_path)
        chains = list(find_chains(sent, read_certificates(ca_path))) or [sent]
        return any(
            all(allows_use(cert, CLIENT_AUTH) for cert in chain) for chain in chains
        )
    return True


def read_key(path: str) -> PrivateKey:
    """
    Read a private key from a file.

    :raises CertificateError: the file holds no private key that can be used.
    """
    try:
        return load_key(read_content(path))
    except ValueError as error:
        raise _unusable(path, str(error)) from None


def load_authority(cert_path: str, key_path: str, now: datetime) -> Authority:
    """
    Read a CA's key, and its certificate from a file that may hold others too.

    :raises CertificateError: the CA can't sign now.
    """
    certificates = read_certificates(cert_path)
    key = read_key(key_path)
    own = [cert for cert in certificates if belongs_to(key, cert)]
    if not own:
        raise _unusable(key_path, f"does not match the certificate {cert_path}")
    begun = [cert for cert in own if cert.not_valid_before_utc <= now]
    if not begun:
        raise CertificateError(
            f"{cert_path} is not valid yet", "check this machine's clock"
        )
    certificate = max(begun, key=lambda cert: cert.not_valid_after_utc)
    if certificate.not_valid_after_utc <= now:
        raise CertificateError(
            f"{cert_path} has expired",
            Advice(
                "check this machine's clock, or renew the CA with ",
                Command("e2d certs init --renew"),
            ),
        )
    if not may_sign(certificate):
        raise _unusable(cert_path, "is not a CA certificate")
    return Authority(certificate, key, issuers_of(certificate, certificates))


@contextmanager
def locked(ca_cert: str) -> Iterator[None]:
    """
    Lock the CA's directory, so that no other e2d process issues certificates meanwhile.

    Where the file system has no locks, the block runs without one.
    """
    with ExitStack() as stack:
        with suppress(OSError):
            directory = os.path.dirname(os.path.abspath(ca_cert))
            descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
            stack.callback(os.close, descriptor)
            fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield


def copy_of(path: str, now: datetime) -> dict[str, bytes]:
    """
    The path and content for a backup copy of a file, as `replace_files` takes them.

    :return: nothing if the file does not exist.
    :raises CertificateError: it can't be read.
    """
    if not os.path.exists(path):
        return {}
    content = read_content(path)
    return {f"{path}.aside-{now:%Y%m%d}-{sha256(content).hexdigest()[:8]}": content}


def replace_files(contents: Mapping[str, bytes], *, secret: bool = False) -> None:
    """
    Replace files atomically and durably, in order, after all have been written.

    A file keeps its owner, its group, and the group's right to read it. Root gives a
    new one to the owner of its directory. No others can ever read a private key.

    :param secret: whether the files are keys, which need not be in PEM.
    :raises CertificateError: a file could not be written.
    """
    written: dict[str, str] = {}
    path = ""
    try:
        for path, content in contents.items():
            directory = os.path.dirname(os.path.abspath(path))
            os.makedirs(directory, 0o755, exist_ok=True)
            descriptor, written[path] = tempfile.mkstemp(prefix=".e2d-", dir=directory)
            with os.fdopen(descriptor, "wb") as file:
                file.write(content)
                file.flush()
                chown_like(written[path], directory)
                group_bit = _keep_owner(descriptor, path)
                is_secret = secret or b"PRIVATE KEY" in content
                os.fchmod(descriptor, 0o600 | group_bit if is_secret else 0o644)
                os.fsync(descriptor)
        for path, temporary in written.items():
            os.rename(temporary, path)
        for directory in {os.path.dirname(temporary) for temporary in written.values()}:
            sync_directory(directory)
    except OSError as error:
        for temporary in written.values():
            with suppress(OSError):
                os.unlink(temporary)
        raise CertificateError(
            f"{path} can't be written: {error.strerror}; give e2d's user write access"
            " to its directory, or choose another path"
        ) from None


def _keep_owner(descriptor: int, replaced: str) -> int:
    """
    Give an open file the owner and group of the file at ``replaced``, and return the
    replaced file's group-read permission bit.
    """
    try:
        old = os.stat(replaced)
        os.fchown(descriptor, old.st_uid, old.st_gid)
    except OSError:
        return 0
    return old.st_mode & stat.S_IRGRP
