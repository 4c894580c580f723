"""Building the shapes from the shapes graph, and finding what is malformed or unsupported in them."""

from __future__ import annotations

import contextlib
import logging
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from pyoxigraph import Literal, NamedNode

from triplewire.broker.config import LimitsConfig, ValidationConfig
from triplewire.broker.errors import InvalidSetting, TermTooLong
from triplewire.broker.model import Term
from triplewire.broker.namespaces import OWL, RDFS, SHACL

from .components import (
    CONDITION_BUILDERS,
    PROPERTY_SHAPE_PARAMETERS,
    SECONDARY_PARAMETERS,
    SINGLE_PARAMETERS,
    Parameter,
)
from .paths import PropertyPath, Step
from .recursion import MAX_SHAPE_DEPTH, find_too_deep_shape, mark_cycles, remove_negated_recursion
from .shapes import Constraint, Shape
from .shapes_graph import SHAPES_SETTING, MalformedValue, ShapesGraph
from .vocabulary import sh

log = logging.getLogger("triplewire.broker.validation")

_TARGET_PROPERTIES = ("targetNode", "targetClass", "targetSubjectsOf", "targetObjectsOf")
# Any other property in SHACL's namespace is unsupported, so that neither an extension nor a misspelling goes unnoticed.
_KNOWN_PROPERTIES = frozenset(
    {
        *CONDITION_BUILDERS,
        *SECONDARY_PARAMETERS,
        *_TARGET_PROPERTIES,
        *("path", "severity", "message", "deactivated"),
        *("name", "description", "order", "group", "defaultValue", "optional", "declare", "prefixes", "rule"),
    }
)
_IGNORED_PROPERTIES = (sh("rule"), NamedNode(f"{OWL}imports"))
_MAX_LISTED_UNSUPPORTED = 20


class LoadedShapes(NamedTuple):
    """All shapes, and a description of each part of the files that validation leaves out."""

    shapes: list[Shape]
    unsupported: list[str]


def load_shapes(config: ValidationConfig, limits: LimitsConfig) -> LoadedShapes:
    """Read the shapes files.

    Raises:
        InvalidSetting: A file cannot be read, or has a malformed shape, or an unsupported one that may not be skipped.
    """
    graph = ShapesGraph(config.shapes, limits.nesting)
    shapes, unsupported = _ShapeReader(graph).read()
    listing = "; ".join(unsupported[:_MAX_LISTED_UNSUPPORTED])
    if len(unsupported) > _MAX_LISTED_UNSUPPORTED:
        listing += f"; and {len(unsupported) - _MAX_LISTED_UNSUPPORTED} more"
    if unsupported and not config.skip_unsupported:
        advice = "correct them, or set validation.skip_unsupported to validate without them"
        raise InvalidSetting(SHAPES_SETTING, f"these parts of the shapes are not supported; {advice}: {listing}")
    if unsupported:
        log.warning("validation skips these parts of the shapes: %s", listing)
    for predicate in _IGNORED_PROPERTIES:
        if count := sum(len(graph.get_values(node, predicate)) for node in graph.subjects):
            log.info("validation ignores %s, which the shapes have %d times", graph.format_term(predicate), count)
    if not any(shape.has_targets for shape in shapes):
        log.warning("no shape in %s has a target, so nothing is validated", ", ".join(config.shapes))
    return LoadedShapes(shapes, unsupported)


class _ShapeReader:
    """The builder of the shapes of one graph. It reads a shape after those that refer to it, and so never recurses."""

    def __init__(self, graph: ShapesGraph) -> None:
        self._graph = graph
        self._shapes: dict[Term, Shape] = {}
        self._unread: list[Term] = []
        self._unsupported: list[str] = []
        self._key_counts: Counter[str] = Counter()
        self._classes = graph.find_instances(NamedNode(f"{RDFS}Class"), NamedNode(f"{OWL}Class"))
        self._custom_parameters = [
            self._list_mandatory_parameters(component)
            for component in sorted(graph.find_instances(sh("ConstraintComponent")), key=str)
            if not (isinstance(component, NamedNode) and component.value.startswith(SHACL))
        ]

    def read(self) -> LoadedShapes:
        graph = self._graph
        declared = graph.find_instances(sh("NodeShape"), sh("PropertyShape"))
        for node in graph.subjects:
            names = self._list_shacl_properties(node)
            has_target = any(name.startswith("target") for name in names)
            if node in declared or has_target or (node in self._classes and CONDITION_BUILDERS.keys() & names):
                self._get_shape(node)
            elif "entailment" in names:
                self._record_unsupported(node, "sh:entailment")
        while self._unread:
            self._read_shape(self._unread.pop())
        shapes = list(self._shapes.values())
        for constraint in remove_negated_recursion(shapes):
            name = constraint.condition.component
            self._unsupported.append(f"{constraint.shape.location}: recursion through sh:{name[0].lower()}{name[1:]}")
        mark_cycles(shapes)
        if (shape := find_too_deep_shape(shapes)) is not None:
            raise InvalidSetting(
                SHAPES_SETTING, f"{shape.location}: shapes are nested more than {MAX_SHAPE_DEPTH} deep"
            )
        return LoadedShapes(shapes, sorted(self._unsupported))

    def _list_shacl_properties(self, node: Term) -> list[str]:
        iris = (predicate.value for predicate in self._graph.get_properties(node))
        return [iri.removeprefix(SHACL) for iri in iris if iri.startswith(SHACL)]

    def _list_mandatory_parameters(self, component: Term) -> list[Term]:
        graph = self._graph
        return [
            path
            for parameter in graph.get_values(component, sh("parameter"))
            if Literal(True) not in graph.get_values(parameter, sh("optional"))
            for path in graph.get_values(parameter, sh("path"))
        ]

    def _get_shape(self, node: Term) -> Shape:
        shape = self._shapes.get(node)
        if shape is None:
            shape = self._shapes[node] = Shape(
                self._graph.to_stored_term(node), self._graph.locate(node), sh("Violation")
            )
            self._unread.append(node)
        return shape

    def _record_unsupported(self, node: Term, feature: str) -> None:
        self._unsupported.append(f"{self._graph.locate(node)}: {feature}")

    @contextlib.contextmanager
    def _read_property(self, node: Term, name: str, *, is_single: bool = False) -> Iterator[list[Parameter]]:
        """Provide the values of a shape's property, and add the location to an error in the block."""
        graph = self._graph
        try:
            if is_single:
                graph.get_value(node, sh(name))
            yield [Parameter(name, value, node, graph, self._get_shape) for value in graph.get_values(node, sh(name))]
        except (MalformedValue, TermTooLong) as error:
            raise InvalidSetting(SHAPES_SETTING, f"{graph.locate(node)}, sh:{name}: {error}") from error

    def _read_shape(self, node: Term) -> None:
        shape = self._shapes[node]
        with self._read_property(node, "deactivated", is_single=True) as values:
            if any(value.to_boolean() for value in values):
                return
        with self._read_property(node, "path", is_single=True) as values:
            shape.path = PropertyPath(self._graph, values[0].value) if values else None
        with self._read_property(node, "severity", is_single=True) as values:
            shape.severity = values[0].to_iri() if values else shape.severity
        with self._read_property(node, "message") as values:
            shape.messages = [value.to_literal() for value in values]
        self._read_targets(node, shape)
        for name in self._list_shacl_properties(node):
            if name in CONDITION_BUILDERS:
                self._read_constraints(node, shape, name)
            elif name not in _KNOWN_PROPERTIES:
                self._record_unsupported(node, f"sh:{name}")
        for parameters in self._custom_parameters:
            if parameters and all(parameter in self._graph.get_properties(node) for parameter in parameters):
                self._record_unsupported(node, f"the custom constraint {self._graph.format_term(parameters[0])}")

    def _read_targets(self, node: Term, shape: Shape) -> None:
        lookups: list[Step | NamedNode] = [node] if isinstance(node, NamedNode) and node in self._classes else []
        with self._read_property(node, "targetNode") as values:
            shape.target_nodes = frozenset(self._graph.to_stored_term(value.value) for value in values)
        with self._read_property(node, "targetClass") as values:
            lookups += [value.to_iri() for value in values]
        for name in "targetSubjectsOf", "targetObjectsOf":
            with self._read_property(node, name) as values:
                lookups += [Step(value.to_iri(), is_inverse=name == "targetObjectsOf") for value in values]
        shape.target_lookups = lookups

    def _read_constraints(self, node: Term, shape: Shape, name: str) -> None:
        with self._read_property(node, name, is_single=name in SINGLE_PARAMETERS) as parameters:
            if shape.path is None and name in PROPERTY_SHAPE_PARAMETERS:
                raise MalformedValue("only a shape with sh:path can have this constraint")
            for parameter in parameters:
                if (condition := CONDITION_BUILDERS[name](parameter)) is not None:
                    # Blank nodes with the same content have the same label, so a number tells their constraints apart.
                    key = f"{shape.name} {name} {self._graph.to_stored_term(parameter.value)}"
                    self._key_counts[key] += 1
                    shape.constraints.append(Constraint(shape, condition, f"{key} {self._key_counts[key]}"))
