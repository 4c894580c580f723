"""Rights on graphs and streams, and the dataset that a client sees."""

from __future__ import annotations

import pytest
from pyoxigraph import BlankNode, DefaultGraph, NamedNode

from triplewire.broker.errors import Forbidden
from triplewire.broker.rights import (
    ALL_RIGHTS,
    DEFAULT_GRAPH,
    NO_RIGHTS,
    UNRESTRICTED_ACCESS,
    Access,
    Rights,
    Scope,
    graph_name_for_rights,
    resolve_readable_dataset,
)

G, H = "urn:g", "urn:h"


def test_write_right_implies_append_but_not_read():
    may = Rights(readable_graphs=frozenset(), appendable_graphs=frozenset({G}), writable_graphs=frozenset({H}))
    assert [may.may_append(name) for name in (G, H, DEFAULT_GRAPH)] == [True, True, False]
    assert [may.may_write(name) for name in (G, H)] == [False, True]
    assert not may.may_read(H)
    assert ALL_RIGHTS.may_read(G) and ALL_RIGHTS.may_append(G) and ALL_RIGHTS.may_write(DEFAULT_GRAPH)
    assert not (NO_RIGHTS.may_read(G) or NO_RIGHTS.may_append(G) or NO_RIGHTS.may_write(G))


def test_union_of_rights_permits_what_either_permits():
    one = Rights(frozenset({G}), None, frozenset())
    other = Rights(frozenset({H}), frozenset(), frozenset({G}))
    assert one | other == Rights(frozenset({G, H}), None, frozenset({G}))
    assert one | ALL_RIGHTS == ALL_RIGHTS


def test_union_combines_stream_rights_and_equality_of_rights_ignores_them():
    one, other = (
        Rights(publishable_streams=frozenset({"a"}), consumable_streams=frozenset()),
        Rights(publishable_streams=frozenset({"b"})),
    )
    assert [(one | other).may_publish(name) for name in "abc"] == [True, True, False]
    assert (one.may_consume("a"), (one | other).may_consume("a")) == (False, True)
    assert ALL_RIGHTS.may_publish("a") and ALL_RIGHTS.may_consume("a")
    assert not (NO_RIGHTS.may_publish("a") or NO_RIGHTS.may_consume("a"))
    assert one == ALL_RIGHTS, "of graphs they allow the same"


def test_default_named_and_blank_graphs_get_distinct_names_for_rights_checks():
    assert graph_name_for_rights(DefaultGraph()) == DEFAULT_GRAPH
    assert graph_name_for_rights(NamedNode(G)) == G
    assert graph_name_for_rights(BlankNode("b")) == "_:b"


@pytest.mark.parametrize(
    ("given", "own", "union", "expected"),
    [
        ([(), ()], [(), ()], False, ((DEFAULT_GRAPH,), (G,))),
        ([(), ()], [(), ()], True, ((DEFAULT_GRAPH, G), (G,))),
        ([(), ()], [(G, H), ()], False, ((G,), ())),
        ([(), ()], [(), (G, H)], False, ((), (G,))),
        ([(), ()], [(H,), (H,)], True, ((), ())),
        ([(H, G), (H,)], [(G,), (G,)], False, ((G,), ())),
        ([(), (G,)], [(), ()], False, ((), (G,))),
        ([(H,), ()], [(), ()], True, ((), ())),
    ],
)
def test_visible_dataset_contains_only_readable_graphs(given, own, union, expected):
    assert resolve_readable_dataset(frozenset({DEFAULT_GRAPH, G}), given, own, union=union) == expected


def test_visible_dataset_is_empty_without_read_rights():
    assert resolve_readable_dataset(frozenset(), [(), ()], [(), ()], union=True) == ((), ())


def test_client_without_the_required_scope_gets_403_insufficient_scope():
    UNRESTRICTED_ACCESS.require_scope(Scope.ADMIN)
    access = Access("lamp", frozenset({Scope.QUERY}))
    access.require_scope(Scope.QUERY)
    with pytest.raises(Forbidden, match="update") as refused:
        access.require_scope(Scope.UPDATE)
    assert (refused.value.code, refused.value.status) == ("insufficient_scope", 403)
