"""Computing the exact delta of a sequence of update operations, which Oxigraph's `Store.update` does not report.

Theory of operation. Each operation is turned into the quads that it deletes and inserts, and those are staged
on top of the store. Staging ignores what changes nothing, and nets out the operations. Only WHERE clauses
need Oxigraph:

- A WHERE clause that precedes all changes sees the store as it is. It is evaluated as a SELECT of the
  variables that the templates need, over the dataset that WITH or USING specify.
- A later WHERE clause must see the effect of earlier operations. Only Oxigraph can evaluate that, so it
  executes the whole request once as a *dry run*. Each WHERE clause ends in a call of a custom function that
  records the solution, and the request ends in an operation that fails and so rolls everything back. Another
  custom function creates the blank nodes of templates, so that later clauses match the same blank nodes that
  will be written.

Functions such as NOW() and UUID() are evaluated only once, because the recorded solutions are the ones that are used.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple, TypeAlias

import pyoxigraph
from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad, QuerySolutions

from triplewire.broker.errors import RequestError, RequestTooLarge
from triplewire.broker.model import QuadDelta, Term
from triplewire.broker.readers.dry_run import BLANK_NODE_FUNCTION, RECORD_FUNCTION, execute_dry_run
from triplewire.broker.rights import ALL_RIGHTS, Rights
from triplewire.broker.sparql import placeholders
from triplewire.broker.sparql.long_values import LongValues
from triplewire.broker.sparql.translation import translate_pattern

from .authorization import HIDDEN_GRAPH, restrict_named_graphs
from .canonical import check_term_lengths
from .operations import (
    ClearOperation,
    CreateOperation,
    DataOperation,
    GraphWildcard,
    LoadOperation,
    ModifyOperation,
    Operation,
    TransferOperation,
)
from .staged import StagedChanges
from .templates import GraphRef, reject_placeholders

Solution: TypeAlias = Mapping[str, Term | None]
SolveFunction: TypeAlias = Callable[[str, Mapping[str, Any]], Iterable[Iterable[Term | None]]]

_UNBOUND_MARKER = NamedNode(f"{placeholders.NAMESPACE}unbound")
_BLANK_VARIABLE_PREFIX = "triplewire_blank_"


class WhereSolvers(NamedTuple):
    """The functions with which an `UpdatePlan` evaluates WHERE clauses.

    Attributes:
        solve: Evaluates a SELECT, given its text and Oxigraph's options.
        dry_run: Executes an update and rolls it back, like `execute_dry_run`.
        pause: Lets other threads use the store between batches of quads.
        long_values: The rows of a huge VALUES block that were cut out of the text.
    """

    solve: SolveFunction
    dry_run: SolveFunction
    pause: Callable[[], None] | None = None
    long_values: LongValues | None = None


def select_solutions(
    store: pyoxigraph.Store, sparql: str, options: Mapping[str, Any]
) -> Iterable[Iterable[Term | None]]:
    """Evaluate a SELECT on the calling thread, and return its solutions."""
    solutions = store.query(sparql, **options)
    assert isinstance(solutions, QuerySolutions)
    return solutions


class _NeedsDryRunError(Exception):
    """Raised when a WHERE clause follows a change, and so needs a dry run."""


class UpdatePlan:
    """The computation of one request's delta on one store.

    Args:
        store: The store, which is not changed.
        prologue: The declarations that the rows of a cut-out VALUES block need.
        operations: The request's operations, to which `apply_rights` has been applied.
        base_iri: The default base IRI.
        rights: The client's rights, against which each quad is checked.
        solvers: Evaluate the WHERE clauses. By default the calling thread does, without a time limit.
    """

    def __init__(  # noqa: PLR0913, PLR0917 - these are all its dependencies
        self,
        store: pyoxigraph.Store,
        prologue: str,
        operations: Sequence[Operation],
        base_iri: str,
        rights: Rights = ALL_RIGHTS,
        solvers: WhereSolvers | None = None,
    ) -> None:
        self._solve, self._dry_run, self._pause, self._long_values = solvers or WhereSolvers(
            partial(select_solutions, store), partial(execute_dry_run, store)
        )
        self._store = store
        self._prologue = prologue
        self._operations = operations
        self._base_iri = base_iri
        self._rights = rights
        self._staged = StagedChanges(store, rights, self._pause)
        self._dry_run_solutions: dict[int, list[Solution]] | None = None

    def compute_delta(self) -> QuadDelta:
        """Return the net delta of all operations.

        Raises:
            RequestError: An operation fails, because a graph is missing or already exists, or a term is too long.
            SyntaxError: Oxigraph rejects a WHERE clause.
        """
        try:
            return self._stage_operations()
        except _NeedsDryRunError:
            if self._long_values is not None:
                raise RequestTooLarge(
                    "a VALUES block of this size must be in the first operation that has a WHERE"
                ) from None
            self._dry_run_solutions = self._record_solutions_by_dry_run()
            self._staged = StagedChanges(self._store, self._rights, self._pause)
            return self._stage_operations()

    def _record_solutions_by_dry_run(self) -> dict[int, list[Solution]]:
        """Execute the request as a dry run, and return the solutions of each operation by the operation's index."""
        operation_texts = [
            _serialize_for_dry_run(index, operation) for index, operation in enumerate(self._operations)
        ]
        base = next(
            (
                operation.base_declaration
                for operation in self._operations
                if isinstance(operation, ModifyOperation) and operation.base_declaration
            ),
            "",
        )
        try:
            rows = self._dry_run(f"{base} {' ; '.join(operation_texts)}", {"base_iri": self._base_iri})
        except RuntimeError as error:
            raise _make_update_error(f"{error!s:.300}") from error
        solutions_by_operation: dict[int, list[Solution]] = defaultdict(list)
        for index, *values in rows:
            assert isinstance(index, Literal)
            check_term_lengths(values)
            operation_index = int(index.value)
            pairs = zip(_list_recorded_variables(self._operations[operation_index]), values, strict=True)
            solutions_by_operation[operation_index].append(
                {name: None if value == _UNBOUND_MARKER else value for name, value in pairs}
            )
        return dict(solutions_by_operation)

    def _stage_operations(self) -> QuadDelta:
        for index, operation in enumerate(self._operations):
            match operation:
                case DataOperation():
                    self._stage_data(index, operation)
                case ModifyOperation():
                    self._stage_modify(index, operation)
                case ClearOperation():
                    self._stage_clear(operation)
                case CreateOperation():
                    self._stage_create(operation)
                case TransferOperation():
                    self._stage_transfer(operation)
                case LoadOperation():
                    raise AssertionError("documents are fetched before a plan is made")
        return self._staged.build_delta()

    def _stage_data(self, index: int, operation: DataOperation) -> None:
        values: Solution = {}
        if self._dry_run_solutions is not None and operation.template.blank_variables:
            (values,) = self._dry_run_solutions[index]
        quads = operation.template.fill(values, DefaultGraph())
        if operation.is_insert:
            self._staged.insert(reject_placeholders(quads))
        else:
            self._staged.delete(quads)

    def _stage_modify(self, index: int, operation: ModifyOperation) -> None:
        default_graph = operation.with_graph or DefaultGraph()
        delete, insert = operation.delete, operation.insert
        solutions = self._find_solutions(index, operation)
        if delete is not None and insert is not None:
            solutions = list(solutions)
        if delete is not None:
            self._staged.delete(
                quad for solution in solutions for quad in delete.fill(solution, default_graph)
            )
        if insert is not None:
            self._staged.insert(
                reject_placeholders(
                    quad for solution in solutions for quad in insert.fill(solution, default_graph)
                )
            )

    def _find_solutions(self, index: int, operation: ModifyOperation) -> Iterable[Solution]:
        if self._dry_run_solutions is not None:
            return self._dry_run_solutions.get(index, [])
        solutions = self._find_solutions_by_lookup(operation)
        if solutions is not None:
            return solutions
        if not self._staged.is_empty:
            raise _NeedsDryRunError
        return self._find_solutions_by_select(operation)

    def _find_solutions_by_lookup(self, operation: ModifyOperation) -> Iterable[Solution] | None:
        if operation.lookup is None or self._long_values is not None:
            return None
        if operation.visible_graphs is not None or operation.using or operation.using_named:
            return None
        quads_per_solution = sum(len(template.quads) for template in operation.templates)
        return operation.lookup.find_solutions(
            self._staged, operation.with_graph or DefaultGraph(), quads_per_solution
        )

    def _find_solutions_by_select(self, operation: ModifyOperation) -> Iterator[Solution]:
        variables = operation.variables
        projection = " ".join([f"?{name}" for name in variables]) or "(1 AS ?solution)"
        options: dict[str, Any] = {"base_iri": self._base_iri}
        if operation.visible_graphs is not None:
            options["default_graph"] = list(operation.visible_graphs.default_graphs)
            options["named_graphs"] = list(operation.visible_graphs.named_graphs)
        elif operation.using or operation.using_named:
            options["default_graph"] = list(operation.using)
            options["named_graphs"] = list(operation.using_named)
        elif operation.with_graph is not None:
            options["default_graph"] = operation.with_graph
        translated = translate_pattern(operation.where)
        for where in (
            [translated] if self._long_values is None else self._long_values.batched_patterns(translated)
        ):
            for row in self._solve(
                f"{self._prologue} {operation.base_declaration} SELECT {projection} WHERE {where}", options
            ):
                check_term_lengths(row)
                yield dict(zip(variables, row, strict=False))

    def _stage_clear(self, operation: ClearOperation) -> None:
        if isinstance(operation.target, GraphWildcard):
            targets: list[Any] = list(self._staged.named_graphs())
            if operation.target is GraphWildcard.ALL:
                targets.append(DefaultGraph())
        else:
            targets = [operation.target]
            if not operation.silent:
                self._require_graph(operation.target)
        for graph in targets:
            if operation.is_drop:
                self._staged.drop_graph(graph)
            else:
                self._staged.clear_graph(graph)

    def _stage_create(self, operation: CreateOperation) -> None:
        if self._staged.has_graph(operation.graph) and not operation.silent:
            raise _make_update_error(f"the graph {operation.graph} already exists")
        self._staged.create_graph(operation.graph)

    def _stage_transfer(self, operation: TransferOperation) -> None:
        """Stage an ADD, COPY or MOVE (SPARQL 1.1 Update, 3.2.3 to 3.2.5). Nothing happens if both graphs are the same."""
        source, target = operation.source, operation.target
        if source == target:
            return
        quads = [
            Quad(quad.subject, quad.predicate, quad.object, target)
            for quad in self._staged.list_quads(source)
        ]
        if operation.keyword != "ADD":
            self._staged.drop_graph(target)
        self._staged.insert(quads)
        if operation.keyword == "MOVE":
            if not operation.silent:
                self._require_graph(source)
            self._staged.drop_graph(source)

    def _require_graph(self, graph: GraphRef) -> None:
        if not self._staged.has_graph(graph):
            raise _make_update_error(f"the graph {graph} does not exist")


def _make_update_error(reason: str) -> RequestError:
    return RequestError(f"the update failed: {reason}", code="update_failed")


def _serialize_for_dry_run(index: int, operation: Operation) -> str:
    """Return the text of an operation in a dry run. `index` is the operation's position in the request."""
    match operation:
        case ModifyOperation():
            return _serialize_with_recording(index, operation)
        case DataOperation(is_insert=True, template=template) if template.blank_variables:
            return _serialize_with_recording(index, ModifyOperation(None, template, "{}"))
        case DataOperation(insert, template):
            return f"{'INSERT' if insert else 'DELETE'} DATA {{ {template.to_sparql('')} }}"
        case ClearOperation(target, drop, silent):
            return f"{'DROP' if drop else 'CLEAR'} {_format_silent(silent)} {_format_graph(target)}"
        case CreateOperation(graph, silent):
            return f"CREATE {_format_silent(silent)} {_format_graph(graph)}"
        case TransferOperation(kind, source, target, silent):
            return f"{kind} {_format_silent(silent)} {_format_graph(source)} TO {_format_graph(target)}"
        case LoadOperation():
            raise AssertionError("documents are fetched before a plan is made")


def _serialize_with_recording(index: int, operation: ModifyOperation) -> str:
    """Return the text of an operation whose WHERE clause also creates its blank nodes and records each solution."""
    blanks = operation.insert.blank_variables if operation.insert is not None else ()
    blank_bindings = [
        f"BIND({BLANK_NODE_FUNCTION}({position}) AS ?{_BLANK_VARIABLE_PREFIX}{name[1:]})"
        for position, name in enumerate(blanks)
    ]
    values = [f"COALESCE(?{name}, <{_UNBOUND_MARKER.value}>)" for name in operation.variables]
    values += [f"?{_BLANK_VARIABLE_PREFIX}{name[1:]}" for name in blanks]
    arguments = ", ".join([str(index), *values])
    projection = " ".join(f"?{name}" for name in operation.variables) or "(1 AS ?triplewire_solution)"
    record_call = f"BIND({RECORD_FUNCTION}({arguments}) AS ?triplewire_noted)"
    parts = [f"WITH {operation.with_graph}"] if operation.with_graph is not None else []
    if operation.delete is not None:
        parts.append(f"DELETE {{ {operation.delete.to_sparql('')} }}")
    if operation.insert is not None:
        parts.append(f"INSERT {{ {operation.insert.to_sparql(_BLANK_VARIABLE_PREFIX)} }}")
    using, where = _build_using_clauses(operation)
    where = translate_pattern(where)
    parts += using
    parts.append(
        f"WHERE {{ {{ SELECT {projection} WHERE {where} }} {' '.join(blank_bindings)} {record_call} }}"
    )
    return " ".join(parts)


def _build_using_clauses(operation: ModifyOperation) -> tuple[list[str], str]:
    """Return the USING and USING NAMED clauses of an operation, and its WHERE clause restricted to the visible graphs."""
    default_graphs, named_graphs = operation.using, operation.using_named
    if operation.visible_graphs is not None:
        if DefaultGraph() in operation.visible_graphs.default_graphs:  # USING can't name the default graph
            return [], restrict_named_graphs(operation.where, operation.visible_graphs.named_graphs)
        default_graphs = tuple(
            graph for graph in operation.visible_graphs.default_graphs if isinstance(graph, NamedNode)
        )
        default_graphs, named_graphs = (
            default_graphs or (HIDDEN_GRAPH,),
            operation.visible_graphs.named_graphs,
        )
    using = [f"USING {graph}" for graph in default_graphs] + [
        f"USING NAMED {graph}" for graph in named_graphs
    ]
    return using, operation.where


def _list_recorded_variables(operation: Operation) -> tuple[str, ...]:
    if isinstance(operation, DataOperation):
        return operation.template.blank_variables
    assert isinstance(operation, ModifyOperation)
    return (*operation.variables, *(operation.insert.blank_variables if operation.insert is not None else ()))


def _format_silent(silent: bool) -> str:
    return "SILENT" if silent else ""


def _format_graph(graph: GraphRef | GraphWildcard) -> str:
    if isinstance(graph, GraphWildcard):
        return graph.value
    return f"GRAPH {graph}" if isinstance(graph, NamedNode) else "DEFAULT"
