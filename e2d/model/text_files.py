"""Decodes the files that operators write, whichever editor saved them."""

import re

_FIRST_BYTES = {
    rb"\xff\xfe\0\0|\0\0\xfe\xff": "utf-32",
    rb"\xff\xfe|\xfe\xff": "utf-16",
    rb"[^\0]\0": "utf-16-le",
    rb"\0[^\0]": "utf-16-be",
}
"""
YAML 1.2.2, section 5.2: a byte-order mark tells, else the zeros of the first character,
which is one of ASCII.
"""


def encoding_of(content: bytes) -> str:
    """
    The name of the codec that decodes a file; it drops a byte-order mark.

    :param content: of a text that begins with a mark or a character of ASCII.
    """
    for pattern, encoding in _FIRST_BYTES.items():
        if re.match(pattern, content, re.DOTALL):
            return encoding
    return "utf-8-sig"


def text_of(content: bytes) -> str:
    """The text of a file, with LF for each line end. Invalid bytes are replaced."""
    return re.sub(r"\r\n?", "\n", content.decode(encoding_of(content), "replace"))
