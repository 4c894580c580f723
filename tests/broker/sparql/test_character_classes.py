"""The lexer's negated character classes match the same characters as the classes in the SPARQL grammar."""

import re
import sys

import pytest

from triplewire.broker.sparql.lexer import _PN_BASE, _PN_CHARS, _PN_CHARS_U, _character_class

pytestmark = pytest.mark.slow


def test_negated_classes_match_the_same_code_points():
    all_characters = "".join(map(chr, range(sys.maxunicode + 1)))
    for members in (_PN_BASE, _PN_CHARS_U + "0-9:", _PN_CHARS, _PN_CHARS + ".:"):
        expected = [match.span() for match in re.finditer(f"[{members}]+", all_characters)]
        actual = [match.span() for match in re.finditer(f"{_character_class(members)}+", all_characters)]
        assert actual == expected
