"""The runner of documentation examples finds every code block and detects mistakes."""

from __future__ import annotations

import pytest
from support.book_blocks import (
    assert_json_matches,
    check_shell_block,
    find_triplewire_commands,
    parse_fenced_blocks,
)

PAGE = """# A page

```sh
triplewire query 'SELECT * { ?s ?p ?o }'
```

```{ .json .sent title="a.json" }
{}
```
"""


def test_fence_language_classes_and_title_are_parsed():
    plain, full = parse_fenced_blocks(PAGE)
    assert (plain.language, plain.classes, plain.title) == ("sh", frozenset(), "")
    assert plain.text == "triplewire query 'SELECT * { ?s ?p ?o }'\n"
    assert (full.language, full.classes, full.title) == ("json", {"sent"}, "a.json")


def test_triplewire_commands_are_found_in_pipes_and_continued_lines_but_not_in_comments():
    text = "# triplewire serve\nexport A=1\necho x | triplewire publish URL \\\n    --source a\n"
    assert find_triplewire_commands(text) == [["triplewire", "publish", "URL", "--source", "a"]]


@pytest.mark.parametrize(
    "text",
    [
        "triplewire serve --dta data",
        "triplewire journal export a b --when 1",
        "triplewire import --lod",
        "if true; then",
    ],
)
def test_shell_example_check_rejects_unknown_options_and_invalid_shell_syntax(text):
    with pytest.raises(AssertionError):
        check_shell_block(text)


def test_shell_example_check_accepts_valid_subcommand_options():
    check_shell_block("sudo triplewire import --mapping m.toml --max-rejected=2% a.csv && systemctl restart x")


@pytest.mark.parametrize(
    ("actual", "expected", "is_like"),
    [
        ({"a": ["sepa://1"]}, {"a": ["sepa://…"]}, True),
        ({"a": ["x"]}, {"a": ["sepa://…"]}, False),
        ({"a": [1, 2]}, {"a": [1]}, False),
        ({"a": 1, "b": 2}, {"a": 1}, False),
        ({"a": 1}, {"a": 2}, False),
    ],
)
def test_json_example_must_equal_the_actual_output_except_where_it_has_an_ellipsis(actual, expected, is_like):
    if is_like:
        assert_json_matches(actual, expected)
    else:
        with pytest.raises(AssertionError):
            assert_json_matches(actual, expected)
