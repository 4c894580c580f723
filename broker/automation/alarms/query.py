"""The query and the conditions of an alarm rule, as pieces of SPARQL that can be repeated within one update."""

from __future__ import annotations

from itertools import count

from pyoxigraph import NamedNode

from triplewire.broker.config import AlarmConfig, Config
from triplewire.broker.config.problems import translate_setting_errors
from triplewire.broker.errors import InvalidSetting, MalformedRequest, SparqlSyntaxError
from triplewire.broker.model.derived_graphs import SourceGraph
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.diagnosis import syntax_error
from triplewire.broker.sparql.guard import check_query_limits
from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter, parse_query, unused_variable_names
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.validation import check_syntax

from .shape import RuleShape, SingleReading
from .text_values import format_text_test
from .units import find_quantities, format_unit_triples

NO_VALUE = "COALESCE()"  # an expression that always fails (SPARQL 1.1 Query, 17.4.1.3)


class AlarmQuery:
    """The parsed SPARQL of the section at `path`, whose alarms are stored in `graph`.

    Attributes:
        key, time, value: The variables that these settings name, including the `?`. `time` and `value` are empty
            strings if they are not set.
        shape: The readings that the rule compares.
        row_time: The variable with the time of a row's newest reading, or an empty string without `time`.
        row_id: The variable that tells a key's rows apart, or an empty string if they need no ID or cannot have one.
        row_id_size: The number of nodes in such an ID, each of which is followed by a space.
        compared_variables: The names of the columns that the conditions use.
        quantities: The IRIs that the query names for the quantities that the rule stores, or else compares.
        base_declaration: The BASE with which an update must begin.
        using_clauses: The USING clauses that an update needs to read the query's graphs and the alarms.

    Raises:
        InvalidSetting: The query or a condition is invalid, or a variable is not a column of the query.
    """

    def __init__(self, path: str, section: AlarmConfig, graph: SourceGraph, config: Config) -> None:
        self._path = path
        self._config = config
        self._copy_numbers = count()
        with translate_setting_errors(f"{path}.query"):
            self._query = self._parse(
                section.query, Prologue.get_cached(config.sparql.base_iri, config.sparql.prefixes)
            )
        self.base_declaration = self._query.prologue.base_declaration
        in_scope = tree.variables_in_scope(self._query.syntax_tree)
        self._columns = [name for name in self._query.variable_names() if name in in_scope]
        self.key = self._find_column("key", section.key)
        self.time = self._find_column("time", section.time) if section.time else ""
        self.value = self._find_column("value", section.value) if section.value else ""
        self._when = self._parse_condition("when", section.when)
        self._until = self._parse_condition("until", section.until) if section.until else None
        self._conditions = [self._when] if self._until is None else [self._when, self._until]
        compared = {name for condition in self._conditions for name in _get_expression(condition).variables}
        self.compared_variables = [name for name in self._columns if name in compared]
        self.quantities = find_quantities(
            self._query.syntax_tree, [self.value[1:]] if self.value else self.compared_variables
        )
        self.using_clauses = ""
        self._graph_of_patterns = ""
        self._choose_dataset(graph)
        self.shape = RuleShape(self._query, self._conditions, self.key, self.time)
        self.row_time = self.time
        self.row_id = ""
        self.row_id_size = 0
        self._rows = self._query
        if (extended := self.shape.extend_query(self._columns)) is not None:
            self._rows = parse_query(extended.text, self._query.prologue)
            self.row_time = extended.time
            self.row_id = extended.row_id
            self.row_id_size = extended.row_id_size

    def _parse(self, text: str, prologue: Prologue) -> ParsedSparql[tree.Select]:
        check_query_limits(text, self._config.limits)
        parsed = parse_query(text, prologue)
        if parsed.syntax_tree.form != "SELECT":
            raise MalformedRequest("it must be a SELECT")
        for node in tree.walk(parsed.syntax_tree):
            if isinstance(node, tree.Service):
                reason = "an alarm cannot see changes behind SERVICE; store that result with [summaries.NAME]"
                raise syntax_error(text, node.group_pattern.start_offset, reason)
            if isinstance(node, tree.FunctionCall) and node.name in tree.VOLATILE_FUNCTIONS:
                raise syntax_error(text, node.start_offset, f"remove {node.name}(), whose value keeps changing")
        check_syntax(text, prologue, update=False)
        return parsed

    def _parse_condition(self, setting: str, text: str) -> ParsedSparql[tree.Select]:
        with translate_setting_errors(f"{self._path}.{setting}"):
            try:
                # The line break ends a comment.
                parsed = self._parse(f"SELECT * {{ FILTER({text}\n) }}", self._query.prologue)
            except SparqlSyntaxError as error:
                if (error.line or 1) > text.count("\n") + 1:
                    raise MalformedRequest("the expression is incomplete, or its brackets do not match") from error
                raise
            expression = _get_expression(parsed)
        for name in sorted(expression.variables):
            self._find_column(setting, name)
        return parsed

    def _find_column(self, setting: str, variable: str) -> str:
        name = variable.removeprefix("?")
        if name not in self._columns:
            reason = f"{name!r:.80} is not a column of the query; it has {', '.join(self._columns)}"
            raise InvalidSetting(f"{self._path}.{setting}", reason)
        return f"?{name}"

    def _choose_dataset(self, graph: SourceGraph) -> None:
        """Decide how one update can read both the graphs after FROM and the graph of the alarms."""
        select = self._query.syntax_tree
        if not (select.default_graphs or select.named_graphs):
            return
        if isinstance(graph, NamedNode):
            clauses = [f"USING {name.text}" for name in select.default_graphs]
            clauses += [f"USING NAMED {name.text}" for name in select.named_graphs]
            self.using_clauses = " ".join(dict.fromkeys([*clauses, f"USING NAMED {graph}"]))
            return
        # USING would hide the default graph, which has the alarms.
        has_graph_patterns = any(parsed.graph_names for parsed in (self._query, *self._conditions))
        if len(select.default_graphs) != 1 or has_graph_patterns:
            reason = "these FROM clauses hide the default graph; set `graph` to store the alarms in a named graph"
            raise InvalidSetting(f"{self._path}.query", reason)
        self._graph_of_patterns = select.default_graphs[0].text

    def is_condition_on_time_alone(self) -> bool:
        """Check whether `when` only compares the column `time` with NOW(), as for a silent sensor."""
        when = _get_expression(self._when)
        return "NOW" in when.called_function_names and when.variables == {self.time.removeprefix("?")}

    def is_condition_on_age_alone(self) -> bool:
        """Check whether each part of `when` compares something with NOW(), or tests whether it is bound."""
        when = _get_expression(self._when)
        return "NOW" in when.called_function_names and _tests_only_age(when)

    @property
    def has_constant_condition(self) -> bool:
        """Whether `when` is a constant, such as `true`."""
        return isinstance(_get_expression(self._when), tree.Term)

    def is_condition_in_filter(self) -> bool:
        """Check whether every row must meet `when`, because that repeats the query's FILTER or HAVING."""
        select = self._query.syntax_tree
        filters = [element.expression for element in select.written_where.elements if isinstance(element, tree.Filter)]
        when = _get_expression(self._when)
        return _list_conjuncts(self._when, [when]) <= _list_conjuncts(self._query, [*filters, *select.having])

    def create_variable(self, stem: str) -> str:
        """Return a variable that begins with `stem`, and occurs in neither the query nor the conditions."""
        used_names = [name for parsed in (self._rows, *self._conditions) for name in parsed.variable_names()]
        return f"?{next(unused_variable_names(stem, used_names))}"

    def format_rows(self) -> str:
        """Return the query as a sub-SELECT, with the columns `row_time` and `row_id`."""
        return self._format_sub_select(self._rows)

    def format_past_rows(self, reading: SingleReading, points: str) -> str:
        """Return the query as a sub-SELECT in which the pattern `points` binds the reading's value and time."""
        return self._format_sub_select(parse_query(self.shape.replace_reading(reading, points), self._query.prologue))

    def _format_sub_select(self, parsed: ParsedSparql[tree.Select]) -> str:
        select = parsed.syntax_tree
        rewriter = self._create_rewriter(parsed)
        if graphs := [*select.default_graphs, *select.named_graphs]:
            start = parsed.token_start_offsets[parsed.normalized_token_texts.index("FROM")]
            rewriter.replace(start, max(graph.end_offset for graph in graphs), "")
        return f"{{ {rewriter.text_between(select.form_keyword_and_template_span[0], len(parsed.text))} }}"

    def format_unit(self, unit: str) -> str:
        """Return a pattern that binds `unit` if a row's `value` has exactly one, or an empty string if it has none."""
        if not (pattern := self._format_unit_pattern(unit)):
            return ""
        other = self.create_variable("otherUnit")
        has_other = f"{self._format_unit_pattern(other)} FILTER(!sameTerm({other}, {unit}))"
        return f"OPTIONAL {{ {pattern} FILTER NOT EXISTS {{ {has_other} }} }}"

    def _format_unit_pattern(self, unit: str) -> str:
        triples = format_unit_triples(self._query.syntax_tree, self._columns, self.value, unit)
        return f"GRAPH {self._graph_of_patterns} {{ {triples} }}" if triples and self._graph_of_patterns else triples

    def format_when(self) -> str:
        """Return the expression `when`, in brackets."""
        return self._format_condition(self._when)

    def format_until(self) -> str:
        """Return the expression `until`, in brackets, or an empty string if the rule has none."""
        return "" if self._until is None else self._format_condition(self._until)

    def format_is_normal(self) -> str:
        """Return an expression that is true if a row lets an alarm clear."""
        condition = f"!{self.format_when()}"
        if until := self.format_until():
            # A row that meets both conditions would raise the next alarm at once.
            condition = f"{until} && COALESCE({condition}, true)"
        return f"COALESCE({condition}, false)"

    def _format_condition(self, parsed: ParsedSparql[tree.Select]) -> str:
        rewriter = self._create_rewriter(parsed)
        expression = _get_expression(parsed)
        for part in expression.subexpressions():
            if is_text := format_text_test(part):
                rewriter.replace_expression(
                    part, f"IF(COALESCE({is_text}, false), {NO_VALUE}, {rewriter.text_of(part)})"
                )
        return rewriter.text_of(expression)

    def _create_rewriter(self, parsed: ParsedSparql[tree.Select]) -> SparqlTextRewriter:
        rewriter = SparqlTextRewriter(parsed)
        copy_number = next(self._copy_numbers)
        hidden_names = set(parsed.variable_names()).difference(self._columns, [self.row_time[1:], self.row_id[1:]])
        for offset, text in zip(parsed.token_start_offsets, parsed.normalized_token_texts, strict=True):
            if text.startswith("_:"):  # a label may occur in only one basic graph pattern (SPARQL 1.1 Query, 4.1.4)
                rewriter.replace(offset, offset + 1, f"{text}_{copy_number}")
            elif text[1:] in hidden_names and text.startswith("?"):
                # The analysis of NOW() allows only one BIND per variable, so each copy gets its own variable names.
                rewriter.replace(offset, offset + 1, self.create_variable(f"{text[1:]}_{copy_number}_"))
        if self._graph_of_patterns:
            for node in tree.walk(parsed.syntax_tree, services=False):
                if isinstance(node, tree.TriplesBlock):
                    start, end = node.start_offset, node.end_offset
                    triples = rewriter.text_between(start, end)
                    rewriter.replace(start, end, f"GRAPH {self._graph_of_patterns} {{ {triples} }}")
        return rewriter


def _tests_only_age(expression: tree.Expression) -> bool:
    if isinstance(expression, tree.BinaryOperationChain) and expression.operators[0] in {"&&", "||"}:
        return all(map(_tests_only_age, expression.operands))
    return len(expression.variables) == 1 and not {"NOW", "BOUND"}.isdisjoint(expression.called_function_names)


def _list_conjuncts(parsed: ParsedSparql[tree.Select], expressions: list[tree.Expression]) -> set[str]:
    rewriter = SparqlTextRewriter(parsed)
    return {rewriter.text_of(part).strip("() ") for expression in expressions for part in expression.conjuncts()}


def _get_expression(condition: ParsedSparql[tree.Select]) -> tree.Expression:
    match condition.syntax_tree.where.elements:
        case [tree.Filter(expression)] if condition.syntax_tree.where_end_offset == len(condition.text):
            return expression
    raise MalformedRequest("write one expression, such as ?t > ?limit")
