"""Parsing updates into operations, with and without the cache of shapes."""

from __future__ import annotations

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import (
    BlankNode,
    CanonicalizationAlgorithm,
    Dataset,
    DefaultGraph,
    Literal,
    NamedNode,
    Quad,
    Store,
)
from support.deltas import EX, examples
from support.sparql_strategies import PROLOGUE, updates

from triplewire.broker.errors import SparqlSyntaxError
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.update import operations
from triplewire.broker.update.operations import (
    ClearOperation,
    CreateOperation,
    GraphTransferOperation,
    GraphWildcard,
    InsertOrDeleteDataOperation,
    LoadOperation,
    ModifyOperation,
    UpdateOperationParser,
    parse_operations,
)

BASE = "http://localhost/"
A, G, H = (NamedNode(f"{EX}{name}") for name in "agh")
DEFAULT = DefaultGraph()


def parse_text(text):
    return parse_operations(PROLOGUE + text, {}, BASE)


def parse_single(text):
    (operation,) = parse_text(text)
    return operation


# --- kinds of operations ---


@pytest.mark.parametrize(
    ("text", "operation"),
    [
        ("CLEAR ALL", ClearOperation(GraphWildcard.ALL, is_drop=False, silent=False)),
        ("clear silent named", ClearOperation(GraphWildcard.NAMED, is_drop=False, silent=True)),
        ("DROP DEFAULT", ClearOperation(DEFAULT, is_drop=True, silent=False)),
        ("DROP SILENT GRAPH :g", ClearOperation(G, is_drop=True, silent=True)),
        ("CREATE GRAPH :g", CreateOperation(G, silent=False)),
        ("CREATESILENTGRAPH<http://example.org/g>", CreateOperation(G, silent=True)),
        ("ADD DEFAULT TO :g", GraphTransferOperation("ADD", DEFAULT, G, silent=False)),
        ("COPY SILENT GRAPH :g TO DEFAULT", GraphTransferOperation("COPY", G, DEFAULT, silent=True)),
        ("move :g to graph :h", GraphTransferOperation("MOVE", G, H, silent=False)),
        ("LOAD <http://x/doc>", LoadOperation(NamedNode("http://x/doc"), DEFAULT, silent=False)),
        ("LOAD SILENT <doc> INTO GRAPH :g", LoadOperation(NamedNode(f"{BASE}doc"), G, silent=True)),
    ],
)
def test_graph_operations_parse_with_resolved_names_in_any_spelling(text, operation):
    assert parse_single(text) == operation


@pytest.mark.parametrize(("word", "insert"), [("INSERT", True), ("delete", False)])
def test_insert_data_and_delete_data_are_parsed_into_their_quads(word, insert):
    operation = parse_single(f"{word} DATA {{ :a :p 1 . GRAPH :g {{ :a :p 2 }} }}")
    assert isinstance(operation, InsertOrDeleteDataOperation)
    assert operation.is_insert is insert
    p = NamedNode(f"{EX}p")
    assert set(operation.quad_template.instantiate_quads({}, DEFAULT)) == {
        Quad(A, p, Literal(1)),
        Quad(A, p, Literal(2), G),
    }


def test_delete_insert_is_parsed_into_normalized_where_text_variables_and_graphs():
    operation = parse_single(
        "WITH :g DELETE { ?s :p ?o } INSERT { ?s :q ?x } USING :h USING NAMED <n> WHERE { ?s :p ?o # }\n , '}' }"
    )
    assert isinstance(operation, ModifyOperation)
    assert operation.where_text == f"{{ ?s <{EX}p> ?o , '}}' }}"
    assert operation.template_variables == ("s", "o", "x")
    assert (operation.with_graph, operation.using_graphs, operation.using_named_graphs) == (
        G,
        (H,),
        (NamedNode(f"{BASE}n"),),
    )


def test_delete_where_uses_its_pattern_as_the_delete_template():
    operation = parse_single("DELETE WHERE { ?s :p ?o . GRAPH ?g { ?o ?q 1 } }")
    assert operation.insert_template is None
    assert operation.where_text == f"{{ ?s <{EX}p> ?o . GRAPH ?g {{ ?o ?q 1 }} }}"
    assert set(operation.template_variables) == {"s", "o", "g", "q"}


def test_parsed_where_clause_has_all_prefixes_expanded_and_keeps_the_base_declaration():
    """Prefixed names are expanded, also between `<` and `>`. IRI() still needs the base."""
    text = """BASE <http://b/> PREFIX a: <http://a/> PREFIX b: <b#> PREFIX c: <http://c/>
        DELETE { ?s a:p ?o } INSERT { ?s b:p ?o } WHERE { ?s b:q ?o FILTER(?o<c:a&&d:b>?s) }"""
    (operation,) = parse_operations(text, {"d": "http://d/"}, BASE)
    assert operation.base_declaration == "BASE <http://b/>"
    assert operation.where_text == "{ ?s <http://b/b#q> ?o FILTER ( ?o < <http://c/a> && <http://d/b> > ?s ) }"


# --- splitting into operations ---


@given(updates)
@examples(300)
def test_operations_are_split_at_semicolons_outside_braces(text):
    depth, count = 0, 1
    for token in tokens(text):
        depth += {"{": 1, "}": -1}.get(token.text, 0)
        count += depth == 0 and token.text == ";"
    try:
        parsed = parse_operations(text, {}, BASE)
    except SparqlSyntaxError:  # two operations share a blank node label
        with pytest.raises(SyntaxError):
            Store().update(text, base_iri=BASE)
    else:
        assert len(parsed) == count


@pytest.mark.parametrize(
    ("text", "count"),
    [
        ("", 0),
        ("# nothing", 0),
        ("CLEAR ALL ;", 1),
        ("INSERT DATA { :a :p ';' ; :q <http://x/;> } ; CLEAR ALL", 2),
        ("INSERT {} WHERE {} ; DELETE {} WHERE {} ; INSERT DATA {} ; DELETE DATA {} ;", 4),
    ],
)
def test_trailing_and_nested_semicolons_do_not_add_operations(text, count):
    assert len(parse_text(text)) == count


@pytest.mark.parametrize(
    "text",
    [
        *[
            "SELECT * {}",
            "CLEAR",
            "CLEAR :g",
            "DROP ALL ALL",
            "CREATE :g",
            "CREATE GRAPH DEFAULT",
            "COPY :g :h",
        ],
        *[
            "INSERT DATA {",
            "INSERT DATA { ?s :p 1 }",
            "DELETE DATA { _:x :p 1 }",
            "DELETE { _:x :p 1 } WHERE {}",
        ],
        *["INSERT {} WHERE", "WITH :g CLEAR ALL", "CLEAR ALL CLEAR ALL", "CLEAR ALL ; ;", "; CLEAR ALL"],
        *["INSERT DATA { _:x :p 1 } ; INSERT DATA { _:x :p 2 }", "LOAD 'x'", "INSERT DATA } {"],
    ],
)
def test_invalid_update_is_rejected_like_in_oxigraph(text):
    with pytest.raises(SyntaxError):
        Store().update(PROLOGUE + text, base_iri=BASE)
    with pytest.raises(SparqlSyntaxError):
        parse_text(text)


@pytest.mark.parametrize(
    "prologue", ["PREFIX a: <http://[>", "PREFIX a b: <http://x/>", "BASE <http://[>", "PREFIX : 'x'"]
)
def test_invalid_declaration_is_rejected_even_if_unused(prologue):
    with pytest.raises(SyntaxError):
        Store().update(f"{prologue} CLEAR ALL")
    with pytest.raises(SparqlSyntaxError):
        parse_operations(f"{prologue} CLEAR ALL", {}, BASE)


# --- the cache of shapes ---

LITERAL = re.compile(r"'[xy]'|(?<=[ (])[12](?=[ ,);])")
replacement_constants = st.sampled_from(
    [
        "<http://x/s>",
        "<relative>",
        "<http://x/a/../b>",
        '"# } ;"',
        "'it\\'s'",
        "'\\u0041'",
        '"""a"b\n"""',
        "7",
        "-7",
        "1e5",
        "2.50",
    ]
)


def normalize_template(template):
    """Return a template's quads with variables as IRIs and canonical blank nodes, as Oxigraph's order varies."""
    if template is None:
        return None
    values = {name: NamedNode(f"urn:v:{name}") for name in template.variables}
    values |= {name: BlankNode() for name in template.blank_node_variables}
    dataset = Dataset(template.instantiate_quads(values, DEFAULT))
    dataset.canonicalize(CanonicalizationAlgorithm.UNSTABLE)
    return set(dataset)


def normalize_operations(parsed):
    """Reduce operations to values that can be compared."""
    parts = []
    for operation in parsed:
        if isinstance(operation, InsertOrDeleteDataOperation):
            parts.append((operation.is_insert, normalize_template(operation.quad_template)))
        elif isinstance(operation, ModifyOperation):
            graphs = (operation.with_graph, operation.using_graphs, operation.using_named_graphs)
            parts.append(
                (
                    normalize_template(operation.delete_template),
                    normalize_template(operation.insert_template),
                    operation.where_text,
                    graphs,
                )
            )
        else:
            parts.append(operation)
    return parts


def parse_uncached(text):
    """Read the text without the cache of shapes."""
    try:
        return normalize_operations(parse_operations(text, {"": EX}, BASE))
    except (SparqlSyntaxError, SyntaxError):
        return None


def parse_cached(reader, text):
    try:
        return normalize_operations(reader.parse(text))
    except (SparqlSyntaxError, SyntaxError):
        return None


@pytest.mark.slow
@given(updates, st.data())
@examples(400)
def test_cached_shape_parses_like_the_text_for_any_constants(text, data):
    reader = UpdateOperationParser({"": EX}, BASE)
    parse_cached(reader, LITERAL.sub("<http://x/first>", text))
    parse_cached(reader, text)
    for _ in range(3):
        other = LITERAL.sub(lambda _: data.draw(replacement_constants), text)
        assert parse_cached(reader, other) == parse_uncached(other), other


@given(
    st.lists(replacement_constants, min_size=4, max_size=4),
    st.lists(replacement_constants, min_size=4, max_size=4),
)
@examples(200)
def test_cached_shape_binds_constants_in_templates_patterns_and_datasets(first, second):
    text = (
        "PREFIX : <http://x/> WITH {} DELETE {{ ?s :p {} , 5 }} INSERT {{ GRAPH {} {{ ?s :p {} }} }} "
        "USING {} WHERE {{ ?s :p {} FILTER(?s != {}) }} ; DELETE DATA {{ {} :p {} }}"
    )
    reader = UpdateOperationParser({"": EX}, BASE)
    for a, b, c, d in (first, second):
        sparql = text.format(a, b, c, d, a, b, c, d, a)
        assert parse_cached(reader, sparql) == parse_uncached(sparql), sparql


@pytest.mark.parametrize(
    "text",
    [
        "PREFIX a: <http://x/> INSERT DATA {{ a:s a:p {0} }} ; PREFIX a: <http://y/> INSERT DATA {{ a:s a:p {0} }}",
        "INSERT DATA {{ <s> <p> {0} }} ; BASE <http://y/> INSERT DATA {{ <s> <p> {0} }}",
        "# {{ ' \"\nPREFIX a: <http://x/> # <\nDELETE {{ ?s a:p {0} }} WHERE {{ ?s a:p {0} }}",
        "PREFIX a: <http://x/>\nVERSION '1.2' DELETE WHERE {{ ?s a:p {0} }}",
        "DELETE WHERE {{ ?s <p> {0} # }} '\n }}",
        "DELETE WHERE {{ ?s <p>{0}}}",
        "DELETE {{ ?s a:\\'p {0} }} WHERE {{ ?s a:\\# {0} }}",
        "COPY <g> TO <h> ; INSERT DATA {{ <s> <p> {0} }}",
        "INSERT DATA {{ <s> <p> {0} . _:x <p> {0} }} ; INSERT DATA {{ _:x <p> {0} }}",
        "INSERT {{ <s> <p> {0} }} WHERE {{ FILTER(1<{0}) }}",
        "INSERT {{ <s> <p> <<( <s> <p> {0} )>> }} WHERE {{}}",
        "INSERT {{ ?s <p> {0}^^<http://x/t> , {0}@en }} WHERE {{ ?s ?p 'x'^^<http://x/t> }}",
        "INSERT {{ ?s <p> {0} ^^ <http://x/t> }} WHERE {{}}",
        "INSERT DATA {{ <s> <p> '{{ {0}",
    ],
)
def test_tricky_texts_parse_the_same_with_and_without_the_cache(text):
    """They have declarations between operations, quotes in comments, escapes, or terms without spaces."""
    reader = UpdateOperationParser({"": EX}, BASE)
    for constant in ("1", "'x'", "<http://x/o>", "'y'", "2", '"}"', "<o>", "'''\n'''"):
        sparql = text.format(constant)
        assert parse_cached(reader, sparql) == parse_uncached(sparql), sparql


def test_updates_differing_in_constants_are_parsed_once_and_unicode_escapes_still_decode(monkeypatch):
    reader = UpdateOperationParser({"": EX}, BASE)
    text = "INSERT {{ ?o <http://x/p> {} }} WHERE {{ ?o <http://x/p> {} }}".format
    first = reader.parse(text("'a'", "1"))
    monkeypatch.setattr(operations, "parse_update", None)
    assert reader.parse(text("'a'", "1")) == first
    (operation,) = reader.parse(text('"b"', "2"))
    assert operation.where_text == "{ ?o <http://x/p> 2 }"
    assert [quad.object for quad in operation.insert_template.instantiate_quads({"o": A}, DEFAULT)] == [Literal("b")]
    monkeypatch.undo()
    (operation,) = reader.parse(text(r"'\u0041'", "2"))
    assert [quad.object for quad in operation.insert_template.instantiate_quads({"o": A}, DEFAULT)] == [Literal("A")]


def test_parsed_update_cache_evicts_least_recently_used_and_skips_long_texts(monkeypatch):
    monkeypatch.setattr(operations, "_MAX_CACHED_UPDATE_SHAPES", 2)
    parse_update, parses = operations.parse_update, []
    monkeypatch.setattr(operations, "parse_update", lambda *args: parses.append(args) or parse_update(*args))
    reader = UpdateOperationParser({"": EX}, BASE)

    def is_cached(text):
        parses.clear()
        reader.parse(PROLOGUE + text)
        return not parses

    a, b, c = [f"INSERT {{ :s ?{name} 1 }} WHERE {{ :s ?{name} 1 }}" for name in "abc"]
    long_text = f"INSERT {{ :s :p '{'x' * 5000}' }} WHERE {{ :s :p 1 }}"
    assert [is_cached(text) for text in (a, b, a, c, long_text, long_text)] == [False, False, True, False, False, False]
    assert [is_cached(text) for text in (a, c, b)] == [True, True, False]


@given(st.text("<>\"'#^+-.019 ,(){};?a:\\\n@_", max_size=30))
@examples(300)
def test_arbitrary_text_parses_the_same_with_and_without_the_cache(text):
    sparql = f"INSERT {{ ?s :p {text} }} WHERE {{ ?s :p {text} }}"
    reader = UpdateOperationParser({"": EX}, BASE)
    for _ in range(2):
        assert parse_cached(reader, sparql) == parse_uncached(sparql)
