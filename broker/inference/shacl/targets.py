"""The focus nodes of shapes, as auxiliary facts.

Theory of operation. The fact `node FOCUS key` says that a node is a target of the shapes with that key. An ontology has
thousands of classes with rules, so targets are the cells of a table, and a few clauses serve all of them. One follows
`rdfs:subClassOf` down from each target class. A new instance then finds all its keys with one lookup.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pyoxigraph import BlankNode, NamedNode

from triplewire.broker.inference.clauses import Atom, Clause, Rule
from triplewire.broker.inference.facts import AUXILIARY_PREFIX, Fact, format_term
from triplewire.broker.inference.steps import STEP_PREFIX
from triplewire.broker.model import Term
from triplewire.broker.validation.paths import Hop
from triplewire.broker.validation.query_reader import format_hop_target, list_core_target_patterns, unite_patterns
from triplewire.broker.validation.reachability import find_reachable
from triplewire.broker.validation.shapes import Shape
from triplewire.broker.validation.shapes_graph import ShapesGraph
from triplewire.broker.validation.vocabulary import SUBCLASS_OF, TYPE

from .queries import name_step, translate_query

_FOCUS_STEP = f"{STEP_PREFIX}focus>"
_FOCUS = AUXILIARY_PREFIX + _FOCUS_STEP
_TARGET_NODE = f"{AUXILIARY_PREFIX}target-node"
_TARGET_CLASS = f"{AUXILIARY_PREFIX}target-class"
_TARGET_SUBCLASS = f"{AUXILIARY_PREFIX}target-subclass"
_LOCATION = "the targets of the SHACL rules"


class Focus(NamedTuple):
    """The focus nodes of a rule, which are the subjects of the facts with the predicate `step` and the object `key`.

    Attributes:
        targets: A pattern without steps that binds `?this` once to each of those nodes, and perhaps to others.
    """

    step: str
    key: str
    targets: str

    @property
    def pattern(self) -> str:
        """The pattern that binds `?this` to the focus nodes."""
        return f"?this {self.step} {self.key} ."


class TargetTable:
    """The targets of all shapes that have rules."""

    def __init__(self, graph: ShapesGraph) -> None:
        self._graph = graph
        self._keys: set[str] = set()
        self._classes: list[tuple[NamedNode, str]] = []
        self._node_cells: list[Fact] = []
        self._rules: list[Rule] = []

    def add(self, shape: Shape, sparql_patterns: Sequence[str]) -> Focus | None:
        """Add the targets of a shape, and return their focus, or None if there are none. Raise as `translate_query`."""
        patterns = sorted([*list_core_target_patterns(shape), *sparql_patterns])
        if not patterns:
            return None
        targets = unite_patterns(patterns)
        focus = Focus(_FOCUS_STEP, name_step("targets", targets), targets)
        if focus.key in self._keys:
            return focus
        self._keys.add(focus.key)
        nodes = sorted(format_term(node) for node in shape.target_nodes if not isinstance(node, BlankNode))
        self._node_cells += [(node, _TARGET_NODE, focus.key) for node in nodes]
        self._classes += [(lookup, focus.key) for lookup in shape.target_lookups if not isinstance(lookup, Hop)]
        hops = [lookup for lookup in shape.target_lookups if isinstance(lookup, Hop)]
        for pattern in [*map(format_hop_target, hops), *sparql_patterns]:
            self._rules.append(translate_query(shape.location, f"CONSTRUCT {{ {focus.pattern} }} {{ {pattern} }}"))
        return focus

    def list_rules(self) -> list[Rule]:
        """Return the rules that infer the focus nodes."""
        focus = Atom("?this", _FOCUS, "?key")
        subclass = Atom("?class", _TARGET_SUBCLASS, "?key")
        bodies = [
            (focus, [Atom("?this", _TARGET_NODE, "?key")]),
            (focus, [Atom("?this", str(TYPE), "?class"), subclass]),
            (subclass, [Atom("?class", _TARGET_CLASS, "?key")]),
            (subclass, [Atom("?class", str(SUBCLASS_OF), "?parent"), Atom("?parent", _TARGET_SUBCLASS, "?key")]),
        ]
        cells = self._node_cells + [(str(class_), _TARGET_CLASS, key) for class_, key in self._classes]
        if not self._node_cells:
            del bodies[0]
        clauses = [Clause(_LOCATION, (head,), tuple(items), breaks_cycles=True) for head, items in bodies]
        return [Rule(clauses, cells, [sorted(map(list, cells))]), *self._rules]

    def iter_expected_facts(self) -> Iterator[Fact]:
        """Yield the auxiliary facts about classes that follow if the data has the class hierarchy of the files."""
        for class_, key in self._classes:
            roots: list[Term] = [class_]
            for subclass in find_reachable(roots, lambda node: self._graph.find_subjects(SUBCLASS_OF, node)):
                yield str(subclass), _TARGET_SUBCLASS, key
