"""Rights on graphs and streams, and the dataset that a client sees."""

from __future__ import annotations

import pytest
from pyoxigraph import BlankNode, DefaultGraph, NamedNode

from triplewire.broker.errors import Forbidden
from triplewire.broker.rights import ALL, DEFAULT, NONE, OPEN, Access, Rights, Scope, name_of, visible

G, H = "urn:g", "urn:h"


def test_write_right_implies_append_but_not_read():
    may = Rights(read=frozenset(), append=frozenset({G}), write=frozenset({H}))
    assert [may.may_append(name) for name in (G, H, DEFAULT)] == [True, True, False]
    assert [may.may_write(name) for name in (G, H)] == [False, True]
    assert not may.may_read(H)
    assert ALL.may_read(G) and ALL.may_append(G) and ALL.may_write(DEFAULT)
    assert not (NONE.may_read(G) or NONE.may_append(G) or NONE.may_write(G))


def test_union_of_rights_permits_what_either_permits():
    one = Rights(frozenset({G}), None, frozenset())
    other = Rights(frozenset({H}), frozenset(), frozenset({G}))
    assert one | other == Rights(frozenset({G, H}), None, frozenset({G}))
    assert one | ALL == ALL


def test_stream_rights_combine_and_do_not_affect_equality():
    one, other = Rights(publish=frozenset({"a"}), follow=frozenset()), Rights(publish=frozenset({"b"}))
    assert [(one | other).may_publish(name) for name in "abc"] == [True, True, False]
    assert (one.may_follow("a"), (one | other).may_follow("a")) == (False, True)
    assert ALL.may_publish("a") and ALL.may_follow("a")
    assert not (NONE.may_publish("a") or NONE.may_follow("a"))
    assert one == ALL, "of graphs they allow the same"


def test_graph_key_distinguishes_default_named_and_blank_graphs():
    assert name_of(DefaultGraph()) == DEFAULT
    assert name_of(NamedNode(G)) == G
    assert name_of(BlankNode("b")) == "_:b"


@pytest.mark.parametrize(
    ("given", "own", "union", "expected"),
    [
        ([(), ()], [(), ()], False, ((DEFAULT,), (G,))),
        ([(), ()], [(), ()], True, ((DEFAULT, G), (G,))),
        ([(), ()], [(G, H), ()], False, ((G,), ())),
        ([(), ()], [(), (G, H)], False, ((), (G,))),
        ([(), ()], [(H,), (H,)], True, ((DEFAULT, G), ())),
        ([(H, G), (H,)], [(G,), (G,)], False, ((G,), ())),
        ([(), (G,)], [(), ()], False, ((), (G,))),
        ([(H,), ()], [(), ()], True, ((), ())),
    ],
)
def test_visible_dataset_contains_only_readable_graphs(given, own, union, expected):
    assert visible(frozenset({DEFAULT, G}), given, own, union=union) == expected


def test_visible_dataset_is_empty_without_read_rights():
    assert visible(frozenset(), [(), ()], [(), ()], union=True) == ((), ())


def test_missing_scope_is_forbidden():
    OPEN.need(Scope.ADMIN)
    access = Access("lamp", frozenset({Scope.QUERY}))
    access.need(Scope.QUERY)
    with pytest.raises(Forbidden, match="update") as refused:
        access.need(Scope.UPDATE)
    assert (refused.value.code, refused.value.status) == ("insufficient_scope", 403)
