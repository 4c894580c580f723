"""Building the shapes from the shapes graph, and finding what is malformed or unsupported in them."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable
from typing import NamedTuple, TypeVar

from pyoxigraph import Literal, NamedNode

from triplewire.broker.config import LimitsConfig, ValidationConfig
from triplewire.broker.errors import TermTooLong
from triplewire.broker.model import Term
from triplewire.broker.namespaces import OWL, RDFS, SHACL

from .components import (
    CONDITION_BUILDERS,
    PROPERTY_SHAPE_PARAMETERS,
    SECONDARY_PARAMETERS,
    SINGLE_PARAMETERS,
    Parameter,
)
from .omissions import Cause, Omissions
from .paths import PropertyPath, Step
from .recursion import MAX_SHAPE_DEPTH, find_negated_recursion, find_too_deep_references, mark_cycles
from .shapes import Constraint, Shape
from .shapes_graph import MalformedValue, ShapesGraph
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

_Value = TypeVar("_Value")


class LoadedShapes(NamedTuple):
    """All shapes, and a description of each part of the files that validation leaves out."""

    shapes: list[Shape]
    unsupported: list[str]


def load_shapes(config: ValidationConfig, limits: LimitsConfig) -> LoadedShapes:
    """Read the shapes files.

    Raises:
        InvalidSetting: A file cannot be read, or has malformed or unsupported parts that may not be skipped.
    """
    graph = ShapesGraph(config.shapes, limits.nesting)
    omissions = Omissions()
    shapes = _ShapeReader(graph, omissions).read()
    omissions.report(may_skip=config.skip_unsupported)
    for predicate in _IGNORED_PROPERTIES:
        if count := sum(len(graph.get_values(node, predicate)) for node in graph.subjects):
            log.info("validation ignores %s, which the shapes have %d times", graph.format_term(predicate), count)
    if not any(shape.has_targets for shape in shapes):
        log.warning("no shape in %s has a target, so nothing is validated", ", ".join(config.shapes))
    return LoadedShapes(shapes, omissions.list_descriptions())


class _ShapeReader:
    """The builder of the shapes of one graph. It reads a shape after those that refer to it, and so never recurses."""

    def __init__(self, graph: ShapesGraph, omissions: Omissions) -> None:
        self._graph = graph
        self._omissions = omissions
        self._shapes: dict[Term, Shape] = {}
        self._unread: list[Term] = []
        self._key_counts: Counter[str] = Counter()
        self._classes = graph.find_instances(NamedNode(f"{RDFS}Class"), NamedNode(f"{OWL}Class"))
        self._custom_parameters = [
            self._list_mandatory_parameters(component)
            for component in sorted(graph.find_instances(sh("ConstraintComponent")), key=str)
            if not (isinstance(component, NamedNode) and component.value.startswith(SHACL))
        ]

    def read(self) -> list[Shape]:
        graph, omissions = self._graph, self._omissions
        declared = graph.find_instances(sh("NodeShape"), sh("PropertyShape"))
        for node in graph.subjects:
            names = self._list_shacl_properties(node)
            has_target = any(name.startswith("target") for name in names)
            if node in declared or has_target or (node in self._classes and CONDITION_BUILDERS.keys() & names):
                self._get_shape(node)
            elif "entailment" in names:
                omissions.add(Cause.UNSUPPORTED, f"{graph.locate(node)}: sh:entailment", weakens=None)
        while self._unread:
            self._read_shape(self._unread.pop())
        shapes = list(self._shapes.values())
        omissions.remove_constraints(Cause.UNSUPPORTED, find_negated_recursion(shapes), "recursion through a negation")
        mark_cycles(shapes)
        omissions.remove_constraints(
            Cause.MALFORMED, find_too_deep_references(shapes), f"shapes are nested more than {MAX_SHAPE_DEPTH} deep"
        )
        omissions.remove_unsound_negations(shapes)
        return shapes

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

    def _read_values(
        self, node: Term, name: str, convert: Callable[[Parameter], _Value], *, is_single: bool = False
    ) -> tuple[list[_Value], bool]:
        """Convert the values of a shape's property, and record those that are malformed.

        Returns:
            The values that are well formed, and whether all are.
        """
        graph = self._graph
        values = graph.get_values(node, sh(name))
        converted: list[_Value] = []
        for value in values:
            try:
                if is_single:
                    graph.get_value(node, sh(name))  # raises if there are several
                converted.append(convert(Parameter(name, value, node, graph, self._get_shape)))
            except (MalformedValue, TermTooLong) as error:
                self._omissions.add(Cause.MALFORMED, f"{graph.locate(node)}, sh:{name}: {error}", weakens=None)
        return converted, len(converted) == len(values)

    def _read_shape(self, node: Term) -> None:
        graph, shape = self._graph, self._shapes[node]
        switches, is_switch_valid = self._read_values(node, "deactivated", Parameter.to_boolean, is_single=True)
        if any(switches):
            return
        paths, is_path_valid = self._read_values(node, "path", Parameter.to_path, is_single=True)
        severities, is_severity_valid = self._read_values(node, "severity", Parameter.to_iri, is_single=True)
        shape.path = paths[0] if paths else None
        shape.severity = severities[0] if severities else shape.severity
        shape.messages, _ = self._read_values(node, "message", Parameter.to_literal)
        self._read_targets(node, shape)
        for name in self._list_shacl_properties(node):
            if name in CONDITION_BUILDERS:
                self._read_constraints(node, shape, name)
            elif name not in _KNOWN_PROPERTIES:
                self._skip_property(node, shape, name)
        for parameters in self._custom_parameters:
            if parameters and all(parameter in graph.get_properties(node) for parameter in parameters):
                description = f"{shape.location}: the custom constraint {graph.format_term(parameters[0])}"
                self._omissions.add(Cause.UNSUPPORTED, description, weakens=shape)
        if not (is_switch_valid and is_path_valid and is_severity_valid):
            self._skip_shape(shape)

    def _skip_property(self, node: Term, shape: Shape, name: str) -> None:
        """Record each value of an unsupported property."""
        for value in self._graph.get_values(node, sh(name)):
            value_text = f" {self._graph.format_term(value)}" if isinstance(value, NamedNode) else ""
            self._omissions.add(
                Cause.UNSUPPORTED,
                f"{shape.location}: sh:{name}{value_text}",
                weakens=None if name.startswith("target") else shape,
            )

    def _skip_shape(self, shape: Shape) -> None:
        """Leave out a whole shape, because it is unknown what its constraints apply to or what their failure means."""
        self._omissions.remove_constraints(Cause.CONSEQUENCE, shape.constraints, "its shape is left out")
        shape.target_nodes, shape.target_lookups = frozenset(), ()

    def _read_targets(self, node: Term, shape: Shape) -> None:
        nodes, _ = self._read_values(node, "targetNode", lambda target: self._graph.to_stored_term(target.value))
        shape.target_nodes = frozenset(nodes)
        lookups: list[Step | NamedNode] = [node] if isinstance(node, NamedNode) and node in self._classes else []
        lookups += self._read_values(node, "targetClass", Parameter.to_iri)[0]
        for name in "targetSubjectsOf", "targetObjectsOf":
            predicates, _ = self._read_values(node, name, Parameter.to_iri)
            lookups += [Step(predicate, is_inverse=name == "targetObjectsOf") for predicate in predicates]
        shape.target_lookups = lookups

    def _read_constraints(self, node: Term, shape: Shape, name: str) -> None:
        def add_constraint(parameter: Parameter) -> None:
            if name in PROPERTY_SHAPE_PARAMETERS and not self._graph.get_values(node, sh("path")):
                raise MalformedValue("only a shape with sh:path can have this constraint")
            if (condition := CONDITION_BUILDERS[name](parameter)) is not None:
                # Blank nodes with the same content have the same label, so a number tells their constraints apart.
                key = f"{shape.name} {name} {self._graph.to_stored_term(parameter.value)}"
                self._key_counts[key] += 1
                shape.constraints.append(Constraint(shape, condition, f"{key} {self._key_counts[key]}"))

        _, are_valid = self._read_values(node, name, add_constraint, is_single=name in SINGLE_PARAMETERS)
        if not are_valid:
            self._omissions.mark_incomplete(shape)
        if name == "closed" and not self._has_valid_property_paths(node):
            closures = (constraint for constraint in shape.constraints if constraint.condition.component == "Closed")
            self._omissions.remove_constraints(Cause.CONSEQUENCE, closures, "the path of a property is unknown")

    def _has_valid_property_paths(self, node: Term) -> bool:
        """Return whether each `sh:property` of a shape has a path, so that it is known what `sh:closed` allows."""
        graph = self._graph
        for child in graph.get_values(node, sh("property")):
            try:
                if (path := graph.get_value(child, sh("path"))) is None:
                    return False
                PropertyPath(graph, path)
            except MalformedValue:
                return False
        return True
