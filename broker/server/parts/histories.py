"""The part for histories."""

from __future__ import annotations

from dataclasses import astuple
from typing import TYPE_CHECKING

from triplewire.broker.config import Config
from triplewire.broker.config.problems import ProblemCollector
from triplewire.broker.lifecycle import Change, Reason, Status
from triplewire.broker.replication import history_edits
from triplewire.broker.rights import Scope
from triplewire.broker.runtime.tasks import run_in_worker
from triplewire.broker.server.query_analyzers import choose_query_analyzer
from triplewire.gates.history import paths
from triplewire.gates.http.router import Router
from triplewire.gates.sparql import update

from .part import Part, PartContext, Transition
from .section_digests import SectionDigests

if TYPE_CHECKING:
    from triplewire.broker.history.definition import HistoryDefinition

    from .history_service import HistoryService

_METRICS = (
    ("history.recorded", "history_points_total", "Points that histories have stored"),
    ("history.waiting", "history_updates_waiting", "Updates whose points histories have yet to store"),
    ("history.skipped", "history_rows_skipped_total", "Rows that histories skipped for lack of a key, time or value"),
    ("history.deleted", "history_points_deleted_total", "Points that histories have deleted for their age"),
    ("history.failures", "history_failures_total", "Failed attempts to compute or store points"),
    ("history.size", "history_bytes", "Size of the files of histories"),
)


class HistoriesPart(Part[dict[str, "HistoryDefinition"]]):
    """The histories of a broker. Each broker records its own, whether or not it is the writer."""

    config_fields = components = ("history",)
    metrics = _METRICS

    def __init__(self, context: PartContext) -> None:
        super().__init__(context)
        self._service: HistoryService | None = None

    @staticmethod
    def check(config: Config, problems: ProblemCollector, digests: SectionDigests) -> dict[str, HistoryDefinition]:
        """Return the definition of each enabled history."""
        definitions = {}
        for name, section in config.history.items():
            if section.is_enabled:
                from triplewire.broker.history.definition import HistoryDefinition

                analyze_query = choose_query_analyzer(config)
                assert analyze_query is not None, "the settings exclude a remote store"
                with problems.collect():
                    definitions[name] = HistoryDefinition(name, config, analyze_query)
                    digests.add(f"history.{name}", section, sparql=[section.query], is_shared=False)
        return definitions

    async def plan(self, sections: dict[str, HistoryDefinition], transition: Transition) -> Change | None:
        """Compare the definitions with the files and the dataset."""
        if transition.reason is Reason.TAKEOVER or (self._service is None and not sections):
            return None
        from .history_change import HistoryChange
        from .history_service import HistoryService

        self._service = self._service or HistoryService(self.context)
        change = HistoryChange(self.context, self._service, sections, transition)
        await run_in_worker(self._service.worker, change.inspect)
        return change

    def status(self) -> Status:
        """Return the counters and problems of the histories."""
        return Status() if self._service is None else self._service.recorder.status()

    def add_routes(self, router: Router) -> None:
        """Add /history, and the route for the edits that other brokers forward."""
        config = self.context.config
        self.add_in_process_routes(router)
        if self.context.engine.embedded_store is not None and (config.store.data or config.journal.kafka):
            gate = history_edits.ForwardedEditGate(
                self.context.engine.scheduler,
                lambda text: None if self._service is None else self._service.check_forwarded_edit(text),
            )
            router.add_route(f"{config.paths.journal}{history_edits.SUBPATH}", gate, update.METHODS, Scope.ADMIN)

    def add_in_process_routes(self, router: Router) -> None:
        """Add /history, unless the operator has given that path another use."""
        if paths.HISTORY_URL_PATH not in astuple(self.context.config.paths):
            gate = paths.OptionalHistoryGate(lambda: None if self._service is None else self._service.gate)
            router.add_route(paths.HISTORY_URL_PATH, gate, paths.METHODS, None, with_subpaths=True)

    def close(self) -> None:
        """End the reads, commit the waiting points, and close the files."""
        if self._service is not None:
            self._service.close()
