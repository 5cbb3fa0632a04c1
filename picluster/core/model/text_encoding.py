"""Decodes the bytes of a text file that a user saved, and encodes a changed text in the same encoding.

Editors and shells of other systems write a byte order mark before UTF-8, or UTF-16 (Windows PowerShell 5 does so for `>`).
Both can be recognised reliably. An old code page cannot: the same byte is "ä" in one and "ф" in another. So such a text is
refused, with the number of the line. No error quotes the text, which may be a secret.
"""

from __future__ import annotations

from json import detect_encoding

from picluster.core.frozen import frozen_dataclass
from picluster.errors import InventoryError, Mistake

ENCODING_ADVICE = 'Save the file again as UTF-8: choose the encoding under "Save as"'


@frozen_dataclass
class Document:
    """The text of a file, without a byte order mark; its line ends are those of the file."""

    text: str
    encoding: str = "utf-8"

    @property
    def utf8_bytes(self) -> bytes:
        """The text in UTF-8 without a byte order mark. Nodes get this form, since their agents may support no other."""
        return self.text.encode(errors="surrogateescape")

    def encode(self, text: str) -> bytes:
        """Encode a new text like the original file. After a byte order mark, the order becomes that of this machine."""
        return text.encode(self.encoding, "surrogateescape")


def decode(data: bytes, source: str, *, lenient: bool = False) -> Document:
    """Decode the bytes of the file `source`. Raises InventoryError if they are no text.

    `lenient` is for files that may be binary or partly damaged: their bytes are kept, and `Document.encode` returns them.
    """
    encoding = detect_encoding(data)
    try:
        return Document(data.decode(encoding), encoding)
    except UnicodeDecodeError as error:
        if lenient:
            return Document(data.decode(errors="surrogateescape"))
        if error.encoding == "utf-8":
            line = error.object.count(b"\n", 0, error.start) + 1
            problem = "this line contains a character that is not valid UTF-8"
        else:
            line = None
            problem = f"the file begins like {encoding[:6].upper()}, but is not valid in that encoding"
        raise InventoryError([Mistake(source, line, "", problem, ENCODING_ADVICE)]) from None
