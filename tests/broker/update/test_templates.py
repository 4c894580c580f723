"""Parsing, filling and serializing the quad templates of updates."""

from __future__ import annotations

import pyoxigraph
import pytest
from hypothesis import assume, given
from hypothesis import strategies as st
from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Quad, RdfFormat, Triple
from support.deltas import EX, XSD, examples
from support.sparql_strategies import PROLOGUE, data_blocks

from triplewire.broker.errors import SparqlSyntaxError
from triplewire.broker.sparql import placeholders
from triplewire.broker.sparql.parser import parse_update
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.shapes import split_into_shape_and_constants
from triplewire.broker.update.template_fragments import fill_template
from triplewire.broker.update.templates import ConstantPlaceholder, QuadTemplate, parse_trig

BASE = "http://localhost/"
A, B, G = (NamedNode(f"{EX}{name}") for name in "abg")


def wrap_in_insert(body):
    return f"{PROLOGUE} INSERT {{ {body}\n}} WHERE {{}}"


def parse_insert_template(update, slots=None):
    (operation,) = parse_update(update, Prologue(BASE), slots).syntax_tree
    return QuadTemplate.from_quad_block(operation.insert_template, BASE)


def parse_body(body):
    return parse_insert_template(wrap_in_insert(body))


def fill_body(body, default=None, **values):
    return list(parse_body(body).instantiate_quads(values, default or DefaultGraph()))


def canonicalize_blank_nodes(quads):
    dataset = pyoxigraph.Dataset(quads)
    dataset.canonicalize(pyoxigraph.CanonicalizationAlgorithm.UNSTABLE)
    return set(dataset)


# --- parsing ---


@pytest.mark.parametrize(
    ("body", "variables", "blanks"),
    [
        ("", (), 0),
        (":a :b :c", (), 0),
        ("?s ?p ?o", ("s", "p", "o"), 0),
        ("?o :p ?s . ?s :p ?o", ("o", "s"), 0),
        ("$s :p ?s", ("s",), 0),
        ("GRAPH ?g { ?s :p 1 }", ("s", "g"), 0),
        ("_:x :p _:y . _:y :p _:x", (), 2),
        (":a :p [ :q ?x ], ( ?y 1 )", ("x", "y"), 3),
        (":a :p <<( ?s :q ?o )>>", ("s", "o"), 0),
        (":a :p '?x', \"?y\" # ?z", (), 0),
    ],
)
def test_template_lists_each_variable_and_blank_node_once(body, variables, blanks):
    template = parse_body(body)
    assert set(template.variables) == set(variables)
    assert len(template.variables) == len(variables)
    assert len(template.blank_node_variables) == blanks


@pytest.mark.parametrize(
    "body",
    [
        ":a :b :c GRAPH :g { :a :b 1 } :a :b 2",
        ":a :b :c . GRAPH :g { :a :b 1 . } . :a :b 2 .",
        "GRAPH :g { :a :b 1 } GRAPH :h { :a :b 2 }",
        ":a :b 1 . # a comment }\n",
        ":a :b '{', '''}''' ; :c <http://x/#.> .",
        ":a :b 1.5 GRAPH :g {}",
        ":a :b 1.",
    ],
)
def test_dots_are_optional_before_graph_and_at_the_end(body):
    """TriG requires them there, but SPARQL does not."""
    store = pyoxigraph.Store()
    store.update(f"{PROLOGUE} INSERT DATA {{ {body} }}")
    assert set(fill_body(body)) == set(store)


@pytest.mark.parametrize(
    "body",
    [
        ":g { :a :b :c }",
        "{ :a :b :c }",
        "PREFIX x: <http://x/> x:a x:b x:c",
        "@prefix x: <http://x/> . x:a x:b x:c",
        "BASE <http://x/> :a :b :c",
        ":a :b 'x'^^?t",
        ":a :b",
        ":a undeclared:b :c",
        ":a :b :c } {",
    ],
)
def test_template_with_syntax_that_sparql_forbids_such_as_trig_directives_is_rejected(body):
    with pytest.raises(SyntaxError):
        pyoxigraph.Store().update(f"{PROLOGUE} INSERT {{ {body} }} WHERE {{}}", base_iri=BASE)
    with pytest.raises(SparqlSyntaxError):
        parse_body(body)


@given(data_blocks())
@examples(100)
def test_data_block_yields_the_same_quads_as_oxigraph(block):
    store = pyoxigraph.Store()
    store.update(f"{PROLOGUE} INSERT DATA {{ {block} }}", base_iri=BASE)
    template = parse_body(block)
    values = {name: BlankNode() for name in template.blank_node_variables}
    scratch = pyoxigraph.Store()
    scratch.extend(template.instantiate_quads(values, DefaultGraph()))
    assert canonicalize_blank_nodes(scratch) == canonicalize_blank_nodes(store)


# --- filling ----------------------------------------------------------------------------------------------------


def test_filling_a_template_substitutes_variables_and_the_default_graph():
    assert fill_body("?s :b ?o", s=A, o=Literal("x")) == [Quad(A, B, Literal("x"))]
    assert fill_body("?s :b ?o", G, s=A, o=B) == [Quad(A, B, B, G)]
    assert fill_body("GRAPH ?g { ?s :b ?o }", B, s=A, o=B, g=G) == [Quad(A, B, B, G)]


@pytest.mark.parametrize(
    "values",
    [
        {"s": A, "p": B},
        {"s": A, "p": B, "o": None},
        {"s": Literal("x"), "p": B, "o": A},
        {"s": A, "p": Literal("x"), "o": A},
        {"s": A, "p": BlankNode(), "o": A},
        {"s": Triple(A, B, A), "p": B, "o": A},
    ],
)
def test_filling_a_template_omits_only_the_quad_with_an_unbound_or_illegal_term(values):
    """SPARQL 1.1 Update, 3.1.3."""
    assert fill_body("?s ?p ?o . :a :b 1", **values) == [Quad(A, B, Literal(1))]


def test_filling_a_template_omits_a_quad_whose_graph_is_a_literal_or_unbound():
    assert fill_body("GRAPH ?g { :a :b 1 }", g=Literal("x")) == []
    assert fill_body("GRAPH ?g { :a :b 1 }") == []
    assert fill_body("GRAPH ?g { :a :b 1 }", g=BlankNode("g")) == [Quad(A, B, Literal(1), BlankNode("g"))]


def test_filling_a_template_substitutes_inside_triple_terms_and_omits_illegal_ones():
    body = ":a :b <<( ?s :b ?o )>>"
    assert fill_body(body, s=A, o=Literal(1)) == [Quad(A, B, Triple(A, B, Literal(1)))]
    assert fill_body(body, s=Literal(1), o=A) == []
    assert fill_body(body, s=A) == []


def test_blank_node_label_is_one_node_within_a_solution():
    template = parse_body("_:x :b _:y . GRAPH :g { _:x :b _:x }")
    first, second = BlankNode(), BlankNode()
    values = dict(zip(template.blank_node_variables, (first, second), strict=True))
    assert set(template.instantiate_quads(values, DefaultGraph())) == {
        Quad(first, B, second),
        Quad(first, B, first, G),
    }


def test_template_from_triples_puts_them_into_the_given_graph():
    node = BlankNode()
    template = QuadTemplate.from_triples([Quad(A, B, node), Quad(node, B, Literal("x"))], G)
    assert template.variables == ()
    (name,) = template.blank_node_variables
    other = BlankNode()
    assert list(template.instantiate_quads({name: other}, DefaultGraph())) == [
        Quad(A, B, other, G),
        Quad(other, B, Literal("x"), G),
    ]


@pytest.mark.parametrize(
    "body",
    [
        "?s :b ?o . GRAPH ?g { ?s ?p 'x'@en }",
        ":a :b <<( ?s :b 1 )>>",
        "GRAPH :g { :a :b 1.50 , true }",
    ],
)
def test_serialized_template_parses_back_to_the_same_template(body):
    assert parse_body(parse_body(body).to_sparql("")) == parse_body(body)


def test_blank_nodes_can_be_serialized_as_prefixed_variables():
    template = parse_body("_:x :b _:y . _:y :b _:x")
    reparsed = parse_body(template.to_sparql("made_"))
    assert reparsed.blank_node_variables == ()
    assert reparsed.variables == ("made_0", "made_1")


# --- errors and chunks --------------------------------------------------------------------------------------------


def test_syntax_error_does_not_repeat_a_long_token():
    with pytest.raises(SparqlSyntaxError) as caught:
        parse_body("<a> <b>" + "x" * 5000)
    assert len(str(caught.value)) < 400


def test_trig_chunks_share_declarations_and_the_base_iri():
    assert list(parse_trig(("PREFIX x: <y/> ", "<a> x:b 1 ."), BASE)) == [
        Quad(NamedNode(f"{BASE}a"), NamedNode(f"{BASE}y/b"), Literal(1))
    ]


# --- constants --------------------------------------------------------------------------------------------------

iri_texts = st.from_regex(r"\A<(?:https?|urn|HTTP|a\+b):[a-zA-Z0-9:/?#.%~@!$&'()*+,;=é_\[\]-]{0,12}>\Z")
short_texts = st.text(st.characters(exclude_categories=["Cs"]) | st.sampled_from("\\\"'ntbu\n\r"), max_size=6)
string_texts = st.builds("{0}{1}{0}".format, st.sampled_from(["'", '"', "'''", '"""']), short_texts)
number_texts = st.from_regex(r"\A[+-]?(?:[0-9]{0,3}\.)?[0-9]{1,3}(?:[eE][+-]?[0-9]{1,2})?\Z")


@pytest.mark.parametrize(
    ("texts", "constant", "after"),
    [
        (iri_texts, ConstantPlaceholder(0), ""),
        (number_texts, ConstantPlaceholder(0), ""),
        (string_texts, ConstantPlaceholder(0), ""),
        (string_texts, ConstantPlaceholder(0, None, "en-gb"), "@en-GB"),
        (string_texts, ConstantPlaceholder(0, NamedNode(f"{XSD}decimal")), f"^^<{XSD}decimal>"),
    ],
    ids=["iri", "number", "string", "language", "datatype"],
)
@pytest.mark.hypothesis
def test_constant_becomes_the_same_term_as_in_oxigraph_or_is_declined(texts, constant, after):

    @given(texts)
    @examples(400)
    def check(text):
        shaped = split_into_shape_and_constants(f":a :b {text} .")
        assume(shaped is not None)
        assume(shaped[1] == (text,))
        try:
            term = constant.parse_term(text)
        except ValueError:
            return
        for format_ in (RdfFormat.TRIG, RdfFormat.TURTLE):
            (quad,) = pyoxigraph.parse(f"<a> <b> {text}{after} .", format=format_, base_iri="http://base/x/y")
            assert quad.object == term

    check()


@pytest.mark.parametrize(
    "text",
    ["<relative>", "<#x>", "<http://x/a/../b>", "<urn:./x>", r"<http://x/\u0041>", r"'\u0041'", r"'\x'"],
)
def test_fast_constant_parser_rejects_relative_iris_dot_segments_and_unicode_escapes(text):
    with pytest.raises(ValueError, match=r".+"):
        ConstantPlaceholder(0).parse_term(text)


def test_cached_template_with_constants_filled_in_equals_the_directly_parsed_template():
    body = "?s {} {}@en . GRAPH {} {{ _:x :b {} }} ?s :b <<( {} :b ?o )>>, {}^^<http://x/date>, <<( :a :b {} )>>"
    constants = ["<http://x/p>", "'t'", "<http://x/g>", "1.5", "<http://x/s>", '"2026-01-01"', "-7"]
    text = wrap_in_insert(body.format(*constants))
    update_shape, shape_constants = split_into_shape_and_constants(text)
    assert set(constants) <= set(shape_constants)
    assert parse_insert_template(
        update_shape.build_example_text(), update_shape.constant_indexes_by_offset()
    ).bind_constants(shape_constants) == parse_insert_template(text)


@pytest.mark.parametrize("kind", ["iri", "string", "number"])
def test_splitting_a_text_at_a_placeholder_yields_its_index_between_the_surrounding_parts(kind):
    assert placeholders.split_at_constants(f"a {placeholders.for_constant(kind, 12)} b") == ("a ", 12, " b")


@pytest.mark.parametrize("body", [":a {} :c", ":a :b 'x'^^{}", "GRAPH {} {{ :a :b :c }}", ":a :b {}@en"])
def test_number_in_an_illegal_position_is_a_syntax_error_also_when_parsed_as_a_placeholder(body):
    text = wrap_in_insert(body.format("5"))
    for slots in (None, {text.rindex("5"): 0}):
        with pytest.raises(SparqlSyntaxError):
            parse_insert_template(text, slots)


def test_long_template_yields_each_quad_once_for_interleaved_solutions():
    objects = ", ".join(map(str, range(20)))
    template = parse_body(f"<urn:r> <urn:old> ?o ; <urn:p> {objects} . ?s <urn:p> {objects}")
    solutions = [{"s": [A, B][number % 2], "o": Literal(number)} for number in range(30)]
    quads = list(fill_template(template, solutions, G))
    assert len(quads) == len(set(quads)) == 30 + 3 * 20
