"""The characters of XML names without a colon (XML 1.0, 2.3), as the contents of character classes."""

from __future__ import annotations

from typing import Final

NAME_START_CHARACTERS: Final = (
    r"A-Z_a-z\xc0-\xd6\xd8-\xf6\xf8-\u02ff\u0370-\u037d\u037f-\u1fff\u200c\u200d\u2070-\u218f\u2c00-\u2fef"
    r"\u3001-\ud7ff\uf900-\ufdcf\ufdf0-\ufffd\U00010000-\U000effff"
)
NAME_CHARACTERS: Final = rf"-.0-9\xb7\u0300-\u036f\u203f\u2040{NAME_START_CHARACTERS}"
