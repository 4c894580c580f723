"""The escaping of characters that would begin a new line or control a terminal."""

from __future__ import annotations

import re

# C0 and C1 controls, Unicode's line and paragraph separators, and lone surrogates, which can be written as raw bytes.
_CONTROL_CHARACTER_PATTERN = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028\u2029\ud800-\udfff]")


def escape_control_characters(text: str) -> str:
    """Replace the control characters in a text with SPARQL's code point escapes."""
    return _CONTROL_CHARACTER_PATTERN.sub(lambda match: f"\\u{ord(match.group()):04X}", text)
