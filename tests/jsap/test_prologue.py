"""The PREFIX declarations that a profile adds to a query or update."""

from __future__ import annotations

import pytest
from pyoxigraph import Store

from triplewire.broker.errors import ProfileError
from triplewire.broker.sparql.prologue import end_of_declarations
from triplewire.broker.sparql.texts import first_keyword
from triplewire.jsap import prologue

NAMESPACES = {"a": "urn:a:", "b": "urn:b:", "": "urn:empty:"}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("SELECT * {?s a:p a:q, b:q}", "PREFIX a: <urn:a:> PREFIX b: <urn:b:> "),
        ("SELECT * {?s :p <a:b>}", "PREFIX : <urn:empty:> "),
        ("PREFIX a: <urn:x:> SELECT * {?s a:p b:q}", "PREFIX b: <urn:b:> "),
        ("BASE <urn:x> prefix a: <y> SELECT * {?s a:p b:q}", "PREFIX b: <urn:b:> "),
        ("SELECT * {?s ?p 'a:b'} # b:c", ""),
        ("SELECT * {?s c:p _:a}", ""),
        ("", ""),
    ],
)
def test_only_used_and_undeclared_prefixes_are_added(text, expected):
    assert prologue.build_missing_prefix_declarations(text, NAMESPACES) == expected


@pytest.mark.parametrize(
    "text",
    [
        "SELECT * {?s a:p b:q}",
        "# a comment first\nSELECT * {?s a:p b:q}",
        "BASE <http://x/>\nPREFIX a: <y#>\nSELECT * {?s a:p b:q, <z>}",
        "PREFIX b: <urn:bb:> # so\nBASE <http://x/> SELECT * {?s a:p b:q}",
    ],
)
def test_query_stays_valid_when_missing_prefixes_are_prepended_to_its_own_prologue(text):
    added = prologue.build_missing_prefix_declarations(text, NAMESPACES)
    assert "\n" not in added
    Store().query(added + text)


def test_prefix_declared_in_the_text_overrides_the_profile():
    text = "PREFIX a: <urn:mine:> SELECT (a:x AS ?x) {}"
    assert [
        row[0].value for row in Store().query(prologue.build_missing_prefix_declarations(text, NAMESPACES) + text)
    ] == ["urn:mine:x"]


def test_prefix_declared_after_the_first_operation_is_still_added():
    text = "INSERT DATA {a:x a:y a:z} ; PREFIX a: <urn:late:> INSERT DATA {a:x a:y a:z}"
    assert prologue.build_missing_prefix_declarations(text, NAMESPACES) == "PREFIX a: <urn:a:> "
    assert prologue.prefixes_declared_at_start(text) == frozenset()
    assert prologue.all_declared_prefixes(text) == {"a"}


@pytest.mark.parametrize(
    ("text", "end", "word"),
    [
        ("ASK {}", 0, "ASK"),
        ("PREFIX a: <urn:a> ask {}", 17, "ASK"),
        ("BASE <urn:a>\n#c\nPREFIX : <b>\ninsert data {}", 28, "INSERT"),
        ("PREFIX", 0, "PREFIX"),
        ("{", 0, ""),
        ("", 0, ""),
    ],
)
def test_prologue_ends_after_the_last_declaration(text, end, word):
    assert end_of_declarations(text) == end
    assert first_keyword(text) == word


def test_invalid_namespace_is_an_error_only_if_used():
    bad = {"a": "urn:a> SELECT"}
    assert prologue.build_missing_prefix_declarations("ASK {}", bad) == ""
    with pytest.raises(ProfileError, match=r"namespaces\.a: .* is not an IRI"):
        prologue.build_missing_prefix_declarations("ASK {a:b ?p ?o}", bad)


def test_used_prefixes_gives_the_text_and_offset_of_each_prefixs_first_use():
    token = prologue.used_prefixes("SELECT * {?s a:p b:q, a:r}")["b"]
    assert (token.text, token.start_offset) == ("b:q", 17)
