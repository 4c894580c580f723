"""The general planner, which computes the delta of any update without changing the store.

It parses the text into operations (operations.py), applies the client's rights to them (authorization.py), fetches the
documents that LOAD names, and stages the operations one by one (plan.py).
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from functools import partial
from typing import Any, Protocol

from pyoxigraph import NamedNode, Quad

from triplewire.broker.errors import CannotRunInline, MalformedRequest, RequestError
from triplewire.broker.model import QuadDelta, Term, Update
from triplewire.broker.readers.dry_run import execute_dry_run
from triplewire.broker.sparql.internal_graphs import add_graph_filters
from triplewire.broker.sparql.joins.figures import FigureRequest, Figures
from triplewire.broker.sparql.long_values import LargeValuesBlock
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.prologue import end_of_declarations, format_prefix_declarations

from .authorization import authorize_operation, silence_hidden_graphs
from .effects import Effect
from .operations import (
    InsertOrDeleteDataOperation,
    LoadOperation,
    ModifyOperation,
    Operation,
    UpdateOperationParser,
)
from .plan import UpdateDeltaBuilder, WhereClauseSolvers, evaluate_select_query
from .templates import QuadTemplate


class UpdateFigures(Protocol):
    """The source of the figures from which one update's WHERE clauses are planned."""

    figures: list[tuple[Figures, ...] | None]  # the results of `read` so far

    def read(self, options: Mapping[str, Any], request: FigureRequest) -> tuple[Figures, ...] | None:
        """Return the cached figures of a clause that Oxigraph will evaluate with these options, without waiting."""

    def poll_for_better_figures(self) -> bool:
        """Return whether `read` would now give better figures. The result is true at most once."""


class BetterPlanAvailable(Exception):
    """Raised to stop a slow WHERE clause, because the figures that its plan lacked have arrived."""


class WhereClauseEvaluator(Protocol):
    """Evaluator of the WHERE clauses of updates within the broker's time limits."""

    is_on_event_loop: bool  # whether the update runs on the event loop, and so must not start anything slow

    def make_where_clause_solver(
        self, update: str, figures: UpdateFigures | None = None
    ) -> Callable[..., Iterable[Iterable[Term | None]]]:
        """Return a function that evaluates the WHERE clauses of one update under a common deadline.

        The function raises `BetterPlanAvailable` if a clause is slow and better `figures` have arrived.
        """

    def release_store_lock(self) -> contextlib.AbstractContextManager[None]:
        """Release the store lock for a slow block that does not use the store."""

    def release_store_lock_briefly(self) -> None:
        """Release the store lock briefly, so that a waiting thread can fork a reader process."""


class GeneralUpdatePlanner:
    """A planner that computes the quads that any SPARQL update adds and removes, without writing them.

    Args:
        base_iri: The default base IRI.
        prefixes: The default prefixes.
        load_document: Fetches the quads of a URL for LOAD.
        where_evaluator: Evaluates WHERE clauses. Without it they are evaluated on the calling thread, without a time
            limit.
        create_figure_reader: Creates the source of figures for one update. Without it, Oxigraph orders the joins.
    """

    def __init__(
        self,
        base_iri: str,
        prefixes: Mapping[str, str],
        load_document: Callable[[str], list[Quad]],
        where_evaluator: WhereClauseEvaluator | None = None,
        create_figure_reader: Callable[[], UpdateFigures] | None = None,
    ) -> None:
        self._create_figure_reader = create_figure_reader
        self._load_document = load_document
        self._where_evaluator = where_evaluator
        self._base_iri = base_iri
        self._default_prefix_declarations = format_prefix_declarations(prefixes)
        self._parser = UpdateOperationParser(prefixes, base_iri)

    def compute_delta(
        self,
        store: OxigraphStore,
        update: Update,
        long_values: LargeValuesBlock | None = None,
        effects: list[Effect] | None = None,
    ) -> QuadDelta:
        """Return the quads that an update would insert and delete. The caller has checked it against the limits.

        `long_values` holds the rows of a huge VALUES block, if they were cut out of the text. The list `effects` gets
        the effect of each operation.

        Raises:
            RequestError: The text is not an update, or one of its operations fails.
            SyntaxError: Oxigraph rejects a term or a pattern.
        """
        operations = self._parser.parse(update.sparql)
        evaluator = self._where_evaluator
        is_inline = evaluator is not None and evaluator.is_on_event_loop
        if is_inline and not all(isinstance(operation, InsertOrDeleteDataOperation) for operation in operations):
            raise CannotRunInline  # the other operations may scan or load a whole graph
        authorize = silence_hidden_graphs if update.is_trusted else authorize_operation
        authorized = [
            authorize(apply_using_graph_parameters(operation, update), update.rights) for operation in operations
        ]
        resolved = [_hide_internal_graphs(self._convert_load_to_insert_data(operation)) for operation in authorized]
        figures = None if self._create_figure_reader is None else self._create_figure_reader()
        if evaluator is None:
            solvers = WhereClauseSolvers(
                partial(evaluate_select_query, store), partial(execute_dry_run, store), None, long_values
            )
        else:
            solve = evaluator.make_where_clause_solver(update.sparql, figures)
            solvers = WhereClauseSolvers(
                solve, partial(solve, is_dry_run=True), evaluator.release_store_lock_briefly, long_values
            )
        prologue = ""
        if long_values is not None:  # the rows were not parsed, so their prefixed names need the declarations
            prologue = f"{self._default_prefix_declarations} {update.sparql[: end_of_declarations(update.sparql)]}"
        create_builder = partial(
            UpdateDeltaBuilder,
            store,
            prologue,
            operations=resolved,
            base_iri=self._base_iri,
            rights=update.planning_rights,
            solvers=solvers,
            read_figures=None if figures is None else figures.read,
        )
        with contextlib.suppress(BetterPlanAvailable):
            return create_builder().compute_delta(effects)
        return create_builder().compute_delta(effects)

    def _convert_load_to_insert_data(self, operation: Operation) -> Operation:
        """Replace a LOAD with an INSERT DATA of its document. Return other operations unchanged."""
        if not isinstance(operation, LoadOperation):
            return operation
        try:
            with (
                contextlib.nullcontext()
                if self._where_evaluator is None
                else self._where_evaluator.release_store_lock()
            ):
                quads = self._load_document(operation.document_iri.value)
        except RequestError:
            if not operation.silent:  # SILENT also covers a host that is not allowed.
                raise
            quads = []
        return InsertOrDeleteDataOperation(
            is_insert=True, quad_template=QuadTemplate.from_triples(quads, operation.target_graph)
        )


def apply_using_graph_parameters(operation: Operation, update: Update) -> Operation:
    """Turn the request's `using-graph-uri` and `using-named-graph-uri` into the operation's USING clauses."""
    if not isinstance(operation, ModifyOperation) or not (update.using_graphs or update.using_named_graphs):
        return operation
    if operation.has_dataset_clause:
        raise MalformedRequest(
            "the update has USING or WITH and the request has using-graph-uri: "
            "the dataset must be given in one place (SPARQL 1.1 Protocol 2.2.3)"
        )
    return replace(
        operation,
        using_graphs=tuple(NamedNode(graph) for graph in update.using_graphs),
        using_named_graphs=tuple(NamedNode(graph) for graph in update.using_named_graphs),
    )


def _hide_internal_graphs(operation: Operation) -> Operation:
    """Keep the variables of an operation from matching internal graphs. The other planners decline to read those."""
    if isinstance(operation, ModifyOperation) and not operation.using_named_graphs:
        return replace(operation, where_text=add_graph_filters(operation.where_text))
    return operation
