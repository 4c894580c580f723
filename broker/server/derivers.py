"""Assembly of the reasoner and the validator, which maintain a store's derived graphs."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from functools import partial

from triplewire.broker.derived_graphs import DerivedKind
from triplewire.broker.errors import InvalidSetting, RequestTooLarge
from triplewire.broker.store.embedded import EmbeddedStore

from .checked_settings import CheckedSettings

# For each kind, the setting that turns it on, and what to correct if it exceeds a limit.
_SETTINGS_AND_CULPRITS = {
    DerivedKind.INFERRED: ("inference.rules", "the rule"),
    DerivedKind.REPORT: ("validation.shapes", "the shapes"),
}


def start_derivers(store: EmbeddedStore, settings: CheckedSettings) -> None:
    """Give the store what maintains its derived graphs, and make the stored ones agree with the settings.

    Raises:
        InvalidSetting: The results of the rules or shapes exceed a limit.
    """
    config = settings.config
    reasoner = None
    if config.inference.rules and not config.follow.url:
        from triplewire.broker.inference.reasoner import RuleReasoner

        reasoner = RuleReasoner(settings.rules, store.dataset, config, store.query_evaluator)
        store.reasoner = store.derivers[DerivedKind.INFERRED] = reasoner
    if settings.shapes is not None:
        from triplewire.broker.validation.validator import ShapeValidator

        store.validator = ShapeValidator(store.dataset, config, store.query_evaluator, settings.shapes)
        store.derivers[DerivedKind.REPORT] = store.validator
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
            with _explain_limit(DerivedKind.REPORT):
                store.recompute_derived_graphs(DerivedKind.REPORT)


def check_derived_graph_limits(store: EmbeddedStore) -> None:
    """Compute the derived graphs without writing them, so that a broker on Kafka fails before it can take over.

    Raises:
        InvalidSetting: The results of the rules or shapes exceed a limit.
    """
    with store.store_lock:
        for kind, deriver in store.derivers.items():
            with _explain_limit(kind):
                if deriver.recompute():
                    return  # the shapes would see other inferred triples than they will after a takeover


@contextlib.contextmanager
def _explain_limit(kind: DerivedKind) -> Iterator[None]:
    try:
        yield
    except RequestTooLarge as error:
        setting, culprit = _SETTINGS_AND_CULPRITS[kind]
        raise InvalidSetting(setting, f"{error}; correct {culprit}, or raise the limit") from error
