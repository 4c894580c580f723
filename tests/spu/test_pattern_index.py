"""The pattern index finds exactly the masks that a quad matches."""

from __future__ import annotations

from itertools import product
from unittest.mock import patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Quad
from support.examples import examples

from triplewire.broker.model import QuadDelta, QuadPattern, deltas
from triplewire.spu.pattern_index import GraphKind, QuadPatternIndex, WildcardQuadPattern

nodes = st.sampled_from([NamedNode(f"urn:{name}") for name in "abc"])
objects = nodes | st.sampled_from([Literal("1"), Literal("x", language="en")])
graphs = st.sampled_from([NamedNode("urn:g"), NamedNode("urn:h")])
masks = st.builds(
    WildcardQuadPattern,
    st.none() | nodes,
    st.none() | nodes,
    st.none() | objects,
    graphs | st.sampled_from([GraphKind.DEFAULT, GraphKind.NAMED, GraphKind.ANY]),
)
quads = st.builds(Quad, nodes, nodes, objects, graphs | st.just(DefaultGraph()))
queries = st.lists(st.lists(masks, min_size=1, max_size=4), max_size=12)
NODES = [NamedNode(f"urn:{name}") for name in "abc"]
TERMS_BY_POSITION = (
    NODES,
    NODES,
    [*NODES, Literal("1"), Literal("x", language="en")],
    [NamedNode("urn:g"), NamedNode("urn:h"), DefaultGraph()],
)
patterns_of_quads = st.builds(QuadPattern, *(st.none() | st.sampled_from(terms) for terms in TERMS_BY_POSITION))


def matches(mask, quad):
    """Check without an index whether a quad matches a mask."""
    is_default = isinstance(quad.graph_name, DefaultGraph)
    column_indexes = (
        (GraphKind.DEFAULT, GraphKind.ANY) if is_default else (quad.graph_name, GraphKind.NAMED, GraphKind.ANY)
    )
    return (
        mask.subject in {None, quad.subject}
        and mask.predicate in {None, quad.predicate}
        and mask.object in {None, quad.object}
        and mask.graph in column_indexes
    )


def expand_pattern(pattern):
    """Return all quads that match a pattern, over the test's small set of terms."""
    column_indexes = (
        terms if known is None else [known] for known, terms in zip(pattern, TERMS_BY_POSITION, strict=True)
    )
    return [Quad(*quad) for quad in product(*column_indexes)]


@settings(max_examples=examples(500))
@given(queries, st.lists(quads, max_size=5), st.data())
def test_index_agrees_with_a_linear_search_after_removals(patterns, changed, data):
    index: QuadPatternIndex[int] = QuadPatternIndex()
    for key, key_masks in enumerate(patterns):
        index.add(key, key_masks)
    removed_keys = data.draw(st.sets(st.sampled_from(range(len(patterns))))) if patterns else set()
    for key in removed_keys:
        index.remove(key, patterns[key])
    expected = {
        key
        for key, key_masks in enumerate(patterns)
        if key not in removed_keys and any(matches(mask, quad) for mask in key_masks for quad in changed)
    }
    assert set(index.find_keys_matching_quads(changed)) == expected
    with patch.object(deltas, "_MAX_SMALL_DELTA_QUADS", 0):
        large_delta = QuadDelta(frozenset(changed[:2]), frozenset(changed[2:]))
        assert set(index.find_keys_for_delta(large_delta, len(patterns) - len(removed_keys))) == expected
    for key in set(range(len(patterns))) - removed_keys:
        index.remove(key, patterns[key])
    assert len(index._keys_by_pattern) == 0
    assert not index.find_keys_matching_quads(changed)


def test_looking_up_a_quad_yields_the_keys_registered_for_each_pattern_it_matches():
    index: QuadPatternIndex[str] = QuadPatternIndex()
    a, p = NamedNode("urn:a"), NamedNode("urn:p")
    item, two = (
        WildcardQuadPattern(a, None, None, GraphKind.ANY),
        WildcardQuadPattern(None, p, None, GraphKind.DEFAULT),
    )
    index.add("x", [item, two])
    index.add("y", [two])
    assert sorted(map(sorted, index.iter_key_sets_for_quads([Quad(a, p, Literal("1"))]))) == [
        ["x"],
        ["x", "y"],
    ]
    assert not list(index.iter_key_sets_for_quads([Quad(p, a, Literal("1")), Quad(p, p, a, NamedNode("urn:g"))]))


def test_removing_an_unknown_key_does_nothing():
    index: QuadPatternIndex[str] = QuadPatternIndex()
    mask = WildcardQuadPattern(None, None, None, GraphKind.ANY)
    index.remove("x", [mask])
    index.add("x", [mask, mask])
    index.remove("x", [mask, mask])
    assert len(index._keys_by_pattern) == 0


@pytest.mark.slow
@settings(max_examples=examples(500))
@given(queries, st.lists(patterns_of_quads, min_size=1, max_size=4), st.data())
def test_partial_pattern_finds_exactly_the_masks_that_its_quads_could_match(patterns, known, data):
    index: QuadPatternIndex[int] = QuadPatternIndex()
    for key, key_masks in enumerate(patterns):
        if key % 2:
            index.find_keys_for_patterns(known)  # builds partial indexes, which later additions must update
        index.add(key, key_masks)
    removed_keys = data.draw(st.sets(st.sampled_from(range(len(patterns))))) if patterns else set()
    for key in removed_keys:
        index.remove(key, patterns[key])
    left = {key: key_masks for key, key_masks in enumerate(patterns) if key not in removed_keys}
    expected = {
        key for key, key_masks in left.items() if any(could_match(item, mask) for item in known for mask in key_masks)
    }
    assert set(index.find_keys_for_patterns(known)) == expected
    for pattern in known:
        assert set(index.find_keys_matching_quads(expand_pattern(pattern))) <= expected
    for key in left:
        index.remove(key, patterns[key])
    assert not index.find_keys_for_patterns([QuadPattern(None, None, None, None)])


def could_match(pattern, mask):
    """Check whether some quad matches both a pattern and a mask."""
    return any(matches(mask, quad) for quad in expand_pattern(pattern))


def test_wildcard_lookup_reflects_patterns_added_and_removed_after_the_first_lookup():
    index: QuadPatternIndex[str] = QuadPatternIndex()
    p, a, b = NamedNode("urn:p"), NamedNode("urn:a"), NamedNode("urn:b")
    pattern = [QuadPattern(None, p, None, DefaultGraph())]
    index.add("a", [WildcardQuadPattern(a, p, None, GraphKind.DEFAULT)])
    assert list(index.find_keys_for_patterns(pattern)) == ["a"]
    later = [WildcardQuadPattern(b, p, None, GraphKind.DEFAULT)]
    index.add("b", later)
    assert list(index.find_keys_for_patterns(pattern)) == ["a", "b"]
    index.remove("b", later)
    assert list(index.find_keys_for_patterns(pattern)) == ["a"]


def test_lookup_with_a_blank_node_subject_finds_only_patterns_with_a_wildcard_subject():
    index: QuadPatternIndex[str] = QuadPatternIndex()
    p = NamedNode("urn:p")
    index.add("constant", [WildcardQuadPattern(NamedNode("urn:a"), p, None, GraphKind.ANY)])
    index.add("variable", [WildcardQuadPattern(None, p, None, GraphKind.ANY)])
    assert list(index.find_keys_for_patterns([QuadPattern(BlankNode(), p, None, None)])) == ["variable"]
