"""Decodes the bytes of a text file that a user saved, and encodes a changed text in the same encoding.

Editors and shells of other systems write a byte order mark before UTF-8, or UTF-16 (Windows PowerShell 5 does so for `>`).
Both can be recognised reliably. An old code page cannot: the same byte is "ä" in one and "ф" in another. So such a text is
refused, with the number of the line. No error quotes the text, which may be a secret.
"""

from __future__ import annotations

import codecs

from picluster.core.frozen import frozen_dataclass
from picluster.errors import InventoryError, Mistake

BYTE_ORDER_MARKS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # before UTF-16, whose mark it begins with
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
ENCODING_ADVICE = 'Save the file again as UTF-8: choose the encoding under "Save as"'


@frozen_dataclass
class Document:
    """The text of a file, without a byte order mark; its line ends are those of the file."""

    text: str
    encoding: str = "utf-8"
    mark: bytes = b""

    @property
    def utf8_bytes(self) -> bytes:
        """The text in UTF-8 without a byte order mark. Nodes get this form, since their agents may support no other."""
        return self.text.encode(errors="surrogateescape")

    def encode(self, text: str) -> bytes:
        """Encode a new text with the encoding and the byte order mark of the original file."""
        return self.mark + text.encode(self.encoding, "surrogateescape" if self.encoding == "utf-8" else "strict")


def decode(data: bytes, source: str, *, lenient: bool = False) -> Document:
    """Detect the encoding of the bytes of the file `source`, and decode them.

    Raises InventoryError if the encoding cannot be recognised. With `lenient`, such bytes are kept as surrogates instead,
    which `Document.encode` turns back.
    """
    mark, encoding = next((mark for mark in BYTE_ORDER_MARKS if data.startswith(mark[0])), (b"", _guess_encoding(data)))
    body = data[len(mark) :]
    try:
        return Document(body.decode(encoding), encoding, mark)
    except UnicodeDecodeError as error:
        if lenient:
            return Document(data.decode(errors="surrogateescape"))
        if encoding != "utf-8":
            raise _make_encoding_error(
                source, None, f"the file has a {encoding[:6].upper()} byte order mark, but is not valid in that encoding"
            ) from None
        line = body.count(b"\n", 0, error.start) + 1
        raise _make_encoding_error(source, line, "this line contains a character that is not valid UTF-8") from None


def _guess_encoding(data: bytes) -> str:
    """Return the encoding of data without a byte order mark. In UTF-16 every second byte of ASCII letters is zero."""
    if data[1:2] == b"\0" != data[:1]:
        return "utf-16-le"
    return "utf-16-be" if data[:1] == b"\0" != data[1:2] else "utf-8"


def _make_encoding_error(source: str, line: int | None, problem: str) -> InventoryError:
    """Return an error for a file that cannot be decoded, with the advice to save it as UTF-8.

    `source` names the file, and `problem` says what is wrong with it.
    """
    return InventoryError([Mistake(source, line, "", problem, ENCODING_ADVICE)])
