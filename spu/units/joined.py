"""The added and removed solutions of a basic graph pattern, found by joining outward from the changed quads.

A basic graph pattern has no negation. So an added solution uses an inserted quad and holds after the write,
and a removed solution uses a deleted quad and held before it. Each changed quad is therefore bound to each triple
pattern that it matches, and the other patterns are looked up in the store. That would find a solution once for each
of its changed quads. To find it only once, the patterns are ordered, and a join that starts at one pattern skips
changed quads in all earlier patterns.

Several patterns with the same subject form a *star*. One lookup costs as much as reading three quads, so a
star reads all of its subject's quads at once, and starts one join for all changed quads of that subject. Stars are
ordered like patterns, and follow the same rule: no changed quads in earlier stars.

The order of the remaining lookups is planned in advance: next is always the pattern with the most bound positions.

Variables are numbered, and a partial solution is a list with one *slot* for each.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from collections.abc import Set as AbstractSet
from itertools import islice
from operator import itemgetter
from typing import Any, NamedTuple, TypeAlias

from pyoxigraph import Literal, NamedNode, Quad, Triple

from triplewire.broker.errors import RequestTooLarge, TimeBudgetExceeded
from triplewire.broker.model import DatasetView, GraphName, QuadDelta, QuadMatcher, Row, Term, new_row_counter
from triplewire.broker.sparql.join_order import TermBinding, pattern_selectivity
from triplewire.spu.analysis.analysis import BasicGraphPattern
from triplewire.spu.analysis.occurrence import GraphSet

from .unit import EvaluationStrategy

SubjectProperties: TypeAlias = dict[Term | None, list[tuple[Term, bool]]]
PartialSolution: TypeAlias = list[Term | None]
SubjectAndGraph: TypeAlias = tuple[Term, GraphName]
# The changed quads of each subject: predicate, object, and the join starts that the quad can match.
ChangedQuadsBySubject: TypeAlias = dict[SubjectAndGraph, list[tuple[Term, Term, list["_JoinStartPattern"]]]]

# A star reads all quads of its subject at once if there are at most this many.
_MAX_PREFETCHED_QUADS = 32
_QUAD_BATCH_SIZE = 1024  # changed quads per batch, if those of one subject need not be processed together
_INVALID_SUBJECT_TERM_TYPES = (Literal, Triple)
# The steps that a join may take. This corresponds roughly to the core's time budget for a query.
_BASE_JOIN_STEP_BUDGET, _JOIN_STEP_BUDGET_PER_QUAD = 10_000, 20


class _TermOrVariableIndex(NamedTuple):
    """One position of a triple pattern: a constant term (with index -1), or the index of a variable."""

    term: Term | None
    variable_index: int


_NumberedVariablePattern: TypeAlias = tuple[_TermOrVariableIndex, _TermOrVariableIndex, _TermOrVariableIndex]


class _JoinStep(NamedTuple):
    """One lookup in a join: a triple pattern, and the variables that its matching quads bind."""

    subject: _TermOrVariableIndex
    predicate: _TermOrVariableIndex
    object: _TermOrVariableIndex
    variables_to_bind: tuple[tuple[int, int], ...]
    repeated_variable_positions: tuple[tuple[int, int], ...]  # pairs of positions that hold the same variable
    skips_changed_quads: bool
    is_in_same_subject_group: (
        bool  # the subject is bound and shared with other patterns, and the predicate is a constant
    )


class _SameSubjectPatterns(NamedTuple):
    """Two or more patterns with the same subject and constant predicates, and the join steps that follow them."""

    first_pattern_index: int
    subject: _TermOrVariableIndex
    # Each is a predicate with the object's term and slot. Constant objects come first.
    patterns: tuple[tuple[Term, Term | None, int], ...]
    remaining_join_steps: tuple[_JoinStep, ...]


class _JoinStartPattern(NamedTuple):
    """A triple pattern at which a changed quad can start a join, and the lookups that follow it."""

    constants_by_position: tuple[tuple[int, Term], ...]
    variables_to_bind: tuple[tuple[int, int], ...]
    repeated_variable_positions: tuple[tuple[int, int], ...]
    remaining_join_steps: tuple[_JoinStep, ...]
    same_subject_patterns: _SameSubjectPatterns | None


class ChangedRowJoinFinder:
    """Finder of the solutions that a write adds to or removes from a basic graph pattern.

    It joins outward from the changed quads, and stores nothing between writes.
    """

    evaluation_strategy = EvaluationStrategy.JOINED

    def __init__(self, pattern: BasicGraphPattern, max_rows: int) -> None:
        """Plan the joins for a pattern. One write may add or remove at most `max_rows` solutions."""
        names = dict.fromkeys(
            position for triple in pattern.triples for position in triple if isinstance(position, str)
        )
        graphs = pattern.graphs
        self._graphs = graphs
        method = "one pattern" if len(pattern.triples) == 1 else "joined from the change outwards"
        self.strategy_description = f"{method}, no query needed"
        self._binds_graph_variable = graphs.matches_each_graph_separately
        slots = {name: slot for slot, name in enumerate(names)}
        projected_slots = {name: slot for name, slot in slots.items() if not name.startswith("_:")}
        if graphs.graph_variable is not None:
            projected_slots[graphs.graph_variable.value] = len(slots)
        self.column_indexes = {name: position for position, name in enumerate(projected_slots)}
        self._project_solution_to_row = _make_solution_projector(tuple(projected_slots.values()))
        self._empty_solution: PartialSolution = [None] * (len(slots) + 1)  # the last slot is for the graph
        self._max_changed_rows = max_rows
        self._removed_rows = new_row_counter()
        self._prefetched_subject_properties: (
            tuple[ChangedQuadsBySubject, dict[SubjectAndGraph, SubjectProperties | None]] | None
        ) = None
        # The join starts that a quad can match, by its predicate. None is for patterns whose predicate is a
        # variable.
        self._start_patterns_by_predicate: dict[Term | None, list[_JoinStartPattern]] = {}
        starts = _plan_join_from_each_pattern([_number_pattern_variables(triple, slots) for triple in pattern.triples])
        self._has_same_subject_patterns = any(start.same_subject_patterns is not None for _, start in starts)
        self._single_pattern_matcher = (
            _SinglePatternMatcher(starts[0][1], graphs, projected_slots.values()) if len(starts) == 1 else None
        )
        starts_for_any = [start for predicate, start in starts if predicate is None]
        for predicate in {predicate for predicate, _ in starts}:
            matching_starts = [
                start
                for start_predicate, start in starts
                if start_predicate == predicate and start_predicate is not None
            ]
            self._start_patterns_by_predicate[predicate] = [*matching_starts, *starts_for_any]

    def before_write(self, delta: QuadDelta | None, dataset: DatasetView) -> None:
        """Find the solutions that the write will remove, and prefetch the quads of the inserted subjects."""
        assert delta is not None, "joins are only used with a store that reports exact deltas"
        self._removed_rows = (
            self.find_solutions_using_quads(delta.deleted, dataset) if delta.deleted else new_row_counter()
        )
        self._prefetched_subject_properties = None
        if self._has_same_subject_patterns and delta.inserted:
            changed = self._group_quads_by_subject(delta.inserted)
            self._prefetched_subject_properties = (
                changed,
                _subject_properties_after_write(changed, delta.deleted, dataset.match_quads),
            )

    def after_write(self, delta: QuadDelta | None, dataset: DatasetView) -> tuple[Counter[Row], Counter[Row]]:
        """Find the solutions that the write has added, and return them with the removed ones."""
        assert delta is not None, "joins are only used with a store that reports exact deltas"
        removed, self._removed_rows = self._removed_rows, new_row_counter()
        prefetched, self._prefetched_subject_properties = self._prefetched_subject_properties, None
        if prefetched is None:
            return self.find_solutions_using_quads(
                delta.inserted, dataset
            ) if delta.inserted else new_row_counter(), removed
        join = _JoinSearch(
            dataset.match_quads,
            delta.inserted,
            self._project_solution_to_row,
            self._max_changed_rows,
            prefetched[1],
        )
        self._run_joins(prefetched[0], join)
        return join.solutions, removed

    def find_solutions_using_quads(self, quads: AbstractSet[Quad], dataset: DatasetView) -> Counter[Row]:
        """Return the solutions that use at least one of these quads, all of which must be in the dataset."""
        if self._single_pattern_matcher is not None:
            return self._single_pattern_matcher.match_quads(quads, self._max_changed_rows)
        join = _JoinSearch(dataset.match_quads, quads, self._project_solution_to_row, self._max_changed_rows, {})
        if self._has_same_subject_patterns or len(quads) <= _QUAD_BATCH_SIZE:
            self._run_joins(self._group_quads_by_subject(quads), join)
        else:
            remaining = iter(quads)
            while batch := list(islice(remaining, _QUAD_BATCH_SIZE)):
                self._run_joins(self._group_quads_by_subject(batch), join)
        return join.solutions

    def _group_quads_by_subject(self, quads: Iterable[Quad]) -> ChangedQuadsBySubject:
        """Group the quads by subject and graph, omitting those whose predicate no pattern has."""
        changed: ChangedQuadsBySubject = {}
        get_starts, starts_for_any = (
            self._start_patterns_by_predicate.get,
            self._start_patterns_by_predicate.get(None),
        )
        for quad in quads:
            predicate = quad.predicate
            starts = get_starts(predicate, starts_for_any)
            if starts is not None:
                changed.setdefault((quad.subject, quad.graph_name), []).append((predicate, quad.object, starts))
        return changed

    def _run_joins(self, changed: ChangedQuadsBySubject, join: _JoinSearch) -> None:
        for subject_key, quads in changed.items():
            subject, graph = subject_key
            if graph not in self._graphs:
                continue
            joined_stars: set[int] = set()  # a star handles all quads of the subject in one join
            for predicate, object_, starts in quads:
                for start in starts:
                    if start.same_subject_patterns is None:
                        self._join_from_changed_quad((subject, predicate, object_), subject_key, start, join)
                    elif (
                        start.same_subject_patterns.first_pattern_index not in joined_stars
                        and self._join_from_changed_quad((subject, predicate, object_), subject_key, start, join)
                    ):
                        joined_stars.add(start.same_subject_patterns.first_pattern_index)

    def _join_from_changed_quad(
        self,
        terms: tuple[Term, Term, Term],
        subject_key: SubjectAndGraph,
        start: _JoinStartPattern,
        join: _JoinSearch,
    ) -> bool:
        """Find the solutions that use a changed quad, if the quad matches the start pattern.

        Return whether the join has also covered all other changed quads of the same subject.
        """
        for position, term in start.constants_by_position:
            if terms[position] != term:
                return False
        subject, graph = subject_key
        slots = self._empty_solution.copy()
        if self._binds_graph_variable:
            slots[-1] = graph  # type: ignore[assignment]  # `GRAPH ?g` never matches the default graph
        star = start.same_subject_patterns
        if star is not None and (properties := join.subject_properties(subject_key)) is not None:
            if star.subject.variable_index >= 0:
                slots[star.subject.variable_index] = subject
            join.match_same_subject_patterns(star, 0, properties, slots, graph, uses_changed_quad=False)
            return True
        if start.repeated_variable_positions and _has_repeated_variable_mismatch(
            terms, start.repeated_variable_positions
        ):
            return False
        for slot, position in start.variables_to_bind:
            slots[slot] = terms[position]
        join.extend_solution(slots, start.remaining_join_steps, 0, graph)
        return False


class _SinglePatternMatcher:
    """Matcher for a query with one triple pattern, in which each matching quad is a solution and no join is needed."""

    def __init__(self, start: _JoinStartPattern, graphs: GraphSet, projected_slots: Iterable[int]) -> None:
        """Create a matcher for the triple pattern `start` in `graphs`.

        `projected_slots` are the indexes of the variables to return. One that the pattern lacks is the graph
        variable.
        """
        # The predicate is the most selective.
        self._constants_by_position = sorted(start.constants_by_position, key=lambda constant: constant[0] != 1)
        self._repeated_variable_positions = start.repeated_variable_positions
        self._graphs = graphs
        self._binds_graph_variable = graphs.matches_each_graph_separately
        self._project_terms_to_row = _make_solution_projector(
            tuple([dict(start.variables_to_bind).get(slot, -1) for slot in projected_slots])
        )

    def match_quads(self, quads: Iterable[Quad], max_rows: int) -> Counter[Row]:
        """Return one row for each matching quad, or raise RequestTooLarge if there are more than `max_rows`."""
        solutions, count = new_row_counter(), 0
        for quad in quads:
            for position, term in self._constants_by_position:
                if quad[position] != term:
                    break
            else:
                graph = quad.graph_name
                terms: list[Any] = [
                    quad.subject,
                    quad.predicate,
                    quad.object,
                    graph if self._binds_graph_variable else None,
                ]
                if graph not in self._graphs or (
                    self._repeated_variable_positions
                    and _has_repeated_variable_mismatch(terms, self._repeated_variable_positions)
                ):
                    continue
                count += 1
                if count > max_rows:
                    raise _too_many_rows_error(max_rows)
                row = self._project_terms_to_row(terms)
                solutions[row] = solutions.get(row, 0) + 1
        return solutions


class _JoinSearch:
    """Depth-first search for the solutions that use one set of changed quads."""

    def __init__(
        self,
        match: QuadMatcher,
        changed_quads: AbstractSet[Quad],
        project: Callable[[PartialSolution], Row],
        max_rows: int,
        properties_cache: dict[SubjectAndGraph, SubjectProperties | None],
    ) -> None:
        """Create the search. `properties_cache` holds the subjects whose quads were already read."""
        self.solutions = new_row_counter()
        self._match_quads = match
        self._changed_quads = changed_quads
        self._project_solution_to_row = project
        self._max_rows = max_rows
        self._row_count = 0
        self._step_count = 0
        self._max_steps = _BASE_JOIN_STEP_BUDGET + _JOIN_STEP_BUDGET_PER_QUAD * len(changed_quads)
        self._subject_properties_cache = properties_cache

    def match_same_subject_patterns(  # noqa: PLR0917 - the recursion passes its whole state
        self,
        star: _SameSubjectPatterns,
        pattern_index: int,
        properties: SubjectProperties,
        slots: PartialSolution,
        graph: GraphName,
        uses_changed_quad: bool,
    ) -> None:
        """Match patterns that share a subject against that subject's properties, from `pattern_index` on.

        The join continues only for matches that use a changed quad.

        The method overwrites `slots`.
        """
        for predicate, term, slot in star.patterns[pattern_index:]:
            pattern_index += 1
            objects = properties.get(predicate)
            if objects is None:
                return
            bound_object = term if slot < 0 else slots[slot]
            if bound_object is None and len(objects) > 1:
                for slots[slot], is_changed in objects:
                    self.match_same_subject_patterns(
                        star, pattern_index, properties, slots.copy(), graph, uses_changed_quad or is_changed
                    )
                return
            for object_, is_changed in objects:
                if bound_object is None:
                    slots[slot] = object_
                elif bound_object != object_:
                    continue
                uses_changed_quad = uses_changed_quad or is_changed
                break
            else:
                return
        if uses_changed_quad:
            self.extend_solution(slots, star.remaining_join_steps, 0, graph)

    def extend_solution(  # noqa: C901 - not split, because it runs for every step of a join
        self, slots: PartialSolution, steps: Sequence[_JoinStep], depth: int, graph: GraphName
    ) -> None:
        """Join the partial solution `slots` with the triple patterns `steps[depth:]`, and record each full solution.

        `slots` is restored afterwards.

        Raises:
            TimeBudgetExceeded: The join takes too many steps for the core.
        """
        self._step_count += 1
        if self._step_count > self._max_steps:
            raise self._over_budget_error()
        if depth == len(steps):
            self._add_solution(slots)
            return
        step = steps[depth]
        if step.is_in_same_subject_group:
            position = step.subject
            subject = position.term if position.variable_index < 0 else slots[position.variable_index]
            assert subject is not None, "the subject of a star is bound"
            properties = self.subject_properties((subject, graph))
            if properties is not None:
                self._extend_with_cached_objects(properties.get(step.predicate.term, ()), slots, steps, depth, graph)
                return
        for quad in self._find_matching_quads(step, slots, graph):
            if step.skips_changed_quads and quad in self._changed_quads:
                continue
            if step.variables_to_bind:
                terms = (quad.subject, quad.predicate, quad.object)
                if step.repeated_variable_positions and _has_repeated_variable_mismatch(
                    terms, step.repeated_variable_positions
                ):
                    continue
                for slot, quad_position in step.variables_to_bind:
                    slots[slot] = terms[quad_position]
            self.extend_solution(slots, steps, depth + 1, graph)
        for slot, _ in step.variables_to_bind:
            slots[slot] = None

    def _find_matching_quads(self, step: _JoinStep, slots: PartialSolution, graph: GraphName) -> Iterable[Quad]:
        subject, predicate, object_ = [
            position.term if position.variable_index < 0 else slots[position.variable_index]
            for position in (step.subject, step.predicate, step.object)
        ]
        if isinstance(subject, _INVALID_SUBJECT_TERM_TYPES) or not (
            predicate is None or isinstance(predicate, NamedNode)
        ):
            return ()
        quads = self._match_quads(subject, predicate, object_, graph)
        return self._read_quads_within_step_budget(quads) if subject is None and object_ is None else quads

    def _read_quads_within_step_budget(self, quads: Iterable[Quad]) -> list[Quad]:
        """Read `quads` into a list, and fail early if there are more than the join's step limit still allows.

        This is for patterns without a bound subject or object. Counting first is twice as fast as joining.

        Raises:
            TimeBudgetExceeded: There are more matches than remaining steps.
        """
        remaining_steps = self._max_steps - self._step_count
        # A comprehension lets other threads take the GIL, and `list` does not.
        matches = [quad for quad in islice(quads, remaining_steps + 1)]  # noqa: C416
        if len(matches) > remaining_steps:
            raise self._over_budget_error()
        return matches

    def _over_budget_error(self) -> TimeBudgetExceeded:
        return TimeBudgetExceeded(f"joining the changed quads takes more than {self._max_steps} steps")

    def _extend_with_cached_objects(
        self,
        objects: Iterable[tuple[Term, bool]],
        slots: PartialSolution,
        steps: Sequence[_JoinStep],
        depth: int,
        graph: GraphName,
    ) -> None:
        """Continue a join by matching the pattern `steps[depth]` against `objects` instead of querying the store.

        Each object is paired with whether its quad has changed.
        """
        step = steps[depth]
        position = step.object
        bound_object = position.term if position.variable_index < 0 else slots[position.variable_index]
        for object_, is_changed in objects:
            if step.skips_changed_quads and is_changed:
                continue
            if bound_object is None:
                slots[position.variable_index] = object_
            elif bound_object != object_:
                continue
            self.extend_solution(slots, steps, depth + 1, graph)
        if bound_object is None:
            slots[position.variable_index] = None

    def subject_properties(self, subject_key: SubjectAndGraph) -> SubjectProperties | None:
        """Return a subject's objects by predicate, or None if the subject has too many quads to read at once."""
        try:
            return self._subject_properties_cache[subject_key]
        except KeyError:
            quads = _read_subject_quads(*subject_key, self._match_quads)
        properties: SubjectProperties | None = None
        if quads is not None:
            properties = {}
            for quad in quads:
                properties.setdefault(quad.predicate, []).append((quad.object, quad in self._changed_quads))
        self._subject_properties_cache[subject_key] = properties
        return properties

    def _add_solution(self, slots: PartialSolution) -> None:
        self._row_count += 1
        if self._row_count > self._max_rows:
            raise _too_many_rows_error(self._max_rows)
        row = self._project_solution_to_row(slots)
        self.solutions[row] = self.solutions.get(row, 0) + 1


def _too_many_rows_error(max_rows: int) -> RequestTooLarge:
    return RequestTooLarge(f"more than {max_rows} rows of the results changed (limits.result_rows)")


def _has_repeated_variable_mismatch(terms: Sequence[Term], equal_positions: Iterable[tuple[int, int]]) -> bool:
    return any(terms[first] != terms[second] for first, second in equal_positions)


def _subject_properties_after_write(
    changed: ChangedQuadsBySubject, deleted: AbstractSet[Quad], match: QuadMatcher
) -> dict[SubjectAndGraph, SubjectProperties | None]:
    """Predict the objects, by predicate, that each subject of an inserted quad will have after the write.

    A subject with too many quads to read at once gets None.

    Doing this before the write is cheaper: a new subject has no quads to read yet.
    """
    cache: dict[SubjectAndGraph, SubjectProperties | None] = {}
    for subject_key, quads in changed.items():
        stored_quads = _read_subject_quads(*subject_key, match)
        if stored_quads is None:
            cache[subject_key] = None
            continue
        properties: SubjectProperties = {}
        cache[subject_key] = properties
        for quad in stored_quads:
            if quad not in deleted:
                properties.setdefault(quad.predicate, []).append((quad.object, False))
        for predicate, object_, _ in quads:
            properties.setdefault(predicate, []).append((object_, True))
    return cache


def _read_subject_quads(subject: Term, graph: GraphName, match: QuadMatcher) -> list[Quad] | None:
    """Return all quads of a subject in a graph, or None if there are too many to read at once."""
    if isinstance(subject, _INVALID_SUBJECT_TERM_TYPES):
        return []
    quads = list(islice(match(subject, None, None, graph), _MAX_PREFETCHED_QUADS + 1))
    return quads if len(quads) <= _MAX_PREFETCHED_QUADS else None


def _make_solution_projector(slots: tuple[int, ...]) -> Callable[[PartialSolution], Row]:
    if len(slots) > 1:
        return itemgetter(*slots)
    return lambda values: tuple([values[slot] for slot in slots])


def _number_pattern_variables(
    triple: tuple[Term | str, Term | str, Term | str], slots: dict[str, int]
) -> _NumberedVariablePattern:
    subject, predicate, object_ = [
        _TermOrVariableIndex(None, slots[position]) if isinstance(position, str) else _TermOrVariableIndex(position, -1)
        for position in triple
    ]
    return subject, predicate, object_


def _plan_join_from_each_pattern(
    patterns: Sequence[_NumberedVariablePattern],
) -> list[tuple[Term | None, _JoinStartPattern]]:
    """Plan, for each triple pattern, the join to run when a changed quad matches that pattern.

    Each plan is paired with the pattern's predicate, or with None if that is a variable.
    """
    starts: list[tuple[Term | None, _JoinStartPattern]] = []
    groups: dict[object, list[_NumberedVariablePattern]] = {}
    for index, pattern in enumerate(patterns):
        # A pattern with a variable predicate is not part of a star.
        groups.setdefault(index if pattern[1].term is None else pattern[0], []).append(pattern)
    ordered = [pattern for group in groups.values() for pattern in group]
    first_index = 0
    for group in groups.values():
        star = None
        group_indexes = range(first_index, first_index + len(group))
        if len(group) > 1:
            star_patterns = sorted(group, key=lambda pattern: pattern[2].term is None)
            star_entries = [(pattern[1].term, *pattern[2]) for pattern in star_patterns if pattern[1].term is not None]
            star = _SameSubjectPatterns(
                first_index, group[0][0], tuple(star_entries), _plan_join_steps(ordered, group_indexes)
            )
        for index in group_indexes:
            start_pattern = ordered[index]
            constants = tuple(
                (position, part.term) for position, part in enumerate(start_pattern) if part.term is not None
            )
            steps = _plan_join_steps(ordered, range(index, index + 1))
            starts.append(
                (
                    start_pattern[1].term,
                    _JoinStartPattern(constants, *_plan_variable_bindings(start_pattern, set()), steps, star),
                )
            )
        first_index += len(group)
    return starts


def _plan_join_steps(patterns: Sequence[_NumberedVariablePattern], start_indexes: range) -> tuple[_JoinStep, ...]:
    """Choose the order in which to join the other triple patterns after those at `start_indexes`.

    Patterns before the start must skip changed quads, so that no solution is found twice.
    """
    bound_slots = {position.variable_index for index in start_indexes for position in patterns[index]}
    remaining = [index for index in range(len(patterns)) if index not in start_indexes]
    steps: list[_JoinStep] = []
    while remaining:
        # Among equally selective patterns, prefer one that skips changed quads, since it often ends the search.
        best = max(
            remaining,
            key=lambda candidate: (
                _selectivity_score(patterns[candidate], bound_slots),
                candidate < start_indexes.start,
                -candidate,
            ),
        )
        remaining.remove(best)
        subject, predicate, object_ = patterns[best]
        is_in_star = (
            (subject.variable_index < 0 or subject.variable_index in bound_slots)
            and predicate.term is not None
            and sum(other[0] == subject for other in patterns) > 1
        )
        slots_to_bind, equal_positions = _plan_variable_bindings(patterns[best], bound_slots)
        steps.append(
            _JoinStep(
                subject,
                predicate,
                object_,
                slots_to_bind,
                equal_positions,
                best < start_indexes.start,
                is_in_star,
            )
        )
        bound_slots |= {position.variable_index for position in patterns[best]}
    return tuple(steps)


def _plan_variable_bindings(
    pattern: _NumberedVariablePattern, bound_slots: set[int]
) -> tuple[tuple[tuple[int, int], ...], tuple[tuple[int, int], ...]]:
    """Return the variables that a pattern binds, and the pairs of positions that repeat a variable.

    Each variable is given as its index and its position in the pattern.
    """
    positions_by_slot: dict[int, int] = {}
    equal_positions: list[tuple[int, int]] = []
    for position, part in enumerate(pattern):
        if part.variable_index < 0 or part.variable_index in bound_slots:
            continue
        if part.variable_index in positions_by_slot:
            equal_positions.append((positions_by_slot[part.variable_index], position))
        else:
            positions_by_slot[part.variable_index] = position
    return tuple(positions_by_slot.items()), tuple(equal_positions)


def _selectivity_score(pattern: _NumberedVariablePattern, bound_slots: set[int]) -> int:
    subject, predicate, object_ = [
        TermBinding.CONSTANT
        if position.variable_index < 0
        else TermBinding.BOUND
        if position.variable_index in bound_slots
        else TermBinding.FREE
        for position in pattern
    ]
    return pattern_selectivity(subject, predicate, object_)
