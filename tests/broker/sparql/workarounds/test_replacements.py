"""REPLACE reads its replacement string in XPath's syntax."""

from __future__ import annotations

import pytest
from support.stores import ask, embedded


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (r"'VAV_2', '([A-Z]+)_(\\d)', '$2_$1x'", "2_VAVx"),
        ("'ab', '(a)', '$10$2$0'", "a0ab"),
        (f"'abcdefghij', '{'(.)' * 10}', '$10$11'", "ja1"),
        (r"'a', 'a', '\\$1\\\\'", "$1\\"),
        ("'a', 'a', 'US$'", "US$"),
        ("'a.', '.', '$1', 'q'", "a$1"),
        ("'a'@en, '(A)', CONCAT('$1', 'x'), 'i'", "ax"),
        ("'a', 'a', 1", "-"),
        ("REPLACE(" * 6 + "'a'" + ", '(a)', '$1_')" * 6 + ", '(a)', '$1x'", "ax______"),
        pytest.param("REPLACE(" * 50 + "'a'" + ", 'a', 'a')" * 50 + ", '(a)', '$1x'", "ax", id="long chain"),
        ("'a', '(a)', IF(RAND() < 2, '$1_', '')", "a_"),
        ("'a', IF(RAND() < 2, '(A)', ''), '$1_', IF(RAND() < 2, 'i', '')", "a_"),
    ],
)
def test_replace_has_the_right_value(arguments, text):
    assert ask(embedded(), f"SELECT (REPLACE({arguments}) AS ?text) {{}}") == [text]
