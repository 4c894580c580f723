"""Replacing the reasoner and the validator, which maintain a store's derived graphs."""

from __future__ import annotations

import contextlib
from collections.abc import Container, Iterator
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from triplewire.broker.config import Config
from triplewire.broker.dataset.directory.rank_file import delete_rank_file
from triplewire.broker.errors import Conflict, InvalidSetting, RequestTooLarge
from triplewire.broker.journal.record_kinds import RecordKind
from triplewire.broker.model import QuadDelta
from triplewire.broker.model.derived_graphs import DerivedKind
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.store.protocol import BeforeWriteCallback, GraphDeriver, Validator, ignore_before_write
from triplewire.broker.update.derived import add_graph_drops, compute_removal_delta

if TYPE_CHECKING:
    from triplewire.broker.inference.reasoner import RuleReasoner
    from triplewire.broker.inference.rules import RuleSet
    from triplewire.broker.validation.reader import LoadedShapes

# For each kind, the setting that turns it on, and what to correct if it exceeds a limit.
_SETTINGS_AND_CULPRITS = {
    DerivedKind.INFERRED: ("inference.rules", "the rule"),
    DerivedKind.REPORT: ("validation.shapes", "the shapes"),
}


@dataclass(slots=True)
class DeriverSections:
    """The rules and the shapes, or None for a feature that is off."""

    rules: RuleSet | None = None
    shapes: LoadedShapes | None = None


def start_derivers(store: EmbeddedStore, config: Config, sections: DeriverSections) -> None:
    """Give a store without subscriptions its derivers, and make the stored derived graphs agree with them.

    Raises:
        InvalidSetting: The results of the rules exceed a limit.
    """
    swap = DeriverSwap(store, config, sections, ())
    swap.compute(is_start=True)
    swap.write_at_start()
    swap.install()


def evaluate_shape_queries(store: EmbeddedStore) -> None:
    """Add the results of SPARQL constraints and targets to the reports of a store that no broker is serving."""
    assert store.derivers.validator is not None
    with store.store_lock:
        write = partial(store.write_derived_graphs, before_write=ignore_before_write)
        store.derivers.validator.evaluate_queries_once(store.evaluate, write)


class DeriverSwap:
    """The replacement of a store's rules or shapes, on the core thread.

    Call `compute`, then `write` if this broker writes its own derived graphs, and `install`. After an error, call
    `discard`. The store must not change in between.

    Attributes:
        record_kind: The kind of the record that `write` appends, once the change is computed.
    """

    def __init__(
        self, store: EmbeddedStore, config: Config, sections: DeriverSections, unchanged_sections: Container[str]
    ) -> None:
        self._store = store
        self.record_kind = RecordKind.UPDATE
        self._has_histories = any(section.is_enabled for section in config.history.values())
        self._is_follower = bool(config.follow.url)
        self._is_on_kafka = bool(config.journal.kafka)
        self._reasoner = (
            store.derivers.reasoner if "inference" in unchanged_sections else _create_reasoner(store, config, sections)
        )
        self._validator = (
            store.derivers.validator
            if "validation" in unchanged_sections
            else _create_validator(store, config, sections)
        )
        self._delta = QuadDelta(frozenset(), frozenset())
        self._pause = None if store.query_evaluator is None else store.query_evaluator.release_store_lock_briefly
        self._is_written = False

    def compute(self, *, is_start: bool = False) -> None:
        """Compute the change of the inferred triples and of the reports. Raise `InvalidSetting` at a limit.

        A start trusts the stamps, and omits the results beyond their limit, so that no data can prevent it.
        On Kafka it still applies the rules, so that the broker fails now, and not at a takeover.
        """
        store = self._store
        with store.store_lock:
            if not self._is_follower:
                with _explain_limit(DerivedKind.INFERRED):
                    self._delta = self._compute_inferred_triples(is_start=is_start)
                if self._delta:
                    self.record_kind = self._choose_record_kind(is_start=is_start)
            if self._is_follower or (is_start and self._is_on_kafka):
                if self._validator is not None:
                    self._validator.count_stored_results()
            elif self._validator is None:
                reports = DerivedKind.REPORT.list_graphs(store.dataset.store).values()
                self._delta = add_graph_drops(store.dataset.store, self._delta, reports, self._pause)
            else:
                with _explain_limit(DerivedKind.REPORT):
                    self._delta = self._add_reports(self._validator, is_start=is_start)

    def _choose_record_kind(self, *, is_start: bool) -> RecordKind:
        if self._reasoner is None:
            return RecordKind.END_OF_INFERENCE if is_start and not self._has_histories else RecordKind.INFERENCE
        store = self._store.dataset.store
        for graph in DerivedKind.INFERRED.list_graphs(store).values():
            if next(store.quads_for_pattern(None, None, None, graph), None) is not None:
                return RecordKind.INFERENCE
        return RecordKind.FIRST_INFERENCE

    def _add_reports(self, validator: Validator, *, is_start: bool) -> QuadDelta:
        is_data_unchanged = is_start and not self._delta
        if is_data_unchanged and (delta := validator.resume_from_stamp()) is not None:
            return delta
        return validator.revalidate(self._delta, may_omit=is_start)

    def _compute_inferred_triples(self, *, is_start: bool) -> QuadDelta:
        if self._reasoner is None:
            return compute_removal_delta(self._store.dataset.store, DerivedKind.INFERRED, self._pause)
        if self._reasoner is self._store.derivers.reasoner:  # it must forget what it has computed for a refused update
            return self._reasoner.add_consequences(self._delta)
        return self._delta if is_start and self._reasoner.resume_from_stamp() else self._reasoner.recompute()

    def write(self, before_write: BeforeWriteCallback, *, is_start: bool = False) -> None:
        """Write the computed change as one update, and `install`. After a `BrokerError`, the dataset is as it was."""
        for old, _ in self._list_replacements():
            if old is not None:
                old.remove_stamp()
        if self._delta or not is_start:  # after a start on a full disk, the store may refuse even an empty change
            self._store.write_derived_graphs(self._delta, before_write, self.record_kind)
        self._is_written = True
        if self._reasoner is None and (storage := self._store.dataset.persistent_storage) is not None:
            delete_rank_file(storage.directory)
        # The store's lock is still held, so no proof can apply the old rules to the new triples.
        self.install()

    def write_at_start(self) -> None:
        """Write the computed change to a store without subscriptions, if that is up to this broker."""
        # A leader's records include the derived graphs. On Kafka, each new writer recomputes them (`Automation`).
        if not (self._is_follower or self._is_on_kafka):
            with self._store.store_lock:
                self.write(ignore_before_write, is_start=True)

    def install(self) -> None:
        """Apply the new rules and shapes to all further updates, unless `write` has done that."""
        for old, new in self._list_replacements():
            if new is not None and self._is_written:
                new.write_stamp()
            if old is not None:
                old.detach()
        self._store.derivers.install(self._reasoner, self._validator)

    def discard(self) -> None:
        """Give up the new rules and shapes."""
        for _, new in self._list_replacements():
            if new is not None:
                new.detach()

    def _list_replacements(self) -> list[tuple[GraphDeriver | None, GraphDeriver | None]]:
        """Return the installed and the new deriver of each feature that changes."""
        derivers = self._store.derivers
        pairs = (derivers.reasoner, self._reasoner), (derivers.validator, self._validator)
        return [(old, new) for old, new in pairs if old is not new]


def _create_reasoner(store: EmbeddedStore, config: Config, sections: DeriverSections) -> RuleReasoner | None:
    if sections.rules is None or config.follow.url:
        return None
    from triplewire.broker.inference.reasoner import RuleReasoner

    return RuleReasoner(sections.rules, store.dataset, config, store.query_evaluator, store.derivers.watch)


def _create_validator(store: EmbeddedStore, config: Config, sections: DeriverSections) -> Validator | None:
    if sections.shapes is None:
        return None
    from triplewire.broker.validation.validator import ShapeValidator

    return ShapeValidator(store.dataset, config, store.query_evaluator, store.derivers.watch, sections.shapes)


@contextlib.contextmanager
def _explain_limit(kind: DerivedKind) -> Iterator[None]:
    try:
        yield
    except RequestTooLarge as error:
        setting, culprit = _SETTINGS_AND_CULPRITS[kind]
        raise InvalidSetting(setting, f"{error}; correct {culprit}, or raise the limit") from error
    except Conflict as error:
        raise InvalidSetting(_SETTINGS_AND_CULPRITS[kind][0], str(error)) from error
