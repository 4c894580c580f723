"""The conditions under which a path of length zero matches.

A lookup of a path such as `:p*` links any term with itself. SPARQL does so only for the *nodes* of the graph, which are
its subjects and objects, and for a constant at the end of a whole path. Usually another pattern of the group makes sure
that one end of the path is a node. Otherwise the path is *loose*, and the plan needs an end whose value it knows and
can test: a constant, or an *anchor*, which is a variable that an earlier or enclosing part of the query always binds.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.workarounds.paths import may_match_absent_constant
from triplewire.spu.analysis.occurrence import UnsupportedQuery


class GraphNodes:
    """The ends of a group's triple patterns that are nodes of the graph in every solution.

    Attributes:
        required_constants: The constants for which the plan must test that they are nodes.
    """

    def __init__(self, triples: Sequence[tree.Triple]) -> None:
        self.required_constants: set[tree.Constant] = set()
        self._nodes: set[tree.SubjectOrObject] = set()
        self._loose = [triple for triple in triples if not tree.path_always_matches_quad(triple[1])]
        self._add(end for triple in triples if tree.path_always_matches_quad(triple[1]) for end in triple[::2])
        self._loose = [triple for triple in self._loose if not may_match_absent_constant(triple, ())]
        for end in _list_ends(self._loose):
            if isinstance(end, tree.Constant) and end not in self._nodes:
                self.required_constants.add(end)
                self._add([end])

    def __contains__(self, end: tree.SubjectOrObject) -> bool:
        return end in self._nodes

    def choose_anchors(self, block: Sequence[tree.Triple], bound_names: Iterable[str]) -> list[str]:
        """Return the first of `bound_names` that suffice for the loose paths of a block. They must be nodes.

        Raises:
            UnsupportedQuery: A path of the block remains loose.
        """
        anchors = []
        for name in bound_names if self._loose else ():
            if name in _list_ends(triple for triple in block if triple in self._loose):
                anchors.append(name)
                self._add([name])
        if any(triple in self._loose for triple in block):
            raise UnsupportedQuery("a path of length zero between variables, which matches every node of the graph")
        return anchors

    def _add(self, nodes: Iterable[tree.SubjectOrObject]) -> None:
        """Add nodes, and the ends of the loose paths that lead to them."""
        self._nodes.update(nodes)
        while tied := [triple for triple in self._loose if not self._nodes.isdisjoint(triple[::2])]:
            self._nodes.update(_list_ends(tied))
            self._loose = [triple for triple in self._loose if triple not in tied]


def _list_ends(triples: Iterable[tree.Triple]) -> list[tree.SubjectOrObject]:
    return [end for triple in triples for end in triple[::2]]
