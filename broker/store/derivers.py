"""Inference and validation, as steps of each write to the embedded store."""

from __future__ import annotations

from typing import cast

from pyoxigraph import Quad

from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.errors import UnsupportedOperation
from triplewire.broker.model import QuadDelta
from triplewire.broker.model.derived_graphs import DerivedKind, refuse_derived_graphs
from triplewire.broker.model.proofs import Proof
from triplewire.broker.readers.forking import acquire_lock_cancelably
from triplewire.broker.readers.query import CancelCheck
from triplewire.broker.rights import Rights
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.update.derived import protect_derived_graphs

from .cached_view import CachedStoreView, ProtectedStoreView
from .computation_watch import ComputationWatch
from .protocol import GraphDeriver, Reasoner, Validator

NO_RULES = "this broker infers nothing, because it has no rules (inference.rules)"


class Derivers:
    """The reasoner and the validator of a store, which extend each delta with the changes of their graphs.

    Args:
        dataset: The quads from which they derive.

    Attributes:
        reasoner: The reasoner, if inference is on.
        validator: The validator, if validation is on.
        by_kind: Those two, by what they derive.
        watch: Their computations, and those of their successors.
    """

    def __init__(self, dataset: Dataset) -> None:
        self._dataset = dataset
        self.watch = ComputationWatch()
        self.install(None, None)

    def install(self, reasoner: Reasoner | None, validator: Validator | None) -> None:
        """Replace the reasoner and the validator. Call this only between updates."""
        self.reasoner = reasoner
        self.validator = validator
        derivers = {DerivedKind.INFERRED: reasoner, DerivedKind.REPORT: validator}
        self.by_kind: dict[DerivedKind, GraphDeriver] = {
            kind: each for kind, each in derivers.items() if each is not None
        }

    def add_consequences(self, delta: QuadDelta, rights: Rights, *, is_refusable: bool = True) -> QuadDelta:
        """Extend the delta of a client, a trigger or retention with the results of inference and validation."""
        if not self.by_kind:  # no derived graph exists, and the next start would delete one
            if delta.created_graphs or delta.implicitly_created_graphs:
                refuse_derived_graphs(delta.created_graphs | delta.implicitly_created_graphs)
            return delta
        delta = protect_derived_graphs(delta)
        if self.reasoner is not None:
            with self._dataset.deleted_quad_tracker.measure_evaluation():
                delta = self.reasoner.add_consequences(delta, rights)
        return delta if self.validator is None else self.validator.add_results(delta, is_refusable=is_refusable)

    def check_violations(self, delta: QuadDelta, rights: Rights) -> None:
        """Raise `ValidationFailed` if validation refuses a delta, or one of its displaced readings."""
        if self.validator is not None:
            for each in (delta, *delta.displaced):
                self.validator.check_violations(each, rights)

    def prove(self, quad: Quad, check_canceled: CancelCheck) -> Proof:
        """Return why a graph has a triple, as `Reasoner.prove` does, on a thread that does not hold the store lock.

        Raises:
            UnsupportedOperation: Inference is off.
        """
        with acquire_lock_cancelably(self._dataset.store_lock, check_canceled):
            if self.reasoner is None:
                raise UnsupportedOperation(NO_RULES)
            return self.reasoner.prove(quad, check_canceled)

    def view_asserted_quads(self) -> OxigraphStore:
        """Return a view of the Oxigraph store whose `in` operator ignores inferred quads and derived graphs."""
        store = self._dataset.store if self.reasoner is None else self.reasoner.view_asserted_quads()
        view_class = ProtectedStoreView if self.by_kind else CachedStoreView
        return cast("OxigraphStore", view_class(store, self._dataset.match_quads))
