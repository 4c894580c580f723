"""Prepared updates: the fast planner for operations that are sent again and again with other terms.

Theory of operation. A request is split into operations, and each of those into its shape and its terms (`split.py`).
An input has done that already. The first operation of a shape is checked by the guard, parsed, and compiled to a
`PreparedOperation`: its WHERE clause becomes index lookups (`where_stages.py`), and each quad of its templates four
indexes into a solution. The operations then run in order on an overlay of the store (`overlay.py`), so each sees the
changes of the earlier ones. The rows of a VALUES block belong to one operation, and all see the same state.

The graphs of `using-graph-uri` and `using-named-graph-uri` are not part of a shape, because each client may have its
own. The overlay holds them, and a slot holds the WHERE clause's default graph.

A WHERE clause can have:

- Triple patterns whose subject or object is a constant or is already bound, also in OPTIONAL and in GRAPH. `WITH` is
  allowed, but property paths, blank nodes and `USING` are not. A request with `using-graph-uri` or
  `using-named-graph-uri` must list the graphs that the patterns read, with at most one default graph.
- One VALUES block at its start.
- BIND and FILTER with the expressions of `sparql.expressions.compiler`. Inside GRAPH, a BIND must end a block that
  starts the clause.

A request can have up to 50,000 readings.

This planner refuses nothing. If an update is unsupported or invalid, may exceed a limit or the client's rights, or uses
up its budget of steps, the planner declines, and the general planner computes the delta or the error.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any, TypeAlias

from pyoxigraph import BlankNode, Literal, NamedNode, Quad

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.errors import MalformedRequest, RequestError
from triplewire.broker.model import QuadDelta, Update
from triplewire.broker.sparql import placeholders, tree
from triplewire.broker.sparql.expressions.compiler import Slots
from triplewire.broker.sparql.guard import JENA_EXTENSION_IRI_SUBSTRINGS, ComplexityMeter
from triplewire.broker.sparql.network_access import restrict_remote_access
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.parser import parse_update
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.shapes import SparqlTextShape, constants_match_lexer_tokens
from triplewire.broker.values.namespaces import XSD

from .canonical import canonicalize_literal
from .effects import Effect
from .general_planner import WhereClauseEvaluator
from .overlay import DEFAULT_GRAPH, NeedsGeneralPlannerError, StoreOverlay
from .split import COSTLIEST_LITERAL, SplitOperation, SplitUpdateText, split_update
from .template_fragments import split_template
from .templates import QuadTemplate, TemplateTerm, TemplateVariable, parse_template_term
from .validation import parse_absolute_iri
from .where_stages import MAX_SOLUTIONS, NOW, QuadSlots, SlotTable, Stage, WhereClauseCompiler

# A quad of a template and, if a lookup has the same object, that lookup's pattern and the slot of its match.
_QuadToBuild: TypeAlias = tuple[QuadSlots, tuple[QuadSlots, int] | None]

_MAX_UPDATE_CHARS = 32 * 1024 * 1024
# A step takes about 2 µs. An update that does much more work than its size suggests is evaluated in a reader process,
# which can be killed.
_BASE_STEPS, _STEPS_PER_OPERATION_OR_ROW, _MAX_STEPS = 50_000, 100, 2_500_000
_OPERATIONS_PER_LOCK_RELEASE = 256
_MAX_STEPS_ON_EVENT_LOOP = 2_000
_MAX_SLOTS = 256  # each solution is a list of this length
_MAX_CACHED_SHAPES = 512  # applications have a few dozen updates
_MAX_NEW_SHAPES_PER_UPDATE = 16  # an update with more is unlikely to be repeated
_SUBSTRINGS_FOR_GENERAL_PLANNER = (*JENA_EXTENSION_IRI_SUBSTRINGS, placeholders.IRI_NAMESPACE)
_WHERE_DEFAULT_GRAPH = TemplateVariable("USING ()")  # no variable of a client has this name
_XSD_DATE_TIME = NamedNode(f"{XSD}dateTime")
_SUBJECT_TYPES = (NamedNode, BlankNode)
_SHAPE_KIND_BY_TERM_TYPE: dict[type, str] = {NamedNode: "<", Literal: '"'}


class PreparedUpdatePlanner:
    """A fast planner for sequences of DELETE/INSERT and data operations whose shapes recur. It is not thread-safe."""

    def __init__(
        self, config: SparqlConfig, limits: LimitsConfig, evaluator: WhereClauseEvaluator | None = None
    ) -> None:
        self._config = config
        self._limits = limits
        self._evaluator = evaluator
        self._default_prologue = Prologue.get_cached(config.base_iri, config.prefixes)
        self._compile_cached = lru_cache(_MAX_CACHED_SHAPES)(self._compile)
        self._new_shape_count = 0  # in the current update

    def compute_delta(
        self,
        store: OxigraphStore,
        update: Update,
        effects: list[Effect] | None = None,
        start: QuadDelta | None = None,
    ) -> QuadDelta | None:
        """Return the quads that an update would change, or None if it needs the general planner.

        The update runs after the changes in `start`, which the result then includes.
        """
        text = update.sparql
        if len(text) > _MAX_UPDATE_CHARS:
            return None
        for substring in _SUBSTRINGS_FOR_GENERAL_PLANNER:
            if substring in text:
                return None
        try:
            operations = (
                text.operations if type(text) is SplitUpdateText else split_update(text, self._default_prologue)
            )
            overlay = StoreOverlay(store, update.planning_rights, self._grant_steps(operations), len(operations) > 1)
            if update.using_graphs or update.using_named_graphs:
                default_graphs = list(map(parse_absolute_iri, update.using_graphs))
                overlay.restrict_dataset(default_graphs, set(map(parse_absolute_iri, update.using_named_graphs)))
            if start is not None:
                overlay.start_with(start)
            for count, (prepared, operation) in enumerate(self._prepare(operations), 1):
                deleted, inserted = prepared.run(operation, overlay)
                if effects is not None:
                    effects.append(Effect(deleted, inserted))
                if not count % _OPERATIONS_PER_LOCK_RELEASE and self._evaluator is not None:
                    self._evaluator.release_store_lock_briefly()
        except (NeedsGeneralPlannerError, MalformedRequest, ValueError):
            return None
        return overlay.build_delta()

    def _grant_steps(self, operations: Sequence[SplitOperation]) -> int:
        if self._evaluator is not None and self._evaluator.is_on_event_loop:
            return _MAX_STEPS_ON_EVENT_LOOP
        size = sum([len(operation.values_rows) or 1 for operation in operations])
        return min(_BASE_STEPS + _STEPS_PER_OPERATION_OR_ROW * size, _MAX_STEPS)

    def _prepare(self, operations: Sequence[SplitOperation]) -> list[tuple[PreparedOperation, SplitOperation]]:
        """Pair each operation with its compiled shape."""
        pairs = []
        self._new_shape_count = 0
        for operation in operations:
            rows = operation.values_rows
            prepared = self._compile_cached(operation.prologue, operation.shape, not rows, *map(type, operation.terms))
            if prepared is None:
                raise NeedsGeneralPlannerError
            pairs.append((prepared, operation))
        return pairs

    def _compile(self, prologue: str, text: str, has_no_rows: bool, *term_types: type) -> PreparedOperation | None:
        self._new_shape_count += 1
        if self._new_shape_count > _MAX_NEW_SHAPES_PER_UPDATE:
            raise NeedsGeneralPlannerError  # which, unlike None, is not cached
        if type(None) in term_types or len(term_types) > _MAX_SLOTS:
            return None
        shape = SparqlTextShape(prologue, text, tuple([_SHAPE_KIND_BY_TERM_TYPE[type_] for type_ in term_types]))
        example = shape.build_example_text()
        try:
            ComplexityMeter(self._limits).measure_and_check_limits(
                shape.fill_in_constants(COSTLIEST_LITERAL if type_ is Literal else "<urn:x>" for type_ in term_types)
            )
            if not constants_match_lexer_tokens(shape) or restrict_remote_access(example, self._config) != example:
                return None
            match parse_update(example, self._default_prologue, shape.constant_indexes_by_offset()).syntax_tree:
                case [tree.DataUpdate() | tree.ModifyUpdate(using_graphs=[], using_named_graphs=[]) as node]:
                    prepared = PreparedOperation.compile(node, len(term_types), self._config.base_iri)
                    return prepared if has_no_rows != bool(prepared.values_slots) else None
        except (NeedsGeneralPlannerError, RequestError, SyntaxError, ValueError, RecursionError):
            pass
        return None


@dataclass(frozen=True, slots=True)
class PreparedOperation:
    """A DELETE/INSERT or a data operation, compiled once to run with different terms."""

    initial_values: Slots  # of the slots after the parameters
    values_slots: Sequence[int]
    now_slot: int | None
    default_graph_slot: int | None  # of the WHERE clause; None with WITH
    where_stages: Sequence[Stage]
    blank_node_slots: Sequence[int]
    delete_template: Sequence[_QuadToBuild]
    insert_template: Sequence[_QuadToBuild]
    quads_per_solution: int  # of those two templates, which lack the shared fragments
    shared_delete_fragments: Sequence[_SharedFragment]
    shared_insert_fragments: Sequence[_SharedFragment]

    @classmethod
    def compile(
        cls, node: tree.DataUpdate | tree.ModifyUpdate, parameter_count: int, base_iri: str
    ) -> PreparedOperation:
        """Compile an operation that was parsed with placeholders for its terms.

        Raises:
            NeedsGeneralPlannerError: The operation is unsupported.
            SyntaxError: Oxigraph rejects one of its terms.
        """
        if isinstance(node, tree.DataUpdate):
            deleted, inserted = (None, node.data) if node.is_insert else (node.data, None)
            node = tree.ModifyUpdate(deleted, inserted, tree.GroupGraphPattern(), "")
        graph: TemplateTerm = (
            DEFAULT_GRAPH if node.with_graph is None else parse_template_term(node.with_graph, base_iri)
        )
        table = SlotTable(parameter_count)
        compiler = WhereClauseCompiler(table, base_iri)
        default_graph_slot = table.find_slot(_WHERE_DEFAULT_GRAPH) if node.with_graph is None else None
        stages = compiler.compile(node.where, _WHERE_DEFAULT_GRAPH if node.with_graph is None else graph)
        delete, insert = [
            QuadTemplate.from_quad_block(block or tree.QuadBlock(()), base_iri)
            for block in (node.delete_template, node.insert_template)
        ]
        delete, delete_fragments = split_template(delete)
        insert, insert_fragments = split_template(insert)
        shared_delete_fragments = [_SharedFragment(fragment, table, graph) for fragment in delete_fragments]
        shared_insert_fragments = [_SharedFragment(fragment, table, graph) for fragment in insert_fragments]
        delete_slots = [table.find_quad_slots(quad, graph) for quad in delete.quads]
        insert_slots = [table.find_quad_slots(quad, graph) for quad in insert.quads]
        if delete.blank_node_variables or parameter_count + len(table.initial_values) > _MAX_SLOTS:
            raise NeedsGeneralPlannerError
        return cls(
            initial_values=table.initial_values,
            values_slots=compiler.values_slots,
            now_slot=table.slot_by_term.get(NOW),
            default_graph_slot=default_graph_slot,
            where_stages=stages,
            blank_node_slots=[table.find_slot(TemplateVariable(name)) for name in insert.blank_node_variables],
            delete_template=[(quad, compiler.lookups_by_object_slot.get(quad[2])) for quad in delete_slots],
            insert_template=[(quad, None) for quad in insert_slots],
            quads_per_solution=len(delete_slots) + len(insert_slots),
            shared_delete_fragments=shared_delete_fragments,
            shared_insert_fragments=shared_insert_fragments,
        )

    def run(self, operation: SplitOperation, overlay: StoreOverlay) -> tuple[set[Quad], set[Quad]]:
        """Apply the operation with the terms of `operation` to an overlay. Return the deleted and the inserted quads.

        Raises:
            NeedsGeneralPlannerError, ValueError: The general planner must compute the delta.
        """
        slots = self._fill_slots(operation, overlay)
        solutions = self._start_solutions(slots, operation.values_rows, overlay) if self.values_slots else [slots]
        for stage in self.where_stages:
            solutions = stage(solutions, overlay)
        overlay.reserve_quads(len(solutions) * self.quads_per_solution)
        for slot in self.blank_node_slots:
            for slots in solutions:
                slots[slot] = BlankNode()
        deleted, graphs = _fill_template(self.delete_template, solutions)
        for fragment in self.shared_delete_fragments:
            fragment.fill(solutions, overlay, deleted, graphs)
        if deleted:
            overlay.delete(deleted, graphs)
        inserted, graphs = _fill_template(self.insert_template, solutions)
        for fragment in self.shared_insert_fragments:
            fragment.fill(solutions, overlay, inserted, graphs)
        if inserted:
            overlay.insert(inserted, graphs)
        return deleted, inserted

    def _fill_slots(self, operation: SplitOperation, overlay: StoreOverlay) -> Slots:
        slots = [*operation.terms, *self.initial_values]
        if self.default_graph_slot is not None:
            slots[self.default_graph_slot] = overlay.default_graph
        elif overlay.default_graph is not DEFAULT_GRAPH:
            raise NeedsGeneralPlannerError  # WITH beside the parameters is an error (SPARQL 1.1 Protocol, 2.2.3)
        if self.now_slot is not None:
            now = Literal(f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S.%f}Z", datatype=_XSD_DATE_TIME)
            slots[self.now_slot] = canonicalize_literal(now)
        return slots

    def _start_solutions(self, slots: Slots, rows: Sequence[Sequence[Any]], overlay: StoreOverlay) -> list[Slots]:
        if len(rows) > MAX_SOLUTIONS:
            raise NeedsGeneralPlannerError
        overlay.spend(len(rows))
        solutions = []
        for row in rows:
            for slot, term in zip(self.values_slots, row, strict=True):
                slots[slot] = term
            solutions.append(slots.copy())
        return solutions


class _SharedFragment:
    """A compiled fragment of a template that many solutions may fill in the same way (`template_fragments.py`)."""

    def __init__(self, fragment: QuadTemplate, table: SlotTable, graph: TemplateTerm) -> None:
        self._template = [(table.find_quad_slots(quad, graph), None) for quad in fragment.quads]
        self._variable_slots = [table.find_slot(TemplateVariable(name)) for name in fragment.variables]

    def fill(self, solutions: list[Slots], overlay: StoreOverlay, quads: set[Quad], graphs: list[Any]) -> None:
        """Add the fragment's quads for all solutions to `quads`, and their graphs to `graphs`."""
        if len(solutions) > 1:
            overlay.spend(len(solutions))
            solution_by_values = {tuple([slots[slot] for slot in self._variable_slots]): slots for slots in solutions}
            solutions = list(solution_by_values.values())
        overlay.reserve_quads(len(solutions) * len(self._template))
        new_quads, new_graphs = _fill_template(self._template, solutions)
        quads.update(new_quads)
        graphs.extend(new_graphs)


def _fill_template(template: Sequence[_QuadToBuild], solutions: list[Slots]) -> tuple[set[Quad], list[Any]]:
    """Return the quads of a template for all solutions, and their graphs, possibly with repetitions.

    A quad with an unbound or illegal term is left out (SPARQL 1.1 Update, 3.1.3).
    """
    quads = []
    graphs: list[Any] = []
    for (subject_slot, predicate_slot, object_slot, graph_slot), lookup in template:
        for slots in solutions:
            subject, predicate, graph = slots[subject_slot], slots[predicate_slot], slots[graph_slot]
            if (
                lookup is not None
                and slots[lookup[1]] is not None
                and slots[lookup[0][0]] is subject
                and slots[lookup[0][1]] is predicate
                and slots[lookup[0][3]] is graph
            ):
                quads.append(slots[lookup[1]])  # pyoxigraph takes 2 µs to build a quad with a literal
            elif slots[object_slot] is None or type(predicate) is not NamedNode or type(subject) not in _SUBJECT_TYPES:
                continue
            elif graph is DEFAULT_GRAPH:
                quads.append(Quad(subject, predicate, slots[object_slot]))  # passing it would double the time
            elif type(graph) is NamedNode:
                quads.append(Quad(subject, predicate, slots[object_slot], graph))
            else:
                raise NeedsGeneralPlannerError
            if not graphs or graph is not graphs[-1]:
                graphs.append(graph)
    return set(quads), graphs
