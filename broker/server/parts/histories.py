"""The part for histories."""

from __future__ import annotations

from dataclasses import astuple
from functools import partial
from typing import TYPE_CHECKING

from triplewire.broker.config import Config
from triplewire.broker.config.problems import ProblemCollector
from triplewire.broker.engine.result_stream import QueryResultStream
from triplewire.broker.engine.scheduler import QueryStarter
from triplewire.broker.model import Query
from triplewire.broker.model.lifecycle import Change, Reason, Status, Transaction
from triplewire.broker.model.writer_definitions import WriterDefinitions
from triplewire.broker.rights import Scope
from triplewire.broker.runtime.tasks import run_in_worker
from triplewire.broker.server.query_analyzers import choose_query_analyzer
from triplewire.gates.history import paths
from triplewire.gates.http.logins import Caller
from triplewire.gates.http.router import Router
from triplewire.gates.sparql import update

from . import history_exchange
from .part import Part, PartContext, Transition
from .section_digests import SectionDigests

if TYPE_CHECKING:
    from triplewire.broker.history.definition import HistoryDefinition
    from triplewire.gates.history.sparql.runner import HistoryQueryRunner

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
        self._exchange = history_exchange.DefinitionExchange(context)
        self._query_runner: HistoryQueryRunner | None = None
        context.engine.scheduler.run_history_query = self._run_query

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
                    if definitions[name].is_cross_product():
                        problems.warnings.append(
                            f"history.{name}.query has patterns that no variable links, and records every "
                            "combination of their rows; check the spelling of its variables"
                        )
        return definitions

    async def plan(self, sections: dict[str, HistoryDefinition], transition: Transition) -> Change | None:
        """Compare the definitions with the files and the dataset."""
        if transition.reason is Reason.TAKEOVER:
            return _Takeover(self.context, self._service, self._exchange, await self._exchange.fetch())
        if self._service is None and not sections:
            return None
        from .history_change import HistoryChange
        from .history_service import HistoryService

        self._service = self._service or HistoryService(self.context, self._exchange)
        is_writer = self.context.replication.writer_role.is_writer
        writer = None if is_writer else await self._exchange.fetch()
        change = HistoryChange(self.context, self._service, sections, transition, is_writer=is_writer, writer=writer)
        await run_in_worker(self._service.worker, change.inspect)
        return change

    async def postpone(self, sections: dict[str, HistoryDefinition]) -> bool:
        """Leave the files closed. The histories catch up from the journal later."""
        if self._service is None:
            return False
        await run_in_worker(self._service.worker, partial(self._service.recorder.postpone, sections))
        return True

    async def _run_query(self, query: Query, start_query: QueryStarter) -> QueryResultStream:
        # A broker without histories takes this path too, so that it responds like one whose histories are hidden.
        if self._query_runner is None:
            from triplewire.gates.history.sparql.runner import HistoryQueryRunner

            self._query_runner = HistoryQueryRunner(
                lambda: {} if self._service is None else self._service.recorder.require_histories(),
                self.context.engine.scheduler,
                self.context.config,
            )
        return await self._query_runner.run(query, start_query)

    def status(self) -> Status:
        """Return the counters and problems of the histories."""
        if self._service is None:
            return Status()
        status = self._service.recorder.status()
        if self._service.peers is not None:
            status.problems["settings"] = self._service.peers.histories.describe_problem()
        return status

    def check_forwarded_edit(self, text: str) -> None:
        """Raise `BrokerError` if this broker has the history of an edit, but would ignore the edit."""
        if self._service is not None:
            self._service.check_forwarded_edit(text)

    def add_routes(self, router: Router) -> None:
        """Add /history, and the route on which followers ask for the definitions."""
        config = self.context.config
        self.add_in_process_routes(router)
        if config.has_own_journal:
            gate = self.context.gate_wrappers.wrap_peer_gate(self._exchange)
            router.add_route(config.paths.journal + history_exchange.SUBPATH, gate, update.METHODS, Scope.ADMIN)

    def add_in_process_routes(self, router: Router) -> None:
        """Add /history, unless the operator has given that path another use."""
        if paths.HISTORY_URL_PATH not in astuple(self.context.config.paths):
            gate = paths.OptionalHistoryGate(lambda: None if self._service is None else self._service.gate)
            router.add_route(
                paths.HISTORY_URL_PATH, gate, paths.METHODS, None, with_subpaths=True, also_admits=Caller.ANONYMOUS
            )

    def close(self) -> None:
        """End the reads, commit the waiting points, and close the files."""
        if self._query_runner is not None:
            self._query_runner.close()
        if self._service is not None:
            self._service.close()


class _Takeover(Change):
    """The change with which a new writer on Kafka puts its own definitions in force at all brokers."""

    def __init__(
        self,
        context: PartContext,
        service: HistoryService | None,
        exchange: history_exchange.DefinitionExchange,
        previous_writer: WriterDefinitions | None,
    ) -> None:
        super().__init__()
        self._dataset = context.engine.require_embedded_store().dataset
        self._service = service
        self._exchange = exchange
        self._previous_writer = previous_writer
        self._definitions: WriterDefinitions

    def commit(self, transaction: Transaction) -> None:
        if self._service is not None and self._service.peers is not None:
            histories = self._service.peers.histories
            if histories.list_held_names():
                transaction.rehearse()  # the new queries may be for new rules
            transaction.undo.callback(setattr, self._service.recorder, "withheld_names", ())
            histories.take_over(self._previous_writer, awaits_inference=transaction.will_infer)
            if transaction.will_infer:
                transaction.after_inference += [histories.switch_after_inference, self._list_definitions]
        self._list_definitions()

    def _list_definitions(self) -> None:
        fingerprints = {}
        if self._service is not None and self._service.peers is not None:
            fingerprints = self._service.recorder.list_fingerprints()
        self._definitions = WriterDefinitions(self._dataset.last_sequence_number, fingerprints)

    def adopt(self) -> None:
        self._exchange.publish(self._definitions)
