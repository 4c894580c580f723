"""Reading the values of `sh:rule`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import count

from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import ConfigError, RequestError
from triplewire.broker.inference.branches import InvalidRuleError, is_blank_node
from triplewire.broker.inference.clauses import Rule
from triplewire.broker.inference.expressions import Function
from triplewire.broker.inference.facts import Fact, format_term
from triplewire.broker.inference.new_nodes import NEW_TERM_FUNCTIONS
from triplewire.broker.inference.paths import TooManyBranchesError
from triplewire.broker.inference.rule_checks import check_keywords
from triplewire.broker.inference.steps import STEP_PREFIX
from triplewire.broker.model import Term
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.guard import check_query_limits, reject_jena_extensions
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.sparql.parser import ParsedSparql, parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.validation import check_syntax
from triplewire.broker.validation.paths import PropertyPath
from triplewire.broker.validation.prebinding import (
    THIS,
    UnsupportedFeature,
    bind_focus_nodes,
    check_scope_of_this,
    reject_shape_variables,
)
from triplewire.broker.validation.query_reader import read_prefixes
from triplewire.broker.validation.reader import ShapeReader
from triplewire.broker.validation.shapes_graph import MalformedValue, ShapesGraph
from triplewire.broker.validation.vocabulary import DESCRIPTIVE_PROPERTIES, sh
from triplewire.broker.values.namespaces import SHACL

from .conditions import ConditionWriter
from .constants import ConstantTable
from .queries import name_step, translate_query
from .targets import Focus, TargetTable

_CONFORMS_STEP = f"{STEP_PREFIX}conforms>"
_APPLIES_STEP = f"{STEP_PREFIX}applies>"
_RULE, _CONDITION, _CONSTRUCT, _DEACTIVATED = map(sh, ("rule", "condition", "construct", "deactivated"))
_TRIPLE_PARTS = (sh("subject"), sh("predicate"), sh("object"))
_RULE_PROPERTIES = frozenset(
    {_CONDITION, _CONSTRUCT, _DEACTIVATED, *_TRIPLE_PARTS, *map(sh, ("prefixes", "message", *DESCRIPTIVE_PROPERTIES))}
)
_MAX_EXPRESSION_DEPTH = 20


def load_shacl_rules(files: Sequence[str], limits: LimitsConfig) -> tuple[list[Rule], list[Fact]]:
    """Return the rules of some RDF files, and the facts that follow from their schema once that is in the data.

    Raises:
        ConfigError: A file cannot be read, a rule cannot be run, or the files have no rule.
    """
    graph = ShapesGraph(files, limits.nesting, "inference.rules")
    shape_nodes = [node for node in graph.subjects if graph.get_values(node, _RULE)]
    if not shape_nodes:
        raise ConfigError(f"no sh:rule is in {', '.join(files)}; load a schema as data, and list only files with rules")
    reader = _RuleReader(graph, limits)
    for node in shape_nodes:
        reader.read_shape(node)
    return reader.list_rules(), list(reader.targets.iter_expected_facts())


class _RuleReader:
    """The builder of the rules of one shapes graph."""

    def __init__(self, graph: ShapesGraph, limits: LimitsConfig) -> None:
        self.targets = TargetTable(graph)
        self._constants = ConstantTable()
        self._graph = graph
        self._limits = limits
        self._shapes = ShapeReader(graph, limits)
        self._rules: dict[str, Rule] = {}  # by their query

    def list_rules(self) -> list[Rule]:
        """Return the rules of all shapes that have been read."""
        return [*self.targets.list_rules(), *self._constants.iter_rules(), *self._rules.values()]

    def read_shape(self, node: Term) -> None:
        """Add the rules of a shape. Raise `ConfigError` if one cannot be run."""
        with self._explain_failure(node, node):
            if self._is_deactivated(node):
                return
            rule_nodes = [rule for rule in self._graph.get_values(node, _RULE) if not self._is_deactivated(rule)]
            if not rule_nodes:
                return
            shape, sparql_patterns = self._shapes.read_targets(node)
            self._require_no_omissions()
            for pattern in sparql_patterns:
                check_keywords(pattern)
            focus = self.targets.add(shape, sparql_patterns)
            if focus is not None:
                for rule in rule_nodes:
                    self._read_rule(node, rule, shape.location, focus)

    def _read_rule(self, shape_node: Term, rule: Term, location: str, focus: Focus) -> None:
        with self._explain_failure(shape_node, rule):
            properties = self._graph.get_properties(rule)
            for predicate in properties.keys() - _RULE_PROPERTIES:
                if predicate.value.startswith(SHACL):
                    raise UnsupportedFeature(f"{self._graph.format_term(predicate)} in a rule")
            if _CONDITION in properties:
                focus = self._apply_conditions(properties[_CONDITION], location, focus)
            if _CONSTRUCT in properties:
                self._read_sparql_rule(rule, location, focus)
            else:
                self._read_triple_rule(rule, location, focus)

    @contextmanager
    def _explain_failure(self, shape_node: Term, node: Term) -> Iterator[None]:
        """Translate the errors of a shape or one of its rules, which is `node`."""
        try:
            yield
        except (MalformedValue, UnsupportedFeature, InvalidRuleError, TooManyBranchesError, RequestError) as error:
            reason = error.args[1] if isinstance(error, InvalidRuleError) else str(error)
            if isinstance(error, UnsupportedFeature):
                reason += " is not supported"
            name = f" {self._graph.format_term(node)}" if node != shape_node and isinstance(node, NamedNode) else ""
            remedy = "give it sh:deactivated true"
            if named := [each for each in (node, shape_node) if isinstance(each, NamedNode)]:
                remedy = f"list another file in inference.rules that says {named[0]} {_DEACTIVATED} true"
            left_out = "the shape's rules" if named[:1] == [shape_node] else "it"
            location = self._graph.locate(shape_node)
            raise ConfigError(f"{location}, sh:rule{name}: {reason}. To leave {left_out} out, {remedy}") from error

    def _is_deactivated(self, node: Term) -> bool:
        switches = self._graph.get_values(node, _DEACTIVATED)
        for switch in switches:
            if switch not in (Literal(True), Literal(False)):
                raise MalformedValue("expected true or false for sh:deactivated")
        return Literal(True) in switches

    def _require_no_omissions(self) -> None:
        if descriptions := self._shapes.omissions.list_descriptions():
            raise MalformedValue(f"this part is malformed or not supported: {descriptions[0]}")

    def _add_query(self, location: str, text: str, tests: Mapping[str, Function] | None = None) -> None:
        if text not in self._rules:
            self._rules[text] = translate_query(location, text, tests)

    def _apply_conditions(self, conditions: Sequence[Term], location: str, focus: Focus) -> Focus:
        """Return the focus of those nodes that conform to some shapes."""
        for condition in conditions:
            if not (isinstance(condition, BlankNode) or self._graph.get_properties(condition)):
                raise MalformedValue(f"the files do not define the condition {self._graph.format_term(condition)}")
        shapes = self._shapes.read_with_references(conditions)
        self._require_no_omissions()
        writer = ConditionWriter(self._shapes)
        # Each constraint is a step of its own, so that their alternatives add up instead of multiplying.
        for filters in [each for shape in shapes for each in writer.list_filters(shape, f"?{THIS}")]:
            where = f"{focus.pattern} {filters}"
            focus = focus._replace(step=_CONFORMS_STEP, key=name_step("condition", where))
            self._add_query(location, f"CONSTRUCT {{ {focus.pattern} }} {{ {where} }}", writer.tests)
        return focus

    def _read_sparql_rule(self, rule: Term, location: str, focus: Focus) -> None:
        text = self._graph.get_value(rule, _CONSTRUCT)
        if not isinstance(text, Literal):
            raise MalformedValue("expected a string for sh:construct")
        prologue = Prologue.get_cached(None, read_prefixes(self._graph, rule))
        check_query_limits(text.value, self._limits)
        reject_jena_extensions(text.value)
        parsed = parse_query(text.value, prologue)
        if parsed.syntax_tree.form != "CONSTRUCT":
            raise MalformedValue("expected a CONSTRUCT query for sh:construct")
        check_keywords(text.value, NEW_TERM_FUNCTIONS)
        check_syntax(text.value, prologue, update=False)
        reject_shape_variables(parsed)
        for node in tree.walk(parsed.syntax_tree.where):
            check_scope_of_this(node)
        pattern = focus.pattern
        if THIS not in parsed.variable_names() and not _makes_new_terms(parsed):
            # Each focus node would give the same triples, so it only matters whether there is one.
            pattern = f"{focus.key} {_APPLIES_STEP} {focus.key} ."
            self._add_query(location, f"CONSTRUCT {{ {pattern} }} {{ {focus.pattern} }}")
        self._add_query(location, bind_focus_nodes(parsed, focus.targets, pattern))

    def _read_triple_rule(self, rule: Term, location: str, focus: Focus) -> None:
        patterns: list[str] = []
        variables = (f"?node{number}" for number in count(1))
        terms = []
        for part in _TRIPLE_PARTS:
            if (expression := self._graph.get_value(rule, part)) is None:
                raise MalformedValue("expected sh:construct, or else sh:subject, sh:predicate and sh:object")
            terms.append(self._read_expression(expression, patterns, variables))
        subject, predicate, object_ = terms
        if not predicate.startswith(("<", "?")):
            raise MalformedValue(f"expected an IRI for sh:predicate, not {predicate}")
        if subject == f"?{THIS}" and not predicate.startswith("?") and not object_.startswith("?"):
            self._constants.add(location, focus, predicate, object_)
        else:
            self._add_query(location, f"CONSTRUCT {{ {' '.join(terms)} }} {{ {focus.pattern} {' '.join(patterns)} }}")

    def _read_expression(self, node: Term, patterns: list[str], variables: Iterator[str], depth: int = 0) -> str:
        """Return the constant or the variable for a node expression, and add the patterns that bind the variable."""
        if node == sh(THIS):
            return f"?{THIS}"
        if isinstance(node, NamedNode):
            return str(node)
        if not isinstance(node, BlankNode):
            return format_term(self._graph.to_stored_term(node))
        graph = self._graph
        path = graph.get_value(node, sh("path"))
        if path is None or not graph.get_properties(node).keys() <= {sh("path"), sh("nodes")}:
            raise UnsupportedFeature("a node expression other than sh:this, a constant or sh:path")
        if depth > _MAX_EXPRESSION_DEPTH:
            raise MalformedValue(f"sh:nodes contains itself, or has more than {_MAX_EXPRESSION_DEPTH} levels")
        nodes = graph.get_value(node, sh("nodes"))
        start = self._read_expression(sh(THIS) if nodes is None else nodes, patterns, variables, depth + 1)
        end = next(variables)
        patterns.append(f"{start} {PropertyPath(graph, path).sparql} {end} .")
        return end


def _makes_new_terms(parsed: ParsedSparql[tree.Select]) -> bool:
    template = parsed.syntax_tree.construct_template
    assert template is not None
    has_blank_node = any(map(is_blank_node, tree.variables_in_scope(template)))
    return has_blank_node or any(token.is_keyword(*NEW_TERM_FUNCTIONS) for token in tokens(parsed.text))
