"""Tests of converting N-Quads lines to INSERT DATA updates."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import Literal, NamedNode, Quad, RdfFormat, Store, serialize

from triplewire.broker.update.plain_data import parse_single_data_block
from triplewire.clients.historic.loading.insert_data import UnloadableLineError, build_insert_updates

TEXTS = st.text(max_size=20) | st.sampled_from(["{", "} }", "PREFIX a: <b>", "version 1", "a\\u007B", "@base <a> ."])
IRIS = st.sampled_from(["http://a.example/x", "urn:prefix:base", "http://a.example/version/1", "urn:é"]).map(NamedNode)
LITERALS = st.one_of(
    TEXTS.map(Literal),
    TEXTS.map(lambda text: Literal(text, language="en-GB")),
    TEXTS.map(lambda text: Literal(text, datatype=NamedNode("urn:base"))),
)
QUADS = st.builds(
    lambda s, p, o, g: Quad(s, p, o, g) if g else Quad(s, p, o),
    IRIS,
    IRIS,
    IRIS | LITERALS,
    st.none() | st.sampled_from(["g:1", "g:2"]).map(NamedNode),
)


def serialize_quad(quad):
    return serialize([quad], format=RdfFormat.N_QUADS)


@given(st.lists(QUADS, max_size=20))
def test_updates_insert_exactly_the_given_quads(quads):
    store = Store()
    for update in build_insert_updates([serialize_quad(quad) for quad in quads]):
        store.update(update.decode())

    assert set(store) == set(quads)


@given(st.lists(QUADS, min_size=60, max_size=60))
def test_updates_take_the_brokers_fast_path(quads):
    """Braces and keywords are escaped, except after @, where a keyword may be a language tag."""
    quads = [quad for quad in quads if "@base" not in str(quad)]
    lines = [serialize_quad(Quad(quad.subject, quad.predicate, quad.object, NamedNode("g:1"))) for quad in quads]
    (update,) = build_insert_updates(lines)
    result = parse_single_data_block(update.decode(), "", "http://localhost/")

    assert result is not None
    assert {serialize_quad(quad) for quad in result[1]} == set(lines)


def test_graphs_with_few_quads_share_one_update_and_larger_graphs_get_their_own():
    assert len(build_insert_updates([b"<a:s> <a:p> <a:o> <g:%d> .\n" % n for n in range(100)])) == 1
    assert len(build_insert_updates([b"<a:s> <a:p> <a:%d> <g:%d> .\n" % (n, n % 2) for n in range(100)])) == 2


def test_triples_go_into_the_target_graph_while_quads_keep_their_own_graph():
    store = Store()
    for update in build_insert_updates(
        [b"<a:s> <a:p> 'x' .\n".replace(b"'", b'"'), b"<a:s> <a:p> <a:o> <g:1> .\n"], "g:2"
    ):
        store.update(update.decode())

    assert {quad.graph_name.value for quad in store} == {"g:1", "g:2"}


def test_blank_lines_and_comments_are_skipped():
    assert build_insert_updates([b"\n", b"# a comment\n", b" \t\r\n"]) == []
    assert build_insert_updates([b'<a:s>\t<a:p> "x"<g:1>. # why\r\n']) == [
        b'INSERT DATA {\nGRAPH <g:1> {\n<a:s>\t<a:p> "x" .\n}\n}'
    ]


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        (b'_:b <a:p> "x" .\n', "blank node"),
        (b"<a:s> <a:p> _:b .\n", "blank node"),
        (b'<a:s> <a:p> "x" _:g .\n', "blank node"),
        (b'<a:s> <a:p> "x"\n', "N-Quads"),
        (b'<a:s> "p" "x" .\n', "N-Quads"),
        (b'<a:s> <a:p> "x" . } ; DROP ALL ; INSERT DATA {\n', "N-Quads"),
        (b'<a:s> <a:p> "x" . <a:s> <a:p> "y" .\n', "N-Quads"),
        (b'<a:s> <a:p> "\xff" \n', "N-Quads"),
    ],
)
def test_invalid_line_or_blank_node_is_rejected_with_its_index(line, reason):
    with pytest.raises(UnloadableLineError, match=reason) as caught:
        build_insert_updates([b"<a:s> <a:p> <a:o> .\n", line])

    assert caught.value.line_index == 1
