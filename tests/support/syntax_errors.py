"""Syntax errors in a form that tests can compare without depending on their wording."""

from __future__ import annotations

import re


def key_phrase(message: str) -> str:
    """Reduce the parser's reason at the end of a message to its key phrase. Other messages stay as they are."""
    message = re.sub(r"(column \d+: expected) .*", r"\1", message)
    return re.sub(r"\w+ DATA (cannot have variables).*?(\?\w+).*", r"\1: \2", message)
