"""The update of a trigger, split into a query to subscribe to, and the quads that each of its solutions changes.

A subscription needs results that stay the same while nothing happens. BINDs of values such as `UUID()` and `NOW()`
are therefore *deferred*: they are cut from the end of the WHERE clause, and evaluated only when the trigger runs.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import NamedTuple

from pyoxigraph import DefaultGraph, NamedNode, Quad

from triplewire.broker.config import Config, TriggerConfig
from triplewire.broker.errors import InvalidSetting, ProfileError, RequestError, SparqlSyntaxError
from triplewire.broker.model import Query, Term, Update
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.diagnosis import syntax_error
from triplewire.broker.sparql.network_access import refuse_history_clauses
from triplewire.broker.sparql.parser import (
    ParsedSparql,
    SparqlTextRewriter,
    parse_update,
)
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.validation import check_syntax
from triplewire.broker.update.canonical import check_term_lengths
from triplewire.broker.update.operations import ModifyOperation, parse_operations
from triplewire.broker.update.plan import Solution
from triplewire.broker.update.templates import QuadTemplate, reject_quads_with_placeholders
from triplewire.broker.update.validation import validate_update
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.dataflow.aligned_queries import align_choices
from triplewire.spu.deadlines import now_comparison_deadlines

from .binds import BindEvaluator, cut_bind, find_changing_binds
from .run_effects import SolutionConditions
from .variables import find_accumulators, find_replaced_variables, find_star_variables, find_summed_variables


class Run(NamedTuple):
    """The quads that a trigger changes for one solution, and the values that its deferred BINDs gave for it."""

    solution: Solution
    deleted: list[Quad]
    inserted: list[Quad]
    new_values: list[Term | None]


def load_trigger_update(name: str, trigger: TriggerConfig, config: Config) -> TriggerUpdate:
    """Read a trigger's update from its settings or its JSAP file. Raise `InvalidSetting` if it cannot be a trigger."""
    try:
        if not trigger.jsap:
            return TriggerUpdate(Update(trigger.update), config)
        from triplewire.jsap.profile import Profile

        return TriggerUpdate(Profile.load(trigger.jsap).update(trigger.id, trigger.bindings), config)
    except ProfileError as error:
        raise InvalidSetting(f"triggers.{name}.jsap", str(error)) from error
    except (RequestError, SyntaxError) as error:
        reason = str(error)
        line = 1
        if isinstance(error, SparqlSyntaxError):
            reason, line = error.reason or reason, error.line or 1
        if trigger.jsap:
            raise InvalidSetting(f"triggers.{name}.id", f"{trigger.id} in {trigger.jsap}: {reason}") from error
        raise InvalidSetting(f"triggers.{name}.update", reason, line) from error


class TriggerUpdate:
    """One DELETE/INSERT operation that can be applied for chosen solutions of its WHERE clause.

    A solution that changes with time would run again and again. So such a clause is refused, unless the caller knows
    that the update `removes_own_solutions`.

    Attributes:
        text: The update as it was written.
        query: The query whose rows are those solutions.
        analysis: The analysis of that query.
        written_predicates: The IRIs and variables that are predicates in the templates.
        conditions: The quads that a solution requires and forbids.
        replaced_variables, star_variables, summed_variables, accumulators: The variables with the roles that
            `variables.py` describes.
        has_free_choice: Whether the WHERE clause has a SAMPLE, or a LIMIT or OFFSET without ORDER BY.

    Raises:
        RequestError: The update is invalid, or cannot be a trigger.
    """

    def __init__(self, update: Update, config: Config, *, removes_own_solutions: bool = False) -> None:
        text = self.text = update.sparql
        self.removes_own_solutions = removes_own_solutions
        self._base_iri = config.sparql.base_iri
        prologue = Prologue.get_cached(self._base_iri, config.sparql.prefixes)
        validate_update(text, update, config.limits)
        check_syntax(text, prologue, update=True)
        refuse_history_clauses(text, config.sparql)
        parsed = parse_update(text, prologue)
        match parsed.syntax_tree, parse_operations(text, config.sparql.prefixes, self._base_iri):
            case [tree.ModifyUpdate(where=where)], [ModifyOperation() as operation]:
                self._operation = operation
            case _:
                raise syntax_error(
                    text,
                    0,
                    "write one DELETE or INSERT with a WHERE clause, and another trigger for each further one",
                )
        for name in sorted(set(operation.template_variables) - tree.variables_in_scope(where)):
            raise syntax_error(text, where.start_offset, f"?{name} has no value; bind it in the WHERE clause")
        deferred = find_changing_binds(where)
        if not removes_own_solutions:
            _check_where_clause(parsed, where, deferred)
        rewriter = SparqlTextRewriter(parsed)
        for bind in deferred:
            cut_bind(parsed, rewriter, bind)
        self._leading_variables = _find_leading_variables(where)
        self._pattern = rewriter.text_between(where.start_offset + 1, where.end_offset - 1)
        default_graphs = update.using_graphs or tuple(graph.value for graph in operation.using_graphs)
        named_graphs = update.using_named_graphs or tuple(graph.value for graph in operation.using_named_graphs)
        has_dataset = bool(default_graphs or named_graphs)
        default_graph: NamedNode | DefaultGraph | None = operation.with_graph or DefaultGraph()
        if has_dataset:
            default_graph = NamedNode(default_graphs[0]) if len(default_graphs) == 1 else None
        elif config.sparql.union_default_graph:
            default_graph = operation.with_graph
        self.conditions = SolutionConditions(where, self._base_iri, default_graph, sees_named_graphs=not has_dataset)
        if operation.with_graph is not None and not has_dataset:
            # Unlike a dataset clause, WITH leaves the named graphs visible.
            if any(isinstance(node, tree.NamedGraphPattern) for node in tree.walk(where)):
                self._pattern = f"GRAPH {operation.with_graph} {{ {self._pattern} }}"
            else:
                default_graphs = (operation.with_graph.value,)
        # With `SELECT *`, a BIND of NOW() would need full evaluation, even if a sub-SELECT hides its variable.
        columns = _format_columns(where, deferred) if removes_own_solutions else "*"
        self.query = Query(self._format_select(columns), default_graphs, named_graphs, is_awaited=True)
        self.analysis = analyze_query(
            self.query,
            base_iri=self._base_iri,
            prefixes=config.sparql.prefixes,
            union_default_graph=config.sparql.union_default_graph,
        )
        self._time_dependence = self.analysis.time_dependence
        self.replaced_variables = find_replaced_variables(parsed, where, operation)
        self.written_predicates = {quad[1] for template in operation.templates for quad in template.quads}
        self.star_variables = find_star_variables(where)
        self.summed_variables = find_summed_variables(where)
        self.has_free_choice = any(map(_makes_free_choice, tree.walk(where)))
        self.accumulators = find_accumulators(parsed, where, operation, self.analysis)
        base_declaration = operation.base_declaration or f"BASE <{self._base_iri}>"
        self._deferred_binds = BindEvaluator(parsed, deferred, base_declaration)
        accumulating = find_changing_binds(where, self.accumulators)
        self._accumulating_binds = BindEvaluator(parsed, accumulating, base_declaration)

    def _format_select(self, columns: str, values_block: str = "") -> str:
        return f"{self._operation.base_declaration} SELECT {columns} WHERE {{ {values_block}{self._pattern} }}".lstrip()

    def narrow_query(self, solutions: Sequence[Solution], variables: Sequence[str]) -> Query:
        """Return a cheaper version of `query` with these columns, whose results include those `solutions` that hold."""
        columns = " ".join(f"?{name}" for name in variables) or "*"
        names = [
            name
            for name in self._leading_variables
            if all(isinstance(solution.get(name), NamedNode) for solution in solutions)
        ]
        header = " ".join(f"?{name}" for name in names)
        rows = {f"({' '.join(str(solution[name]) for name in names)})" for solution in solutions}
        text = self._format_select(columns, f"VALUES ({header}) {{ {' '.join(rows)} }} " if names else "")
        return align_choices(self.analysis, replace(self.query, sparql=text))

    def build_runs(self, solutions: Sequence[Solution], now_ns: int) -> list[Run]:
        """Return the run for each solution, with `now_ns` as NOW().

        Raises:
            RequestError: A term is illegal.
        """
        complete_solutions = self._deferred_binds.extend_solutions(solutions, now_ns)
        return [self._build_run(*pair) for pair in zip(solutions, complete_solutions, strict=True)]

    def rebuild_run(self, solution: Solution, accumulator_values: Solution, now_ns: int) -> Run:
        """Return the run for the solution that takes the place of `solution` when the accumulators have new values."""
        (values,) = self._accumulating_binds.extend_solutions([{**solution, **accumulator_values}], now_ns)
        return self._build_run(solution, values)

    def _build_run(self, solution: Solution, values: Solution) -> Run:
        operation = self._operation
        graph = operation.with_graph or DefaultGraph()
        check_term_lengths(values.values())

        def fill(template: QuadTemplate | None) -> list[Quad]:
            return [] if template is None else list(template.instantiate_quads(values, graph))

        inserted = list(reject_quads_with_placeholders(fill(operation.insert_template)))
        return Run(
            solution, fill(operation.delete_template), inserted, [values[name] for name in self._deferred_binds.outputs]
        )

    def find_replacing_values(self, run: Run) -> set[Term]:
        """Return the new values of a run that become part of a solution, in place of a value that runs replace."""
        if not (self.replaced_variables and run.new_values):
            return set()
        values = set()
        for quad in run.inserted:
            for pattern in self.analysis.triple_patterns:
                for variable, term in (pattern.match_quad(quad) or {}).items():
                    if variable.value in self.replaced_variables and term in run.new_values:
                        values.add(term)
        return values

    @property
    def has_computed_times(self) -> bool:
        """Whether the WHERE clause compares NOW() with times that it computes."""
        return self._time_dependence is not None and self._time_dependence.has_computed_times

    def has_deadline_between(self, quads: Iterable[Quad], start_ns: int, end_ns: int) -> bool:
        """Check whether the time in one of the quads can change the solutions in a period, through NOW()."""
        timing = self._time_dependence
        return timing is not None and any(
            start_ns <= deadline_ns <= end_ns
            for source in timing.timestamp_sources
            for quad in quads
            if source.predicate in {None, quad.predicate}
            for deadline_ns in now_comparison_deadlines(quad.object, timing.offsets_from_timestamp_ns)
        )


def _check_where_clause(parsed: ParsedSparql[object], where: tree.GroupGraphPattern, deferred: list[tree.Bind]) -> None:
    """Raise `SparqlSyntaxError` if the solutions without the `deferred` BINDs can change for no visible reason."""
    subscribed = tree.GroupGraphPattern([element for element in where.elements if element not in deferred])
    for node in tree.walk(subscribed):
        if isinstance(node, tree.Service):
            reason = "a trigger cannot see changes behind SERVICE; copy that data into the broker"
            raise syntax_error(parsed.text, node.group_pattern.start_offset, reason)
        if isinstance(node, tree.FunctionCall) and node.name in tree.VOLATILE_FUNCTIONS:
            reason = f"move {node.name}() into a BIND without EXISTS at the end of the WHERE clause"
            raise syntax_error(parsed.text, node.start_offset, reason)
        for expression in _list_assigned_expressions(node):
            if "NOW" in expression.called_function_names:
                reason = "move NOW() into a FILTER, or into a BIND without EXISTS at the end of the WHERE clause"
                raise syntax_error(parsed.text, expression.start_offset, reason)
        if isinstance(node, tree.Filter | tree.Bind):
            start, end = node.expression.start_offset, node.expression.end_offset
            for name in {bind.variable for bind in deferred}.intersection(parsed.variable_names(start, end)):
                reason = f"?{name} gets its value only when the trigger runs; write its expression here instead"
                raise syntax_error(parsed.text, start, reason)


def _makes_free_choice(node: tree.TreeNode) -> bool:
    if not isinstance(node, tree.Select):
        return False
    return "SAMPLE" in node.functions_outside_where or (node.has_limit_or_offset and not node.order_by)


def _format_columns(where: tree.GroupGraphPattern, deferred: list[tree.Bind]) -> str:
    names = tree.variables_in_scope(where).difference(bind.variable for bind in deferred)
    return " ".join(f"?{name}" for name in sorted(names) if not name.startswith("_:"))


def _list_assigned_expressions(node: tree.TreeNode) -> list[tree.Expression]:
    if isinstance(node, tree.Select):
        return [column.expression for column in node.columns_and_named_group_keys if column.expression]
    return [node.expression] if isinstance(node, tree.Bind) else []


def _find_leading_variables(group: tree.GroupGraphPattern) -> list[str]:
    """Return the variables of the first triple patterns. Only these can be restricted without changing the meaning."""
    match group.elements:
        case [tree.TriplesBlock() as block, *_]:
            return sorted(tree.variables_in_scope(block))
        case [tree.NamedGraphPattern(_, inner), *_]:
            return _find_leading_variables(inner)
    return []
