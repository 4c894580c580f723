"""Building the shapes from the shapes graph, and finding what is malformed or unsupported in them."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Iterable
from itertools import chain
from typing import NamedTuple, TypeVar

from pyoxigraph import Literal, NamedNode

from triplewire.broker.config import LimitsConfig, ValidationConfig
from triplewire.broker.errors import InvalidSetting, TermTooLong
from triplewire.broker.model import Term
from triplewire.broker.values.namespaces import OWL, RDFS, SHACL

from .components import (
    CONDITION_BUILDERS,
    PROPERTY_SHAPE_PARAMETERS,
    SECONDARY_PARAMETERS,
    SINGLE_PARAMETERS,
    Parameter,
)
from .extensions import (
    REVERSE_TARGETS,
    SHAPE_CLASSES,
    find_annotations,
    is_node_expression,
    is_undefined_dash_shape,
    list_dash_constraints,
    list_missing_imports,
)
from .omissions import Cause, Omissions
from .paths import Hop, PropertyPath
from .pattern_warning import warn_of_patterns_on_rewritten_literals
from .query_reader import QueryReader
from .recursion import MAX_SHAPE_DEPTH, find_negated_recursion, find_too_deep_references, mark_cycles
from .shape_queries import GeometrySearch, ShapeQuery
from .shapes import Constraint, Shape
from .shapes_graph import SHAPES_SETTING, MalformedValue, ShapesGraph
from .vocabulary import DESCRIPTIVE_PROPERTIES, sh

log = logging.getLogger("triplewire.broker.validation")

_TARGET_PROPERTIES = ("targetNode", "targetClass", "targetSubjectsOf", "targetObjectsOf")
_CONSTRAINT_PARAMETERS = frozenset(chain(CONDITION_BUILDERS, *SECONDARY_PARAMETERS.values()))
# Any other property in SHACL's namespace is unsupported, so that neither an extension nor a misspelling goes unnoticed.
_KNOWN_PROPERTIES = frozenset(
    {
        *_CONSTRAINT_PARAMETERS,
        *_TARGET_PROPERTIES,
        *("path", "severity", "message", "deactivated"),
        *DESCRIPTIVE_PROPERTIES,
        *("defaultValue", "optional", "declare", "prefixes", "rule"),
    }
)
# These change a shape's focus nodes or value nodes, so its constraints would find other results without them.
_NODE_SELECTING_PROPERTIES = frozenset({"condition", "filterShape", "values"})
_METACLASSES = (NamedNode(f"{RDFS}Class"), NamedNode(f"{OWL}Class"))
_SEVERITIES = (sh("Violation"), sh("Warning"), sh("Info"))

_Value = TypeVar("_Value")


class LoadedShapes(NamedTuple):
    """All shapes, a description of each part of the files that is left out, and the parts that need SPARQL.

    `digest` identifies the content of the files.
    """

    shapes: list[Shape]
    unsupported: list[str]
    queries: list[ShapeQuery]
    digest: str


def load_shapes(config: ValidationConfig, limits: LimitsConfig) -> LoadedShapes:
    """Read the shapes files.

    Raises:
        InvalidSetting: A file cannot be read, or has malformed or unsupported parts that may not be skipped. Or the
            files have no target.
    """
    graph = ShapesGraph(config.shapes, limits.nesting)
    reader = ShapeReader(graph, limits)
    shapes = reader.read(reader.list_roots())
    omissions = reader.omissions
    if not config.skip_unsupported:
        omissions.require_supported()
    omissions.warn()
    warn_of_patterns_on_rewritten_literals(graph, reader.list_nodes_with_constraints())
    if count := sum(len(graph.get_values(node, sh("rule"))) for node in graph.subjects):
        log.info("validation ignores sh:rule, which the shapes have %d times", count)
    skipped_parts = omissions.list_descriptions()
    if reader.queries and config.refuse:
        log.warning(
            "validation.refuse does not cover the SPARQL constraints and targets of the shapes (%d): "
            "their violations only enter the report",
            sum(not isinstance(query, GeometrySearch) for query in reader.queries),
        )
    if not (reader.queries or any(shape.has_targets for shape in shapes)):
        problem = f"no shape in {', '.join(config.shapes)} has a target, so nothing is validated"
        has_switch = any(graph.get_values(node, sh("deactivated")) for node in graph.subjects)
        if not (config.skip_unsupported or has_switch):
            raise InvalidSetting(SHAPES_SETTING, f"{problem}; add one such as sh:targetClass, with sh: as <{SHACL}>")
        log.warning("%s", problem)
    return LoadedShapes(shapes, skipped_parts, reader.queries, graph.documents_digest)


class ShapeReader:
    """The builder of the shapes of one graph. It reads a shape after those that refer to it, and so never recurses.

    Attributes:
        parameters: The parameter from which each constraint of SHACL Core was built.
    """

    def __init__(self, graph: ShapesGraph, limits: LimitsConfig) -> None:
        self.queries: list[ShapeQuery] = []  # set by `read`
        self.parameters: dict[Constraint, Parameter] = {}
        self._graph = graph
        self.omissions = Omissions()
        self._query_reader = QueryReader(graph, self.omissions, limits)
        self._shapes: dict[Term, Shape] = {}
        self._unread: list[Term] = []
        self._key_counts: Counter[str] = Counter()
        self._classes = graph.find_instances(*_METACLASSES, *SHAPE_CLASSES)
        self._custom_parameters = [
            self._list_mandatory_parameters(component)
            for component in sorted(graph.find_instances(sh("ConstraintComponent")), key=str)
            if not (isinstance(component, NamedNode) and component.value.startswith(SHACL))
        ]

    def list_roots(self) -> list[Term]:
        """Return the nodes that are shapes even if no other shape refers to them."""
        graph = self._graph
        declared = graph.find_instances(sh("NodeShape"), sh("PropertyShape"))

        def is_root(node: Term) -> bool:
            names = self._list_shacl_properties(node)
            if node in declared or any(name.startswith("target") for name in names):
                return True
            if node not in self._classes:
                return False
            has_constraint = any(name in CONDITION_BUILDERS or name not in _KNOWN_PROPERTIES for name in names)
            return has_constraint or any(list_dash_constraints(graph, node))

        return list(filter(is_root, graph.subjects))

    def list_nodes_with_constraints(self) -> list[Term]:
        """Return the nodes of the shapes in which `read` has found something to check."""
        return [node for node, shape in self._shapes.items() if shape.constraints]

    def read(self, roots: Iterable[Term]) -> list[Shape]:
        """Build some shapes, and all to which they refer."""
        omissions = self.omissions
        self.read_with_references(roots)
        self._skip_properties_outside_shapes()
        for node, ontology in list_missing_imports(self._graph):
            feature = f"owl:imports {self._graph.format_term(ontology)}, unless its file is among the shapes"
            self._record_unsupported(node, feature, weakens=None)
        shapes = list(self._shapes.values())
        omissions.remove_constraints(Cause.UNSUPPORTED, find_negated_recursion(shapes), "recursion through a negation")
        mark_cycles(shapes)
        omissions.remove_constraints(
            Cause.MALFORMED, find_too_deep_references(shapes), f"shapes are nested more than {MAX_SHAPE_DEPTH} deep"
        )
        self._query_reader.record_nested_uses(shapes)
        omissions.remove_unsound_negations(shapes)
        self.queries = self._query_reader.build(shapes)
        return shapes

    def read_with_references(self, roots: Iterable[Term]) -> list[Shape]:
        """Return some shapes. Unlike `read`, this checks neither their recursion nor the rest of the graph."""
        shapes = list(map(self._get_shape, roots))
        while self._unread:
            self._read_shape(self._unread.pop())
        return shapes

    def read_targets(self, node: Term) -> tuple[Shape, list[str]]:
        """Return a shape with nothing but its targets of SHACL Core, and the pattern of each of its SPARQL targets."""
        shape = Shape(node, self._graph.locate(node), sh("Violation"))
        self._read_targets(node, shape)
        self._read_queries(node, shape, "target")
        for name in self._list_shacl_properties(node):
            if name.startswith("target") and name not in (*_TARGET_PROPERTIES, "target"):
                self._skip_property(node, shape, name)
        return shape, self._query_reader.list_target_patterns(shape)

    def _skip_properties_outside_shapes(self) -> None:
        graph = self._graph
        for node in graph.subjects:
            if node in self._shapes:
                continue  # there, these properties are unknown ones
            properties = graph.get_properties(node)
            if sh("entailment") in properties:
                self.omissions.add(Cause.UNSUPPORTED, f"{graph.locate(node)}: sh:entailment", weakens=None)
            for predicate in properties.keys() & REVERSE_TARGETS:
                self._record_unsupported(node, f"the target {graph.format_term(predicate)}", weakens=None)

    def _record_unsupported(self, node: Term, feature: str, *, weakens: Shape | None) -> None:
        self.omissions.add(Cause.UNSUPPORTED, f"{self._graph.locate(node)}: {feature}", weakens=weakens)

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
                self.omissions.add(Cause.MALFORMED, f"{graph.locate(node)}, sh:{name}: {error}", weakens=None)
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
        if shape.severity.value.startswith(SHACL) and shape.severity not in _SEVERITIES:
            feature = f"the meaning of sh:severity {graph.format_term(shape.severity)}"
            self._record_unsupported(node, f"{feature}, which is not sh:Violation, sh:Warning or sh:Info", weakens=None)
        self._read_targets(node, shape)
        names = self._list_shacl_properties(node)
        for name in names:
            if name in CONDITION_BUILDERS:
                self._read_constraints(node, shape, name)
            elif name in ("sparql", "target"):
                self._read_queries(node, shape, name)
            elif name == "select" and any(graph.find_subjects(sh(link), node) for link in ("sparql", "target")):
                continue  # the node is both a shape and a constraint or target
            elif name not in _KNOWN_PROPERTIES:
                self._skip_property(node, shape, name)
            elif name not in _CONSTRAINT_PARAMETERS:
                self._skip_annotations(node, name)
        self._skip_foreign_constraints(node, shape)
        has_computed_default = self._skip_expressions(node, "defaultValue")
        has_known_nodes = is_path_valid and not has_computed_default and _NODE_SELECTING_PROPERTIES.isdisjoint(names)
        if not (is_switch_valid and is_severity_valid and has_known_nodes):
            self._skip_shape(shape)

    def _read_queries(self, node: Term, shape: Shape, name: str) -> None:
        read = self._query_reader.read_constraint if name == "sparql" else self._query_reader.read_target
        for value in self._graph.get_values(node, sh(name)):
            parameter = Parameter(name, value, node, self._graph, self._get_shape)
            if self._read_annotations(shape, parameter):
                read(shape, parameter)

    def _skip_foreign_constraints(self, node: Term, shape: Shape) -> None:
        """Record the constraints of a shape whose components are defined in the files, or by DASH."""
        graph = self._graph
        custom_parameters: set[Term] = set()
        for parameters in self._custom_parameters:
            if parameters and all(parameter in graph.get_properties(node) for parameter in parameters):
                custom_parameters.update(parameters)
                description = f"{shape.location}: the custom constraint {graph.format_term(parameters[0])}"
                self.omissions.add(Cause.UNSUPPORTED, description, weakens=shape)
        for parameter in list_dash_constraints(graph, node):
            if parameter not in custom_parameters:
                self._record_unsupported(node, graph.format_term(parameter), weakens=shape)
        if is_undefined_dash_shape(graph, node):
            self._record_unsupported(node, "a shape of DASH that the files do not define", weakens=shape)

    def _skip_expressions(self, node: Term, name: str) -> list[Term]:
        """Record the values of a property that are node expressions, and return them."""
        expressions = [
            value for value in self._graph.get_values(node, sh(name)) if is_node_expression(self._graph, value)
        ]
        for _ in expressions:
            self._record_unsupported(node, f"a node expression in sh:{name}", weakens=None)
        return expressions

    def _skip_annotations(self, node: Term, name: str) -> None:
        """Record the annotations of a property that is no constraint of SHACL Core."""
        graph = self._graph
        for value in graph.get_values(node, sh(name)):
            for predicate, _ in find_annotations(graph, node, name, value):
                self._record_unsupported(
                    node, f"the annotation {graph.format_term(predicate)} on sh:{name}", weakens=None
                )

    def _read_annotations(self, shape: Shape, parameter: Parameter) -> bool:
        """Return whether to check a constraint, given the `{| … |}` on its parameters. Record unsupported ones."""
        graph, node = self._graph, parameter.shape_node
        annotations = find_annotations(graph, node, parameter.name, parameter.value)
        for name in SECONDARY_PARAMETERS.get(parameter.name, ()):
            for value in graph.get_values(node, sh(name)):
                annotations += find_annotations(graph, node, name, value)
        if (sh("deactivated"), Literal(True)) in annotations:
            return False
        redundant = {(sh("deactivated"), Literal(False)), (sh("severity"), shape.severity)}
        predicates = {predicate for predicate, value in annotations if (predicate, value) not in redundant}
        if predicates == {sh("message")}:
            self._record_unsupported(node, f"the annotation sh:message on sh:{parameter.name}", weakens=None)
        elif predicates:
            names = ", ".join(sorted(map(graph.format_term, predicates)))
            self._record_unsupported(node, f"sh:{parameter.name} with the annotation {names}", weakens=shape)
            return False
        return True

    def _skip_property(self, node: Term, shape: Shape, name: str) -> None:
        """Record each value of an unsupported property."""
        for value in self._graph.get_values(node, sh(name)):
            value_text = f" {self._graph.format_term(value)}" if isinstance(value, NamedNode) else ""
            self.omissions.add(
                Cause.UNSUPPORTED,
                f"{shape.location}: sh:{name}{value_text}",
                weakens=None if name.startswith("target") else shape,
            )

    def _skip_shape(self, shape: Shape) -> None:
        """Leave out a whole shape, because it is unknown what its constraints apply to or what their failure means."""
        self.omissions.remove_constraints(Cause.CONSEQUENCE, shape.constraints, "its shape is left out")
        shape.target_nodes, shape.target_lookups = frozenset(), ()
        self._query_reader.discard(shape)

    def _read_targets(self, node: Term, shape: Shape) -> None:
        nodes, _ = self._read_values(node, "targetNode", lambda target: self._graph.to_stored_term(target.value))
        shape.target_nodes = frozenset(nodes).difference(
            map(self._graph.to_stored_term, self._skip_expressions(node, "targetNode"))
        )
        lookups: list[Hop | NamedNode] = [node] if isinstance(node, NamedNode) and node in self._classes else []
        lookups += self._read_values(node, "targetClass", Parameter.to_iri)[0]
        for name in "targetSubjectsOf", "targetObjectsOf":
            predicates, _ = self._read_values(node, name, Parameter.to_iri)
            lookups += [Hop(predicate, is_inverse=name == "targetObjectsOf") for predicate in predicates]
        shape.target_lookups = lookups

    def _read_constraints(self, node: Term, shape: Shape, name: str) -> None:
        def add_constraint(parameter: Parameter) -> None:
            if not self._read_annotations(shape, parameter):
                return
            if name == "hasValue" and is_node_expression(self._graph, parameter.value):
                self._record_unsupported(node, "a node expression in sh:hasValue", weakens=shape)
                return
            if name in PROPERTY_SHAPE_PARAMETERS and not self._graph.get_values(node, sh("path")):
                raise MalformedValue("only a shape with sh:path can have this constraint")
            if (condition := CONDITION_BUILDERS[name](parameter)) is not None:
                # Blank nodes with the same content have the same label, so a number tells their constraints apart.
                key = f"{shape.name} {name} {self._graph.to_stored_term(parameter.value)}"
                self._key_counts[key] += 1
                constraint = Constraint(shape, condition, f"{key} {self._key_counts[key]}")
                shape.constraints.append(constraint)
                self.parameters[constraint] = parameter

        _, are_valid = self._read_values(node, name, add_constraint, is_single=name in SINGLE_PARAMETERS)
        if not are_valid:
            self.omissions.mark_incomplete(shape)
        if name == "closed" and not self._has_valid_property_paths(node):
            closures = (constraint for constraint in shape.constraints if constraint.condition.component == "Closed")
            self.omissions.remove_constraints(Cause.CONSEQUENCE, closures, "the path of a property is unknown")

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
