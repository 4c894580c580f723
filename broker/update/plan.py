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

from pyoxigraph import DefaultGraph, Literal, NamedNode

from triplewire.broker.errors import RequestError, RequestTooLarge
from triplewire.broker.model import QuadDelta, Term
from triplewire.broker.model.derived_graphs import DerivedKind
from triplewire.broker.readers.dry_run import (
    NEW_BLANK_NODE_FUNCTION_IRI,
    RECORD_SOLUTION_FUNCTION_IRI,
    execute_dry_run,
)
from triplewire.broker.rights import ALL_RIGHTS, Rights
from triplewire.broker.runtime.memory import check_memory_during
from triplewire.broker.sparql import placeholders
from triplewire.broker.sparql.expressions.evaluation import PROBLEM_SEARCH_OPTION, run_translated_query
from triplewire.broker.sparql.geometry.calls import GEOMETRY_FUNCTION
from triplewire.broker.sparql.joins.figures import FigureRequest, Figures
from triplewire.broker.sparql.long_values import LargeValuesBlock
from triplewire.broker.sparql.oxigraph.results import Solutions
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.pattern_mistakes import raise_if_replace_is_invalid
from triplewire.broker.sparql.problem_search import QueryProblemSearch
from triplewire.broker.sparql.translation import translate_pattern_for_oxigraph

from .authorization import UNREADABLE_GRAPH_PLACEHOLDER, restrict_named_graphs
from .blank_nodes import keep_unchanged_blank_nodes
from .canonical import check_term_lengths
from .effects import Effect
from .operations import (
    ClearOperation,
    CreateOperation,
    GraphTransferOperation,
    GraphWildcard,
    InsertOrDeleteDataOperation,
    LoadOperation,
    ModifyOperation,
    Operation,
)
from .problem_search import DryRunProblemSearch, WhereClause
from .staged import PendingQuadChanges
from .template_fragments import fill_template, serialize_insert_template
from .templates import GraphRef, reject_quads_with_placeholders
from .transfers import serialize_transfer, serialize_with_markers

Solution: TypeAlias = Mapping[str, Term | None]
_Rows: TypeAlias = Iterable[Iterable[Term | None]]
WhereSolverFunction: TypeAlias = Callable[[str, Mapping[str, Any]], _Rows]
# Takes Oxigraph's options for a clause, and is otherwise a `FigureSource`.
FigureReaderFunction: TypeAlias = Callable[[Mapping[str, Any], FigureRequest], tuple[Figures, ...] | None]

_UNBOUND_VARIABLE_MARKER = NamedNode(f"{placeholders.IRI_NAMESPACE}unbound")
_BLANK_NODE_VARIABLE_PREFIX = "triplewire_blank_"


class WhereClauseSolvers(NamedTuple):
    """The functions with which an `UpdateDeltaBuilder` evaluates WHERE clauses.

    Attributes:
        evaluate_select: Evaluates a SELECT, given its text and Oxigraph's options.
        dry_run_update: Executes an update and rolls it back, like `execute_dry_run`.
        yield_to_other_threads: Lets other threads use the store between batches of quads.
        large_values_block: The rows of a huge VALUES block that were cut out of the text.
    """

    evaluate_select: WhereSolverFunction
    dry_run_update: WhereSolverFunction
    yield_to_other_threads: Callable[[], None] | None = None
    large_values_block: LargeValuesBlock | None = None


def evaluate_select_query(
    store: OxigraphStore, sparql: str, options: Mapping[str, Any]
) -> Iterable[Iterable[Term | None]]:
    """Evaluate a SELECT on the calling thread, and return its solutions."""
    solutions = run_translated_query(store, sparql, options)
    assert isinstance(solutions, Solutions)
    return solutions


class _NeedsDryRunError(Exception):
    """Raised when a WHERE clause must see earlier changes of its update, so Oxigraph must run it and roll back."""


class UpdateDeltaBuilder:
    """A simulation of one update's operations that finds the quads they insert and delete, without writing.

    Args:
        store: The store, which is not changed.
        prologue: The declarations that the rows of a cut-out VALUES block need.
        operations: The request's operations, to which `authorize_operation` has been applied.
        base_iri: The default base IRI.
        rights: The client's rights, against which each quad is checked.
        solvers: Evaluate the WHERE clauses. By default the calling thread does, without a time limit.
        read_figures: Supplies the figures from which the joins are planned. By default Oxigraph orders them.
    """

    def __init__(  # noqa: PLR0917 - these are all its dependencies
        self,
        store: OxigraphStore,
        prologue: str,
        operations: Sequence[Operation],
        base_iri: str,
        rights: Rights = ALL_RIGHTS,
        solvers: WhereClauseSolvers | None = None,
        *,
        read_figures: FigureReaderFunction | None = None,
    ) -> None:
        (
            self._evaluate_select,
            self._dry_run_update,
            self._yield_gil,
            self._large_values_block,
        ) = solvers or WhereClauseSolvers(partial(evaluate_select_query, store), partial(execute_dry_run, store))
        self._store = store
        self._prologue = prologue
        self._operations = operations
        self._base_iri = base_iri
        self._rights = rights
        self._read_figures = read_figures
        self._pending_changes = PendingQuadChanges(store, rights, self._yield_gil)
        self._dry_run_solutions: dict[int, list[Solution]] | None = None

    def compute_delta(self, effects: list[Effect] | None = None) -> QuadDelta:
        """Simulate the operations in order, and return the quads and graphs that they add and remove overall.

        The list `effects` gets the effect of each operation.

        Raises:
            RequestError: An operation fails, because a graph is missing or already exists, or a term is too long.
            SyntaxError: Oxigraph rejects a WHERE clause.
        """
        try:
            return self._simulate_operations(effects)
        except _NeedsDryRunError:
            if self._large_values_block is not None:
                raise RequestTooLarge(
                    "a VALUES block of this size must be in the first operation that has a WHERE"
                ) from None
            self._dry_run_solutions = self._record_solutions_by_dry_run()
            self._pending_changes = PendingQuadChanges(self._store, self._rights, self._yield_gil)
            return self._simulate_operations(effects)

    def _record_solutions_by_dry_run(self) -> dict[int, list[Solution]]:
        """Run the update, roll it back, and return the WHERE solutions of each operation by the operation's index."""
        transfers = [operation for operation in self._operations if isinstance(operation, GraphTransferOperation)]
        sources = {transfer.source for transfer in transfers if self._has_inferred_triples(transfer.source)}
        operation_texts = [
            serialize_with_markers(operation, partial(_serialize_for_dry_run, self._translate, index), sources)
            if sources
            else _serialize_for_dry_run(self._translate, index, operation)
            for index, operation in enumerate(self._operations)
        ]
        base = next(
            (
                operation.base_declaration
                for operation in self._operations
                if isinstance(operation, ModifyOperation) and operation.base_declaration
            ),
            "",
        )
        text = f"{base} {' ; '.join(operation_texts)}"
        options: dict[str, Any] = {"base_iri": self._base_iri}
        if GEOMETRY_FUNCTION.value in text:
            clauses = map(_find_where_clause, self._operations)
            options[PROBLEM_SEARCH_OPTION] = DryRunProblemSearch(base, list(zip(clauses, operation_texts, strict=True)))
        try:
            rows = self._dry_run_update(text, options)
        except RuntimeError as error:
            raise _make_update_error(f"{error!s:.300}") from error
        solutions_by_operation: dict[int, list[Solution]] = defaultdict(list)
        for index, *values in check_memory_during(rows):
            assert isinstance(index, Literal)
            check_term_lengths(values)
            operation_index = int(index.value)
            pairs = zip(_list_dry_run_variables(self._operations[operation_index]), values, strict=True)
            solutions_by_operation[operation_index].append(
                {name: None if value == _UNBOUND_VARIABLE_MARKER else value for name, value in pairs}
            )
        return dict(solutions_by_operation)

    def _simulate_operations(self, effects: list[Effect] | None) -> QuadDelta:
        if effects is not None:
            effects[:] = [Effect(set(), set()) for _ in self._operations]
        for index, operation in enumerate(self._operations):
            self._pending_changes.effect = None if effects is None else effects[index]
            match operation:
                case InsertOrDeleteDataOperation():
                    self._simulate_insert_or_delete_data(index, operation)
                case ModifyOperation():
                    self._simulate_delete_insert_where(index, operation)
                case ClearOperation():
                    self._simulate_clear_or_drop(operation)
                case CreateOperation():
                    self._simulate_create_graph(operation)
                case GraphTransferOperation():
                    self._simulate_add_copy_or_move(operation)
                case LoadOperation():
                    raise AssertionError("documents are fetched before a plan is made")
        delta = self._pending_changes.build_delta()
        if effects is None and any(isinstance(operation, ClearOperation) for operation in self._operations):
            return keep_unchanged_blank_nodes(self._store, delta, self._rights, self._yield_gil)
        return delta

    def _simulate_insert_or_delete_data(self, index: int, operation: InsertOrDeleteDataOperation) -> None:
        values: Solution = {}
        if self._dry_run_solutions is not None and operation.quad_template.blank_node_variables:
            (values,) = self._dry_run_solutions[index]
        quads = operation.quad_template.instantiate_quads(values, DefaultGraph())
        if operation.is_insert:
            self._pending_changes.insert(reject_quads_with_placeholders(quads))
        else:
            self._pending_changes.delete(quads)

    def _simulate_delete_insert_where(self, index: int, operation: ModifyOperation) -> None:
        default_graph = operation.with_graph or DefaultGraph()
        delete, insert = operation.delete_template, operation.insert_template
        if delete is not None and insert is not None:
            raise_if_replace_is_invalid(operation.where_text)
        find_solutions = self._find_where_solutions(index, operation)
        if delete is not None:
            self._pending_changes.delete(fill_template(delete, find_solutions(), default_graph))
        if insert is not None:
            quads = fill_template(insert, find_solutions(), default_graph)
            self._pending_changes.insert(reject_quads_with_placeholders(quads))

    def _find_where_solutions(self, index: int, operation: ModifyOperation) -> Callable[[], Iterable[Solution]]:
        """Return a function that yields the solutions of a WHERE clause, once for each of the operation's templates."""
        if self._dry_run_solutions is not None:
            solutions = self._dry_run_solutions.get(index, [])
            return lambda: solutions
        if not self._pending_changes.is_empty:
            raise _NeedsDryRunError
        tables: Iterable[_Rows] = self._select_rows(operation)
        if operation.delete_template is not None and operation.insert_template is not None:
            tables = [list(check_memory_during(rows)) if isinstance(rows, Iterator) else rows for rows in tables]
        return partial(_convert_to_solutions, operation.template_variables, tables)

    def _select_rows(self, operation: ModifyOperation) -> Iterator[_Rows]:
        """Yield the rows of a WHERE clause, in one table for each batch of a huge VALUES block."""
        projection = " ".join([f"?{name}" for name in operation.template_variables]) or "(1 AS ?solution)"
        options = {"base_iri": self._base_iri, **_build_dataset_options(operation)}
        translated = self._translate(operation, operation.where_text)
        if GEOMETRY_FUNCTION.value in translated:
            options[PROBLEM_SEARCH_OPTION] = QueryProblemSearch(
                f"{operation.base_declaration} ASK {operation.where_text}",
                self._base_iri,
                merges_graphs=_merges_graphs(operation),
                large_values=None if self._large_values_block is None else (self._prologue, self._large_values_block),
            )
        for where in (
            [translated]
            if self._large_values_block is None
            else self._large_values_block.iter_where_clause_batches(translated)
        ):
            yield self._evaluate_select(
                f"{self._prologue} {operation.base_declaration} SELECT {projection} WHERE {where}", options
            )

    def _translate(self, operation: ModifyOperation, where: str) -> str:
        """Prepare the text of an operation's WHERE clause for Oxigraph."""
        read = self._read_figures
        return translate_pattern_for_oxigraph(
            where,
            merges_graphs=_merges_graphs(operation),
            find_figures=None if read is None else partial(read, _build_dataset_options(operation)),
        )

    def _simulate_clear_or_drop(self, operation: ClearOperation) -> None:
        if isinstance(operation.target_graph, GraphWildcard):
            targets: list[Any] = list(self._pending_changes.named_graphs())
            if operation.target_graph is GraphWildcard.ALL:
                targets.append(DefaultGraph())
        else:
            targets = [operation.target_graph]
            if not operation.silent:
                self._require_graph_exists(operation.target_graph)
        for graph in targets:
            if operation.is_drop:
                self._pending_changes.drop_graph(graph)
            else:
                self._pending_changes.clear_graph(graph)

    def _simulate_create_graph(self, operation: CreateOperation) -> None:
        if self._pending_changes.has_graph(operation.graph) and not operation.silent:
            raise _make_update_error(f"the graph {operation.graph} already exists")
        self._pending_changes.create_graph(operation.graph)

    def _simulate_add_copy_or_move(self, operation: GraphTransferOperation) -> None:
        """Add the effect of an ADD, COPY or MOVE to the pending changes (SPARQL 1.1 Update, 3.2.3 to 3.2.5).

        Nothing changes if both graphs are the same, or if the source does not exist. Inferred triples are left
        out.
        """
        source, target = operation.source, operation.target
        if source == target:
            return
        if not operation.silent and operation.sparql_keyword != "ADD":
            self._require_graph_exists(source)
        if not self._pending_changes.has_graph(source):
            return
        self._pending_changes.copy_graph(
            source,
            target,
            replaces_target=operation.sparql_keyword != "ADD",
            is_asserted_only=self._has_inferred_triples(source),
        )
        if operation.sparql_keyword == "MOVE":
            self._pending_changes.drop_graph(source)

    def _has_inferred_triples(self, graph: GraphRef) -> bool:
        """Return whether a graph can have inferred triples in the store."""
        return self._store.contains_named_graph(DerivedKind.INFERRED.name_graph(graph))

    def _require_graph_exists(self, graph: GraphRef) -> None:
        if not self._pending_changes.has_graph(graph):
            raise _make_update_error(f"the graph {graph} does not exist")


def _convert_to_solutions(variables: Sequence[str], tables: Iterable[_Rows]) -> Iterator[Solution]:
    for rows in tables:
        for row in rows:
            check_term_lengths(row)
            yield dict(zip(variables, row, strict=False))


def _make_update_error(reason: str) -> RequestError:
    return RequestError(f"the update failed: {reason}", code="update_failed")


def _serialize_for_dry_run(translate: Callable[..., str], index: int, operation: Operation) -> str:
    """Serialize an operation as SPARQL for a trial run that records WHERE solutions and is then rolled back.

    `translate` prepares a WHERE clause for Oxigraph, and `index` is the operation's position in the request.
    """
    match operation:
        case ModifyOperation():
            return _serialize_to_record_solutions(translate, index, operation)
        case InsertOrDeleteDataOperation(is_insert=True, quad_template=template) if template.blank_node_variables:
            return _serialize_to_record_solutions(translate, index, ModifyOperation(None, template, "{}"))
        case InsertOrDeleteDataOperation(insert, template):
            return f"{'INSERT' if insert else 'DELETE'} DATA {{ {template.to_sparql('')} }}"
        case ClearOperation(target, drop, silent):
            return f"{'DROP' if drop else 'CLEAR'} {_format_silent_keyword(silent)} {_format_graph_reference(target)}"
        case CreateOperation(graph, silent):
            return f"CREATE {_format_silent_keyword(silent)} {_format_graph_reference(graph)}"
        case GraphTransferOperation():
            return serialize_transfer(operation)
        case LoadOperation():
            raise AssertionError("documents are fetched before a plan is made")


def _serialize_to_record_solutions(translate: Callable[..., str], index: int, operation: ModifyOperation) -> str:
    """Return the text of an operation whose WHERE clause also creates its blank nodes and records each solution."""
    blanks = operation.insert_template.blank_node_variables if operation.insert_template is not None else ()
    blank_bindings = [
        f"BIND({NEW_BLANK_NODE_FUNCTION_IRI}({position}) AS ?{_BLANK_NODE_VARIABLE_PREFIX}{name[1:]})"
        for position, name in enumerate(blanks)
    ]
    values = [f"COALESCE(?{name}, <{_UNBOUND_VARIABLE_MARKER.value}>)" for name in operation.template_variables]
    values += [f"?{_BLANK_NODE_VARIABLE_PREFIX}{name[1:]}" for name in blanks]
    arguments = ", ".join([str(index), *values])
    projection = " ".join(f"?{name}" for name in operation.template_variables) or "(1 AS ?triplewire_solution)"
    record_call = f"BIND({RECORD_SOLUTION_FUNCTION_IRI}({arguments}) AS ?triplewire_noted)"
    parts = [f"WITH {operation.with_graph}"] if operation.with_graph is not None else []
    if operation.delete_template is not None:
        parts.append(f"DELETE {{ {operation.delete_template.to_sparql('')} }}")
    later_operations: list[str] = []
    if operation.insert_template is not None:
        insert_clause, later_operations = serialize_insert_template(
            operation.insert_template, _BLANK_NODE_VARIABLE_PREFIX, operation.with_graph
        )
        parts.append(insert_clause)
    using, where = _build_using_clauses(operation)
    where = translate(operation, where)
    parts += using
    parts.append(f"WHERE {{ {{ SELECT {projection} WHERE {where} }} {' '.join(blank_bindings)} {record_call} }}")
    return " ; ".join([" ".join(parts), *later_operations])


def _list_dataset_graphs(operation: ModifyOperation) -> tuple[list[GraphRef], list[NamedNode]]:
    """Return the default and the named graphs to which USING or the client's rights restrict WHERE, each once."""
    visible = operation.visible_graphs
    return (
        list(dict.fromkeys(operation.using_graphs if visible is None else visible.default_graphs)),
        list(dict.fromkeys(operation.using_named_graphs if visible is None else visible.named_graphs)),
    )


def _merges_graphs(operation: ModifyOperation) -> bool:
    return len(_list_dataset_graphs(operation)[0]) > 1


def _find_where_clause(operation: Operation) -> WhereClause | None:
    if not isinstance(operation, ModifyOperation):
        return None
    using, pattern = _build_using_clauses(operation)
    with_clause = "" if operation.with_graph is None else f"WITH {operation.with_graph}"
    return WhereClause(pattern, with_clause, " ".join(using), _merges_graphs(operation))


def _build_dataset_options(operation: ModifyOperation) -> dict[str, Any]:
    """Return the options that give Oxigraph the dataset of an operation's WHERE clause."""
    default_graphs, named_graphs = _list_dataset_graphs(operation)
    if operation.visible_graphs is not None or default_graphs or named_graphs:
        return {"default_graph": default_graphs, "named_graphs": named_graphs}
    return {} if operation.with_graph is None else {"default_graph": operation.with_graph}


def _build_using_clauses(operation: ModifyOperation) -> tuple[list[str], str]:
    """Return an operation's USING and USING NAMED clauses, and its WHERE clause restricted to visible graphs."""
    default_graphs, named_graphs = _list_dataset_graphs(operation)
    if operation.visible_graphs is not None:
        if DefaultGraph() in default_graphs:  # USING can't name the default graph
            return [], restrict_named_graphs(operation.where_text, operation.visible_graphs.named_graphs)
        default_graphs = default_graphs or [UNREADABLE_GRAPH_PLACEHOLDER]
    using = [f"USING {graph}" for graph in default_graphs] + [f"USING NAMED {graph}" for graph in named_graphs]
    return using, operation.where_text


def _list_dry_run_variables(operation: Operation) -> tuple[str, ...]:
    if isinstance(operation, InsertOrDeleteDataOperation):
        return operation.quad_template.blank_node_variables
    assert isinstance(operation, ModifyOperation)
    return (
        *operation.template_variables,
        *(operation.insert_template.blank_node_variables if operation.insert_template is not None else ()),
    )


def _format_silent_keyword(silent: bool) -> str:
    return "SILENT" if silent else ""


def _format_graph_reference(graph: GraphRef | GraphWildcard) -> str:
    if isinstance(graph, GraphWildcard):
        return graph.value
    return f"GRAPH {graph}" if isinstance(graph, NamedNode) else "DEFAULT"
