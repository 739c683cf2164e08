"""
Finds the CAs that this host trusts. All of it blocks.

The libraries of PyPI and of the bundle do not know where a distribution keeps them.
The places are Go's: https://go.dev/src/crypto/x509/root_linux.go
"""

from __future__ import annotations

import os
import re
import ssl
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

_FILES = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
)
_DIRECTORIES = ("/etc/ssl/certs", "/etc/pki/tls/certs")

_HASHED_NAME = "[0-9a-f]" * 8 + ".[0-9]*"
"""
The glob for the hashed file names in a directory of CAs. OpenSSL trusts no other files
there; see ``man openssl-rehash``.
"""

_PEM = re.compile(r"-----BEGIN [\w ]*CERTIFICATE-----[^-]*-----END [\w ]*-----")


def host_ca_file(environment: Mapping[str, str]) -> str | None:
    """``SSL_CERT_FILE``, or else the host's file of CAs, if it has one."""
    files = (ssl.get_default_verify_paths().openssl_cafile, *_FILES)
    return environment.get("SSL_CERT_FILE") or next(filter(os.path.isfile, files), None)


def host_cas(environment: Mapping[str, str]) -> list[str]:
    """
    The CA certificates that this host trusts, each as PEM.

    ``SSL_CERT_FILE`` and ``SSL_CERT_DIR`` replace the usual places.
    """
    files: list[str | Path | None] = [environment.get("SSL_CERT_FILE")]
    directories = environment.get("SSL_CERT_DIR", "").split(":")
    if not any([*files, *directories]):
        # The two differ if Python has an OpenSSL of its own, such as conda's.
        files = [host_ca_file({}), next(filter(os.path.isfile, _FILES), None)]
        directories = [ssl.get_default_verify_paths().openssl_capath, *_DIRECTORIES]
    for directory in filter(None, directories):
        with suppress(OSError):
            files += sorted(Path(directory).glob(_HASHED_NAME))
    return list(dict.fromkeys(pem for file in files if file for pem in cas_in(file)))


def cas_in(path: str | Path) -> list[str]:
    """The certificates of a file as PEM, unchecked; none if it can't be read."""
    with suppress(OSError):
        if os.path.isfile(path):
            return _PEM.findall(Path(path).read_text("ascii", "ignore"))
    return []
