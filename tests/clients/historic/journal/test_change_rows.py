"""Tests of converting journal records to change rows."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Quad, Triple

from triplewire.broker.journal.quad_lines import serialize_quads
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.model import QuadDelta
from triplewire.clients.historic.journal.change_rows import (
    QuadChangeRow,
    SerializedQuadTerms,
    iter_arrow_batches,
    iter_change_rows,
    split_nquads_into_terms,
)

IRIS = st.sampled_from([NamedNode("http://example.org/a"), NamedNode("http://example.org/ü?x=_:b"), NamedNode("u:'")])
TEXTS = st.text(st.characters(exclude_categories=["Cs"]) | st.sampled_from('"\\\n\r\t <>.\u2028\x85\x00'))
LITERALS = st.one_of(
    st.builds(Literal, TEXTS),
    st.builds(lambda text, tag: Literal(text, language=tag), TEXTS, st.sampled_from(["en", "de-at"])),
    st.builds(lambda text, iri: Literal(text, datatype=iri), TEXTS, IRIS),
)
BLANKS = st.sampled_from([BlankNode("a"), BlankNode("b.c"), BlankNode("0f")])
TRIPLES = st.builds(Triple, IRIS | BLANKS, IRIS, IRIS | BLANKS | LITERALS)
QUADS = st.builds(
    Quad, IRIS | BLANKS, IRIS, IRIS | BLANKS | LITERALS | TRIPLES, IRIS | BLANKS | st.just(DefaultGraph())
)


def expected_texts(quad):
    graph = None if isinstance(quad.graph_name, DefaultGraph) else str(quad.graph_name)
    object_ = f"<<( {quad.object} )>>" if isinstance(quad.object, Triple) else str(quad.object)
    return SerializedQuadTerms(graph, str(quad.subject), str(quad.predicate), object_)


@given(st.sets(QUADS, max_size=20))
def test_quad_lines_split_into_the_same_terms_as_oxigraph(quads):
    assert sorted(split_nquads_into_terms(serialize_quads(quads)), key=str) == sorted(
        map(expected_texts, quads), key=str
    )


def test_invalid_quad_line_raises_syntax_error():
    with pytest.raises(SyntaxError):
        list(split_nquads_into_terms(b"<http://a> <http://b>\n"))


def test_journal_record_yields_rows_for_removed_quads_before_added_quads():
    p = NamedNode("http://example.org/p")
    old, new = Quad(p, p, Literal(1)), Quad(p, p, Literal(2), p)
    record = JournalRecord.from_delta(QuadDelta(frozenset({new}), frozenset({old})), 7, 1_000, "who")
    assert list(iter_change_rows(record)) == [
        QuadChangeRow(7, 1_000, "who", False, expected_texts(old)),
        QuadChangeRow(7, 1_000, "who", True, expected_texts(new)),
    ]
    assert (
        list(iter_change_rows(JournalRecord.from_delta(QuadDelta(frozenset(), frozenset(), frozenset({p})), 8, 1, "")))
        == []
    )


def test_arrow_batches_are_limited_by_rows_and_bytes():
    small = QuadChangeRow(1, 1, "", True, SerializedQuadTerms(None, "<a:a>", "<a:a>", "<a:a>"))
    assert [batch.num_rows for batch in iter_arrow_batches([small] * 25_000)] == [10_000, 10_000, 5_000]
    large = small._replace(quad=small.quad._replace(object="x" * 1024 * 1024))
    assert [batch.num_rows for batch in iter_arrow_batches([large] * 9)] == [4, 4, 1]
    (batch,) = iter_arrow_batches([small])
    assert batch.to_pylist()[0] == {
        "sequence": 1,
        "time": batch.to_pylist()[0]["time"],
        "client": "",
        "added": True,
        "graph": None,
        "subject": "<a:a>",
        "predicate": "<a:a>",
        "object": "<a:a>",
    }
    assert batch.to_pylist()[0]["time"].isoformat() == "1970-01-01T00:00:00.001000+00:00"
