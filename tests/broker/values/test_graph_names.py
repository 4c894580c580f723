"""The spellings of graph names."""

import pytest

from triplewire.broker.values.graph_names import has_undeclared_prefix, list_meanings, parse_graph_iri

EX = "http://example.org/"
PREFIXES = {"ex": EX, "": EX, "my_ex": EX, "http": "http://www.w3.org/2011/http#"}


@pytest.mark.parametrize(
    ("name", "meanings"),
    [
        (f"{EX}site", [f"{EX}site"]),
        (f"<{EX}site>", [f"{EX}site"]),
        ("ex:site", [f"{EX}site", "ex:site"]),
        ("<ex:site>", ["ex:site"]),
        ("other:site", ["other:site"]),
        (":site", [f"{EX}site"]),
        ("my_ex:site", [f"{EX}site"]),
        (r"ex:site\/1", [f"{EX}site/1"]),
    ],
)
def test_name_has_its_meanings(name, meanings):
    assert list_meanings(name, PREFIXES) == meanings
    assert parse_graph_iri(name, PREFIXES) == meanings[0]


@pytest.mark.parametrize("name", ["", "site", "<site>", "<ex:site", "ex:a b", "your_ex:site", "<<ex:site>>"])
def test_invalid_name_is_refused(name):
    with pytest.raises(ValueError, match="IRI"):
        parse_graph_iri(name, PREFIXES)


def test_only_likely_prefixed_names_lack_a_declaration():
    names = ["ex:site", "exx:site", "<exx:site>", "urn:site", "tag:example.org,2026:site", "did:web:a", "ftp://a/b"]
    assert [name for name in names if has_undeclared_prefix(name, PREFIXES)] == ["exx:site"]
