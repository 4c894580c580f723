"""Whether a text is a query or an update, and which graphs a query names."""

from __future__ import annotations

import pytest
from hypothesis import given
from support.sparql_strategies import queries, updates

from triplewire.broker.errors import SparqlSyntaxError
from triplewire.broker.model import QueryForm
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.texts import first_keyword, is_update, query_form, read_dataset_clauses

DEFAULTS = Prologue.get_cached("http://localhost/", {"ex": "urn:ex:"})


# --- what a text is ---------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "word"),
    [
        ("", ""),
        ("   # only a comment", ""),
        ("select * {}", "SELECT"),
        ("\ufeffASK {}", ""),
        ("PREFIX : <http://SELECT/> ASK {}", "ASK"),
        ("BASE <http://x/> PREFIX insert: <y> # INSERT\n prefix x: <z> Construct {} WHERE {}", "CONSTRUCT"),
        ('VERSION "1.2" DESCRIBE <x>', "DESCRIBE"),
        ("PREFIX x: <a>", ""),
        ("{ SELECT }", ""),
        ("<SELECT>", ""),
        ("PREFIX : <x> INSERT DATA { :a :b 'SELECT' }", "INSERT"),
        ("# SELECT\nDELETE WHERE { ?s ?p ?o }", "DELETE"),
        ("WITH <g> DELETE {} WHERE {}", "WITH"),
        ("CLEAR ALL", "CLEAR"),
    ],
)
def test_first_keyword_of_a_text_is_found_after_declarations_and_comments(text, word):
    assert first_keyword(text) == word


@pytest.mark.parametrize(
    "text",
    [
        *["INSERT DATA {}", "DELETE {} WHERE {}", "load <x>", "CLEAR ALL", "DROP ALL", "CREATE GRAPH <x>"],
        *["COPY <a> TO <b>", "MOVE <a> TO <b>", "ADD <a> TO <b>", "WITH <g> INSERT {} WHERE {}"],
    ],
)
def test_every_update_keyword_is_recognized_as_an_update(text):
    assert is_update(f"PREFIX : <http://x/> {text}")
    assert query_form(text) is None


@pytest.mark.parametrize("form", list(QueryForm))
def test_query_form_is_recognized_in_any_letter_case(form):
    for word in (form.name, form.name.lower()):
        assert query_form(f"PREFIX : <x>\n{word} {{}}") is form
        assert not is_update(word)


@given(queries, updates)
def test_random_queries_and_updates_are_classified_correctly(query, update):
    assert query_form(query) is not None
    assert not is_update(query)
    assert is_update(update)
    assert query_form(update) is None


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", ((), ())),
        ("ASK {} # FROM", ((), ())),
        ("ASK { ?from ?p 'FROM' }", ((), ())),
        ("ASK FROM <http://[> {}", ((), ())),
        (
            "SELECT * FROM <g> FROM NAMED ex:h FROM <urn:i> {}",
            (("http://localhost/g", "urn:i"), ("urn:ex:h",)),
        ),
        (
            "PREFIX p: <http://p/> BASE <http://b/> ASK FROM p:g FROM<x>FROM NAMED<y>{}",
            (("http://p/g", "http://b/x"), ("http://b/y",)),
        ),
        (
            "CONSTRUCT { ?s ?p 'FROM <urn:no>' } FROM <urn:g> WHERE { ?s ?p ?o # FROM <urn:no>\n }",
            (("urn:g",), ()),
        ),
    ],
)
def test_from_clauses_give_absolute_graph_iris(text, expected):
    assert read_dataset_clauses(text, DEFAULTS) == expected


@pytest.mark.parametrize(
    "text",
    [
        "FROM",
        "# FROM",
        "'FROM'",
        "SELECT * FROM NAMED",
        "ASK FROM nope:g {}",
        "ASK FROM ?g {}",
        "ASK FROM 1 {}",
    ],
)
def test_malformed_from_clause_is_a_syntax_error(text):
    """No graph is guessed from a text that is not a query."""
    with pytest.raises(SparqlSyntaxError):
        read_dataset_clauses(text, DEFAULTS)
