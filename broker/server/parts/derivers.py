"""Assembly of the reasoner and the validator, which maintain a store's derived graphs."""

from __future__ import annotations

import contextlib
from collections.abc import Container, Iterator
from functools import partial
from typing import TYPE_CHECKING

from triplewire.broker.derived_graphs import DerivedKind
from triplewire.broker.errors import InvalidSetting, RequestTooLarge
from triplewire.broker.model import QuadDelta
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.store.protocol import BeforeWriteCallback, Reasoner, Validator, ignore_before_write
from triplewire.broker.update.derived import add_graph_drops, compute_removal_delta

if TYPE_CHECKING:
    from triplewire.broker.inference.reasoner import RuleReasoner
    from triplewire.broker.server.settings.checking import CheckedSettings

# For each kind, the setting that turns it on, and what to correct if it exceeds a limit.
_SETTINGS_AND_CULPRITS = {
    DerivedKind.INFERRED: ("inference.rules", "the rule"),
    DerivedKind.REPORT: ("validation.shapes", "the shapes"),
}


def start_derivers(store: EmbeddedStore, settings: CheckedSettings) -> None:
    """Install the store's reasoner and validator, and make the stored derived graphs agree with the settings.

    Raises:
        InvalidSetting: The results of the rules exceed a limit.
    """
    config = settings.config
    reasoner = _create_reasoner(store, settings)
    _install_derivers(store, reasoner, _create_validator(store, settings))
    # A leader's records include the derived graphs. On Kafka, each new writer recomputes them (`Automation`).
    if config.follow.url or config.journal.kafka:
        return
    with store.store_lock:
        for kind in store.list_derived_kinds():
            if kind not in store.derivers:
                store.recompute_derived_graphs(kind)
        if reasoner is not None:
            with _explain_limit(DerivedKind.INFERRED):
                reasoner.start(partial(store.recompute_derived_graphs, DerivedKind.INFERRED))
        if store.validator is not None:
            store.recompute_derived_graphs(DerivedKind.REPORT)


def check_derived_graph_limits(store: EmbeddedStore) -> None:
    """Compute the inferred triples without writing them, so that a broker on Kafka fails now, and not at a takeover.

    Raises:
        InvalidSetting: The results of the rules exceed a limit.
    """
    with store.store_lock:
        if store.reasoner is not None:
            with _explain_limit(DerivedKind.INFERRED):
                store.reasoner.recompute()


def evaluate_shape_queries(store: EmbeddedStore) -> None:
    """Add the results of SPARQL constraints and targets to the reports of a store that no broker is serving."""
    assert store.validator is not None
    with store.store_lock:
        write = partial(store.write_derived_graphs, before_write=ignore_before_write)
        store.validator.evaluate_queries_once(store.evaluate, write)


class DeriverChange:
    """The replacement of a running store's rules or shapes, on the core thread.

    Call `prepare`, then `write` if this broker writes its own derived graphs, and `commit`. After an error, call
    `discard`. The store must not change in between.
    """

    def __init__(self, store: EmbeddedStore, settings: CheckedSettings, unchanged_sections: Container[str]) -> None:
        self._store = store
        self._is_follower = bool(settings.config.follow.url)
        self._reasoner = store.reasoner if "inference" in unchanged_sections else _create_reasoner(store, settings)
        self._validator = store.validator if "validation" in unchanged_sections else _create_validator(store, settings)
        self._delta = QuadDelta(frozenset(), frozenset())
        self._is_written = False

    def prepare(self) -> None:
        """Compute the change of the inferred triples and of the reports. Raise `InvalidSetting` at a limit."""
        store = self._store
        with store.store_lock:
            if self._is_follower:
                if self._validator is not None:
                    self._validator.count_stored_results()
                return
            pause = None if store.query_evaluator is None else store.query_evaluator.release_store_lock_briefly
            with _explain_limit(DerivedKind.INFERRED):
                if self._reasoner is None:
                    delta = compute_removal_delta(store.dataset.store, DerivedKind.INFERRED, pause)
                elif self._reasoner is store.reasoner:  # it must forget what it has computed for a refused update
                    delta = self._reasoner.add_consequences(self._delta)
                else:
                    delta = self._reasoner.recompute()
            with _explain_limit(DerivedKind.REPORT):
                if self._validator is None:
                    reports = DerivedKind.REPORT.list_graphs(store.dataset.store).values()
                    self._delta = add_graph_drops(store.dataset.store, delta, reports, pause)
                else:
                    self._delta = self._validator.revalidate(delta)

    def write(self, before_write: BeforeWriteCallback) -> None:
        """Write the prepared change as one update. After a `BrokerError`, the dataset is as it was."""
        if self._store.reasoner is not None and self._store.reasoner is not self._reasoner:
            self._store.reasoner.remove_stamp()
        self._store.write_derived_graphs(self._delta, before_write)
        self._is_written = True

    def commit(self) -> None:
        """Apply the new rules and shapes to all further updates."""
        store = self._store
        if self._is_written and self._reasoner is not None and self._reasoner is not store.reasoner:
            self._reasoner.write_stamp()
        for old, new in ((store.reasoner, self._reasoner), (store.validator, self._validator)):
            if old is not None and old is not new:
                old.detach()
        _install_derivers(store, self._reasoner, self._validator)

    def discard(self) -> None:
        """Give up the new rules and shapes."""
        for old, new in ((self._store.reasoner, self._reasoner), (self._store.validator, self._validator)):
            if new is not None and new is not old:
                new.detach()


def _create_reasoner(store: EmbeddedStore, settings: CheckedSettings) -> RuleReasoner | None:
    if not settings.config.inference.rules or settings.config.follow.url:
        return None
    from triplewire.broker.inference.reasoner import RuleReasoner

    return RuleReasoner(settings.rules, store.dataset, settings.config, store.query_evaluator)


def _create_validator(store: EmbeddedStore, settings: CheckedSettings) -> Validator | None:
    if settings.shapes is None:
        return None
    from triplewire.broker.validation.validator import ShapeValidator

    return ShapeValidator(store.dataset, settings.config, store.query_evaluator, settings.shapes)


def _install_derivers(store: EmbeddedStore, reasoner: Reasoner | None, validator: Validator | None) -> None:
    store.reasoner = reasoner
    store.validator = validator
    derivers = {DerivedKind.INFERRED: reasoner, DerivedKind.REPORT: validator}
    store.derivers = {kind: deriver for kind, deriver in derivers.items() if deriver is not None}


@contextlib.contextmanager
def _explain_limit(kind: DerivedKind) -> Iterator[None]:
    try:
        yield
    except RequestTooLarge as error:
        setting, culprit = _SETTINGS_AND_CULPRITS[kind]
        raise InvalidSetting(setting, f"{error}; correct {culprit}, or raise the limit") from error
