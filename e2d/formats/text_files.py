"""
Decodes the files that operators write, whichever editor saved them.

``json.detect_encoding`` goes by a byte-order mark, or else by the zero bytes of the
first character. It is not documented, so ``tests/config/test_text_files.py`` pins its
answers: the keys of stored backups depend on them.
"""

from __future__ import annotations

import re
from codecs import BOM_UTF8
from json import detect_encoding

from attrs import frozen

MAX_SECRET_BYTES = 64 * 1024
"""The most bytes that are read from a file with a secret."""


def text_of(content: bytes) -> str:
    """The text of a file, with LF for each line end. Invalid bytes are replaced."""
    return re.sub(r"\r\n?", "\n", content.decode(detect_encoding(content), "replace"))


def first_line(content: bytes) -> str:
    """
    The secret in a file: its first line, without a byte-order mark or the line's end.

    No byte is replaced. A line that is not valid text keeps its bytes, for `bytes_of`.
    """
    encoding = detect_encoding(content)
    line = content.decode(encoding, "replace").partition("\n")[0]
    if encoding == "utf-32-le" and "\ufffd" in line:
        # Random bytes that only begin like UTF-32 keep the key that they always gave.
        line = content.decode("utf-16-le", "replace").partition("\n")[0]
    if "\ufffd" not in line:
        return line.rstrip("\r")
    raw = content.removeprefix(BOM_UTF8).partition(b"\n")[0].rstrip(b"\r")
    return raw.decode("utf-8", "surrogateescape")


def bytes_of(secret: str) -> bytes:
    """Encode a secret from `first_line` as UTF-8, restoring any undecodable bytes."""
    return secret.encode("utf-8", "surrogateescape")


@frozen(repr=False)
class SecretLine:
    """
    A passphrase or signing key, on which stored backups depend.

    :param text: empty if the file has none.
    :param misread: the secret that e2d 1.1 and older read instead; None if it is the
        same. They took every file for UTF-8, and replaced invalid bytes.
    """

    text: str
    misread: str | None

    @classmethod
    def of(cls, content: bytes) -> SecretLine:
        """
        Read a passphrase or signing key for backups from a file's first line.

        If that line is only a byte-order mark, the mark itself is used as the secret,
        so that backups keep working.
        """
        old = content.decode("utf-8", "replace").partition("\n")[0].rstrip("\r")
        text = first_line(content)
        return cls(text or old, None if old in ("", text) else old)

    @property
    def is_weakened(self) -> bool:
        """
        Whether e2d 1.1 and older may have used only a part of this passphrase or
        signing key, because they misread the text encoding of its file.
        """
        if self.misread is None:
            return False
        kept = self.misread.replace("\0", "").lstrip("\ufeff\ufffd").rstrip("\r")
        return kept != self.text
