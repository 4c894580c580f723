"""Planning the update of an input, so that each element has an outcome and each reading reaches the histories.

Theory of operation. The elements of a message are planned as one update, and the planner logs the quads of each
operation (`update/effects.py`). All the rest is read from that log, so it is the same for every planner.

- An element that names no quad has *matched nothing*.
- An element is *late* if it would replace a later time with its own (`lateness.py`). The update is then planned
  again without the late elements, so subscribers and triggers never see an old value return.
- An element is *displaced* if it is late, or if a later element deletes one of its quads. The update's delta lacks such
  a reading. So the element gets a delta of its own, which leads from the dataset before the update to a dataset with
  that reading. No store applies this delta. It is stored in the update's journal record, from which the histories of
  all brokers take its points, also after a kill.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Container, Sequence
from dataclasses import replace
from functools import lru_cache
from typing import Any, NamedTuple

from pyoxigraph import Quad

from triplewire.broker.model import ElementOutcome, Elements, QuadDelta, Update
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.update.combined import build_element_update
from triplewire.broker.update.effects import Effect, PlanFunction, merge_effects

from .lateness import find_outdated_elements, select_observations

_NO_EFFECT = Effect(set(), set())
_OPERATION_KEYWORDS = ("INSERT", "DELETE", "LOAD", "CLEAR", "DROP", "CREATE", "ADD", "COPY", "MOVE")


class ElementPlan(NamedTuple):
    """The net change of an update, the outcome of each element, and the deltas of the displaced elements.

    `effects` are those of running all elements in order, including the late ones.
    """

    delta: QuadDelta
    outcomes: Sequence[ElementOutcome]
    displaced: Sequence[QuadDelta]
    effects: Sequence[Effect]


class _Run(NamedTuple):
    """One planning of some elements. `before` is the effect of the operations that precede them."""

    delta: QuadDelta
    before: Effect
    effects: Sequence[Effect]


def plan_elements(update: Update, plan: PlanFunction, store: Container[Quad]) -> ElementPlan:
    """Plan an update that has `elements`, without changing the `store`. The errors of `plan` propagate."""
    elements = update.elements
    assert elements is not None
    count = len(elements.updates)
    if elements.is_trial:
        run = _run_elements(update, range(count), plan)
    else:
        run = _group_effects(*plan(update), elements.before, count)
    outdated = find_outdated_elements(run.effects, elements.times) if elements.times else {}
    if elements.outdated:
        outdated = dict(sorted((dict.fromkeys(elements.outdated, ElementOutcome.LATE) | outdated).items()))
    if not outdated:
        outcomes, overwritten = _find_outcomes(run)
        displaced = _build_displaced_deltas(run, overwritten, store) if overwritten else []
        return ElementPlan(run.delta, outcomes, displaced, run.effects)
    current_run = _run_elements(update, [index for index in range(count) if index not in outdated], plan)
    outcomes, overwritten = _find_outcomes(current_run)
    for index, outcome in outdated.items():
        outcomes.insert(index, outcome)
    # A late element follows any other with the same time, and the last value for a time must win.
    displaced = _build_displaced_deltas(current_run, overwritten, store) + _build_displaced_deltas(run, outdated, store)
    observations = {
        quad
        for index, outcome in outdated.items()
        if outcome is ElementOutcome.LATE
        for quad in select_observations(run.effects[index], elements.times[index])
    }
    return ElementPlan(_add_quads(current_run.delta, observations, run.delta), outcomes, displaced, run.effects)


def _add_quads(delta: QuadDelta, quads: set[Quad], source: QuadDelta) -> QuadDelta:
    """Extend a delta by those of some quads that `source` inserts, and by their new graphs."""
    if not (quads := {quad for quad in quads if quad in source.inserted}):
        return delta
    graphs = source.implicitly_created_graphs.intersection(quad.graph_name for quad in quads)
    return replace(
        delta, inserted={*delta.inserted, *quads}, implicitly_created_graphs=delta.implicitly_created_graphs | graphs
    )


def _run_elements(update: Update, indexes: Sequence[int], plan: PlanFunction) -> _Run:
    elements = update.elements
    assert elements is not None
    if not indexes and elements.before is None:
        return _Run(QuadDelta(frozenset(), frozenset()), _NO_EFFECT, ())
    combined = build_element_update(Elements([elements.updates[index] for index in indexes], elements.before))
    return _group_effects(*plan(replace(combined, rights=update.rights)), elements.before, len(indexes))


def _group_effects(delta: QuadDelta, effects: list[Effect], before: Update | None, count: int) -> _Run:
    """Merge the effects of each element's operations. All elements have the same number of operations."""
    if before is None and len(effects) == count:
        return _Run(delta, _NO_EFFECT, effects)
    start = 0 if before is None else _count_operations(before.sparql)
    size = (len(effects) - start) // max(count, 1)
    merged = [merge_effects(effects[start + index * size : start + (index + 1) * size]) for index in range(count)]
    return _Run(delta, merge_effects(effects[:start]), merged)


@lru_cache(maxsize=64)
def _count_operations(sparql: str) -> int:
    count = depth = 0
    is_counted = False
    for token in tokens(sparql):
        depth += (token.text == "{") - (token.text == "}")
        if token.text == ";" and not depth:
            is_counted = False
        elif not is_counted and any(map(token.is_keyword, _OPERATION_KEYWORDS)):
            is_counted = True
            count += 1
    return count


def _find_outcomes(run: _Run) -> tuple[list[ElementOutcome], set[int]]:
    """Return the outcome of each element, and the indexes of the elements whose quads a later element deletes."""
    effects = run.effects
    overwritten: set[int] = set()
    if len(effects) == 1 and run.delta and run.before is _NO_EFFECT:
        return [ElementOutcome.CHANGED], overwritten
    deleted_later: set[Quad] = set()
    for index in reversed(range(len(effects))):
        deleted, inserted = effects[index]
        if not deleted_later.isdisjoint(inserted):
            overwritten.add(index)
        deleted_later |= deleted
    outcomes = []
    unclaimed = {*run.delta.inserted, *run.delta.deleted}  # of two equal elements, only the first changes anything
    for index, (deleted, inserted) in enumerate(effects):
        unclaimed_count = len(unclaimed)
        # A repeated reading puts back all that it deletes. If those quads are gone in the end, another removed them.
        is_repeat = bool(deleted) and deleted <= inserted
        if is_repeat:
            unclaimed.difference_update(quad for quad in inserted if quad in run.delta.inserted)
        else:
            unclaimed.difference_update(deleted, inserted)
        if len(unclaimed) < unclaimed_count or (index in overwritten and not is_repeat):
            outcomes.append(ElementOutcome.CHANGED)
        else:
            outcomes.append(ElementOutcome.UNCHANGED if deleted or inserted else ElementOutcome.UNMATCHED)
    return outcomes, overwritten


def _build_displaced_deltas(run: _Run, indexes: Container[int], store: Container[Quad]) -> list[QuadDelta]:
    """Return, for each of some elements, the change of its subjects from the start of the update to that element.

    Of the values that several elements add to one property, a delta has only the last element's. Otherwise the deltas
    could take quadratic space.
    """
    deltas = []
    deleted_by_subject: dict[Any, set[Quad]] = defaultdict(set)  # of the stored quads
    inserted_by_subject: dict[Any, set[Quad]] = defaultdict(set)
    for index, (deleted, inserted) in enumerate([run.before, *run.effects], start=-1):
        subjects = {quad.subject for quad in deleted | inserted}
        for quad in filter(store.__contains__, deleted):
            deleted_by_subject[quad.subject].add(quad)
        properties = {(quad.subject, quad.predicate) for quad in inserted}
        for subject in subjects:
            remaining = inserted_by_subject[subject] - deleted
            inserted_by_subject[subject] = {quad for quad in remaining if (subject, quad.predicate) not in properties}
        for quad in inserted:
            if quad in store:
                deleted_by_subject[quad.subject].discard(quad)
            else:
                inserted_by_subject[quad.subject].add(quad)
        if index in indexes:
            delta = QuadDelta(
                frozenset(quad for subject in subjects for quad in inserted_by_subject[subject]),
                frozenset(quad for subject in subjects for quad in deleted_by_subject[subject]),
            )
            if delta:
                deltas.append(delta)
    return deltas
