"""Getting the names of XML 1.0's fifth edition past expat, which knows only the letters of Unicode 2.

A letter such as the Romanian s with a comma is replaced by ASCII before expat sees it, wherever it occurs, and is
restored afterwards. The replacement starts with a random word, so that no document can imitate it.
"""

from __future__ import annotations

import codecs
import re
import secrets
from functools import lru_cache
from typing import Final
from xml.parsers import expat

_ASCII_BYTES: Final = bytes(range(128))
# XML 1.0, production 4, without Latin-1, on which the editions agree
_NAME_START_REGEX: Final = re.compile(
    "[\u0100-\u02ff\u0370-\u037d\u037f-\u1fff\u200c\u200d\u2070-\u218f\u2c00-\u2fef\u3001-\ud7ff\uf900-\ufdcf"
    "\ufdf0-\ufffd\U00010000-\U000effff]"
)


class NameEscaper:
    """A reversible replacement of the letters that expat refuses in names, for the chunks of one document in UTF-8."""

    def __init__(self) -> None:
        self._decoder = codecs.getincrementaldecoder("utf-8")("surrogateescape")  # expat reports invalid bytes
        self._word = f"x{secrets.token_hex(5)}"
        self._has_escaped = False

    def escape(self, chunk: bytes) -> bytes:
        """Return a chunk with such letters replaced. An incomplete character is held back for the next chunk."""
        text = self._decoder.decode(chunk)
        chunk = text.encode(errors="surrogateescape")
        letters = set(chunk.translate(None, _ASCII_BYTES).decode(errors="ignore"))
        escapes = {letter: f"{self._word}{ord(letter):05x}" for letter in letters if _is_unknown_letter(letter)}
        if not escapes:
            return chunk
        self._has_escaped = True
        # One pass for each letter is faster for a few letters, but there can be thousands.
        if len(escapes) > 16:
            return text.translate(str.maketrans(escapes)).encode(errors="surrogateescape")
        for letter, escape in escapes.items():
            chunk = chunk.replace(letter.encode(), escape.encode())
        return chunk

    def finish(self) -> bytes:
        """Return the bytes that are still held back at the end of the document."""
        return self._decoder.getstate()[0]

    def restore(self, text: str) -> str:
        """Undo the replacements in a text that expat has reported."""
        if not self._has_escaped:
            return text
        start, *parts = text.split(self._word)
        return start + "".join([chr(int(part[:5], 16)) + part[5:] for part in parts if len(part) >= 5])


@lru_cache(maxsize=1 << 15)
def _is_unknown_letter(character: str) -> bool:
    if not _NAME_START_REGEX.match(character):
        return False
    try:
        expat.ParserCreate().Parse(f"<a{character}/>", True)
    except expat.ExpatError:
        return True
    return False
