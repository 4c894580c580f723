"""Tests of how terms are formatted with prefixes."""

import pytest
from pyoxigraph import BlankNode, Literal, NamedNode, Triple

from triplewire.broker.values.namespaces import XSD
from triplewire.clients.prefixes import TermFormatter

FORMATTER = TermFormatter({"ex": "http://example.org/", "exns": "http://example.org/ns#", "": "http://empty.org/"})


@pytest.mark.parametrize(
    ("term", "short"),
    [
        (NamedNode("http://example.org/a"), "ex:a"),
        (NamedNode("http://example.org/ns#a"), "exns:a"),
        (NamedNode("http://empty.org/a"), ":a"),
        (NamedNode("http://example.org/a.b-c"), "ex:a.b-c"),
        (NamedNode("http://example.org/a."), "<http://example.org/a.>"),
        (NamedNode("http://example.org/a/b"), "<http://example.org/a/b>"),
        (NamedNode("http://example.org/"), "<http://example.org/>"),
        (NamedNode("http://other.org/a"), "<http://other.org/a>"),
        (NamedNode("http://www.w3.org/ns/sosa/Sensor"), "sosa:Sensor"),
        (Literal('say "hi"\n'), '"say \\"hi\\"\\n"'),
        (Literal("salut", language="fr"), '"salut"@fr'),
        (Literal(7), "7"),
        (Literal(True), "true"),
        (Literal("2026-01-01", datatype=NamedNode(XSD + "date")), '"2026-01-01"^^xsd:date'),
        (Literal("x", datatype=NamedNode("http://example.org/t")), '"x"^^ex:t'),
        (BlankNode("b1"), "_:b1"),
        (Triple(BlankNode("b1"), NamedNode("http://example.org/p"), Literal(1)), "<<( _:b1 ex:p 1 )>>"),
    ],
)
def test_terms_are_formatted_with_prefixes(term, short):
    assert FORMATTER.format(term) == short
    assert FORMATTER.format_exactly(term) == short


@pytest.mark.parametrize(
    ("value", "datatype", "text"),
    [
        ("230", "decimal", "230.0"),
        ("-0.25", "decimal", "-0.25"),
        ("1.5", "double", "1.5e0"),
        ("2", "double", "2e0"),
        ("1E3", "double", "1E3"),
        ("INF", "double", '"INF"^^xsd:double'),
        ("many", "integer", '"many"^^xsd:integer'),
    ],
)
def test_exact_spelling_of_a_number_shows_its_datatype(value, datatype, text):
    assert FORMATTER.format_exactly(Literal(value, datatype=NamedNode(XSD + datatype))) == text


def test_prefixes_are_read_from_query_but_not_from_strings_or_comments():
    prefixes = TermFormatter.from_query(
        "# PREFIX no: <http://no.org/>\n"
        'prefix a: <http://a.org/> PREFIX foaf: <http://mine.org/> SELECT ("PREFIX b: <http://b.org/>" AS ?x) {}'
    )

    assert prefixes.format(NamedNode("http://a.org/x")) == "a:x"
    assert prefixes.format(NamedNode("http://mine.org/x")) == "foaf:x"
    assert prefixes.format(NamedNode("http://no.org/x")) == "<http://no.org/x>"
    assert prefixes.format(NamedNode("http://b.org/x")) == "<http://b.org/x>"


@pytest.mark.parametrize("text", ["", "PREFIX", "PREFIX a:", "PREFIX a: b", "{{{{"])
def test_invalid_query_declares_no_prefixes(text):
    """The broker reports the syntax error, so nothing is raised here."""
    assert TermFormatter.from_query(text).format(NamedNode("http://a.org/x")) == "<http://a.org/x>"


def test_control_characters_are_escaped():
    """Otherwise a literal could move a terminal's cursor or change its title."""
    assert "\x1b" not in FORMATTER.format(Literal("\x1b]0;owned\x07"))
    assert FORMATTER.format(Literal("\x9b2J")) == '"\\u009B2J"'
    assert "\x1b" not in FORMATTER.format(Literal("\x1b[2J", datatype=NamedNode(XSD + "integer")))
