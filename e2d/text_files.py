"""Decodes the files that operators write, whichever editor saved them."""

from __future__ import annotations

import re
from codecs import BOM_UTF8

from attrs import frozen

MAX_SECRET_BYTES = 64 * 1024
"""The most bytes that are read from a file with a secret."""

_FIRST_BYTES = {
    rb"\xff\xfe\0\0|\0\0\xfe\xff": "utf-32",
    rb"\xff\xfe|\xfe\xff": "utf-16",
    rb"[^\0]\0": "utf-16-le",
    rb"\0[^\0]": "utf-16-be",
}
"""
The text encodings of files, by the pattern of their first bytes.

As in YAML 1.2.2, section 5.2, a byte-order mark decides, or else the zero bytes of the
first character, which is ASCII.
"""


def encoding_of(content: bytes) -> str:
    """
    The name of the codec that decodes a file; it drops a byte-order mark.

    :param content: the bytes of a text that begins with such a mark or an ASCII
        character.
    """
    for pattern, encoding in _FIRST_BYTES.items():
        if re.match(pattern, content, re.DOTALL):
            return encoding
    return "utf-8-sig"


def text_of(content: bytes) -> str:
    """The text of a file, with LF for each line end. Invalid bytes are replaced."""
    return re.sub(r"\r\n?", "\n", content.decode(encoding_of(content), "replace"))


def first_line(content: bytes) -> str:
    """
    The secret in a file: its first line, without a byte-order mark or the line's end.

    No byte is replaced. A line that is not valid text keeps its bytes, for `bytes_of`.
    """
    line = content.decode(encoding_of(content), "replace").partition("\n")[0]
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
