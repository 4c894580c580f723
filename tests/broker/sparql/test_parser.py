"""The parser accepts what Oxigraph accepts, and gives valid spellings that Oxigraph misreads their standard meaning."""

from __future__ import annotations

import re
from random import Random

import pytest
from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad, Store
from support.examples import examples
from support.requirements import W3C_DATA
from support.stores import EX, PROLOGUE, ask, create_small_query_evaluator, embedded

from triplewire.broker.errors import EngineError, QueryTooComplex, SparqlSyntaxError
from triplewire.broker.model import Query, Update
from triplewire.broker.sparql import placeholders
from triplewire.broker.sparql.lexer import replace_text_spans, tokens
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.validation import check_syntax
from triplewire.broker.update.authorization import UNREADABLE_GRAPH_PLACEHOLDER

XSD = "http://www.w3.org/2001/XMLSchema#"


@pytest.fixture
def store():
    store = embedded()
    store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ :a :p :b ; a :C . :b :p 5 . <{EX}x.y.z> :q true }}"))
    yield store
    store.close()


@pytest.mark.parametrize(
    ("text", "rows"),
    [
        ("SELECT ?s { ?s :p +5 }", [f"{EX}b"]),
        ("SELECT ?s { ?s :p+ 5 }", [f"{EX}a", f"{EX}b"]),
        ("SELECT ?o { :x.y.z :q ?o }", ["true"]),
        ("SELECT (TRUE AS ?t) {}", ["true"]),
        ("SELECT (CONCAT ('a', COALESCE ('b')) AS ?t) {}", ["ab"]),
        ("SELECT ?s { ?s a [ # anything\n ] }", [f"{EX}a"]),
        ("SELECT ?s { ?s :p '5' ^^ xsd:integer }", [f"{EX}b"]),
        ("SELECT ?s { ?s :p ?o FILTER(?o<6&&?o>4) }", [f"{EX}b"]),
        ("SELECT ?s { ?s a :C FILTER(?s NOT IN () && ?unbound NOT IN ()) }", [f"{EX}a"]),
        ("SELECT ?s { ?s a :C FILTER(!(?s IN ())) }", [f"{EX}a"]),
        ("SELECT ?s { ?s a:C }", [f"{EX}a"]),
        (f"PREFIX a: <{EX}> SELECT ?o {{ :b a:p ?o }}", ["5"]),
        ("SELECT (10 - 3 - 2 AS ?n) (8 / 4 * 2 AS ?m) {}", ["5 4"]),
        ("VERSION '1.2' SELECT ?o { :b :p ?o }", ["5"]),
    ],
)
def test_unusually_spelled_valid_query_returns_the_rows_that_the_standard_requires(store, text, rows):
    for _ in range(2):
        assert ask(store, text) == rows
        looked_up = create_small_query_evaluator(store).try_evaluate(Query(PROLOGUE + text))
        assert looked_up is None or looked_up.bag() == store.evaluate(Query(PROLOGUE + text)).bag()


@pytest.mark.quick_cases(7)
@pytest.mark.parametrize(
    "five", ["'5'^^ xsd:integer", "'5' ^^ xsd:integer", f"'5' ^^\n<{XSD}integer>", "'5'^^#\nxsd:integer"]
)
@pytest.mark.parametrize(
    "insertion",
    [
        "INSERT DATA { :s :v FIVE }",
        "INSERT { :s :v FIVE } WHERE {}",
        "CLEAR SILENT GRAPH :g ; INSERT DATA { :s :v FIVE }",
        "DELETE DATA { :s :v 4 } ; INSERT DATA { :s :v FIVE }",
        "DELETE { :s :v ?o } INSERT { :s :v FIVE } WHERE { OPTIONAL { :s :v ?o } }",
        "VERSION '1.2' INSERT DATA { :s :v FIVE }",
        "CLEAR NAMED ; VERSION '1.2' INSERT { :s :v FIVE } WHERE {}",
    ],
)
def test_literal_with_whitespace_before_its_datatype_is_inserted_and_deleted_normally(store, insertion, five):
    quad = Quad(NamedNode(f"{EX}s"), NamedNode(f"{EX}v"), Literal(5), DefaultGraph())
    for deletion in ("DELETE WHERE { :s :v FIVE }", "DELETE DATA { :s :v FIVE } ; DELETE DATA { :s :v 4 }"):
        assert set(store.apply_update(Update(PROLOGUE + insertion.replace("FIVE", five))).inserted) == {quad}
        assert set(store.apply_update(Update(PROLOGUE + deletion.replace("FIVE", five))).deleted) == {quad}


@pytest.mark.parametrize(
    "text",
    [
        f"INSERT {{ :s :v 'x'^^<{placeholders.CONSTANT_IRI_PREFIX}0> }} WHERE {{}}",
        f"INSERT {{ :s :v ?o }} WHERE {{ BIND(IRI(CONCAT('{placeholders.IRI_NAMESPACE}', 'x')) AS ?o) }}",
        f"INSERT {{ GRAPH {UNREADABLE_GRAPH_PLACEHOLDER} {{ :s :v 1 }} }} WHERE {{}}",
    ],
    ids=["datatype", "solution", "graph"],
)
def test_update_that_would_store_a_reserved_internal_iri_fails_and_changes_nothing(store, text):
    before = set(store.dataset.store)
    with pytest.raises(EngineError):
        store.apply_update(Update(PROLOGUE + text))
    assert set(store.dataset.store) == before


def test_optional_with_not_bound_filter_does_not_see_variables_bound_after_it(store):
    store.apply_update(Update(f"{PROLOGUE} DROP ALL ; INSERT DATA {{ :a :p 1 ; :q 5 ; :r 3 }}"))
    assert ask(store, "SELECT ?a { ?a :p ?b OPTIONAL { ?a :q ?x FILTER(?x > ?z) } ?a :r ?z FILTER(!BOUND(?x)) }") == [
        f"{EX}a"
    ]
    assert ask(store, "SELECT ?a { ?a :p ?b OPTIONAL { ?x ?v 5 } ?a ?v 3 FILTER(!BOUND(?x)) }") == []


def test_query_that_becomes_huge_when_prefixes_are_expanded_is_rejected_as_too_complex(store):
    text = f"PREFIX : <urn:{'x' * 200_000}> SELECT * {{ VALUES ?v {{ {':a ' * 50_000} }} }}"
    with pytest.raises(QueryTooComplex):
        store.evaluate(Query(text))


def accepted_by_oxigraph(text, is_update):
    try:
        (Store().update if is_update else Store().query)(text, base_iri="http://base/")
    except SyntaxError:
        return False
    except RuntimeError:
        pass
    return True


def accepted_by_parser(text, is_update):
    try:
        check_syntax(text, Prologue.get_cached("http://base/"), update=is_update)
    except SparqlSyntaxError:
        return False
    return True


@pytest.mark.needs_data("w3c")
@pytest.mark.hypothesis
def test_parser_and_oxigraph_agree_on_w3c_queries_with_a_token_dropped_or_doubled():
    """Oxigraph is known to be more lenient in updates, and about a space after the sign of a number.

    It refuses a variable that is selected twice, which the standard allows.
    """
    rng = Random(0)
    texts = [path.read_text(encoding="utf-8", errors="replace") for path in sorted(W3C_DATA.rglob("*.rq"))]
    texts = [
        text for text in texts if not any(word in text.upper() for word in ("SERVICE", "TRUE", "FALSE", "+", "- "))
    ]
    for text in rng.choices(texts, k=examples(5000)):
        token = rng.choice(list(tokens(text)))
        changed = replace_text_spans(
            text,
            [
                (
                    token.start_offset,
                    token.end_offset,
                    rng.choice(["", token.text, f"{token.text} {token.text}"]),
                )
            ],
        )
        projection = re.split("(?i)SELECT", text[: token.start_offset])[-1]
        if token.text[0] in "?$" and "{" not in projection and projection.count("(") == projection.count(")"):
            continue
        assert accepted_by_parser(changed, False) == accepted_by_oxigraph(changed, False), changed
