"""Links that are written for a clone also work in the built site."""

import pytest
from documents import rewrite_links

PAGE = "docs/reference/security.md"


@pytest.mark.parametrize(
    ("source", "markdown", "expected"),
    [
        ("SECURITY.md", "[`[a]`](docs/run/stores.md#b)", "[`[a]`](../run/stores.md#b)"),
        ("SECURITY.md", "[a](CHANGELOG.md)", "[a](../changelog.md)"),
        (PAGE, "[a](../../CHANGELOG.md#b)", "[a](../changelog.md#b)"),
        (PAGE, "[a](../../conf/broker.toml)", "a (`conf/broker.toml` in the repository)"),
        (PAGE, "[`conf/broker.toml`](../../conf/broker.toml)", "`conf/broker.toml`"),
        (PAGE, "[a](../../missing.md)", "[a](../../missing.md)"),
    ],
)
def test_relative_link_is_adapted_to_the_site(source, markdown, expected):
    assert rewrite_links(markdown, source, PAGE) == expected


def test_code_anchors_and_absolute_links_are_unchanged():
    markdown = "`a[0](b)` [a](#b) [a](https://example.org/)\n```python\na[0](b)\n```\n"
    assert rewrite_links(markdown, "SECURITY.md", PAGE) == markdown
