"""The part for inputs and outputs."""

from __future__ import annotations

import contextlib
import time
from dataclasses import astuple
from typing import TYPE_CHECKING

from triplewire.broker.config import Config, InputConfig, OutputConfig
from triplewire.broker.config.connectors import INPUTS_URL_PATH
from triplewire.broker.config.problems import ProblemCollector
from triplewire.broker.model import Query
from triplewire.broker.model.lifecycle import Change, Reason, Status
from triplewire.broker.replication import forwarded_posts
from triplewire.broker.rights import Scope
from triplewire.gates.connectors import gate, post_gate
from triplewire.gates.connectors.connectors import Connectors
from triplewire.gates.connectors.inputs.backlog_merge import BacklogMerge
from triplewire.gates.connectors.names import CONNECTORS_URL_PATH, list_configured_connectors
from triplewire.gates.connectors.transports.loading import check_sink, check_source
from triplewire.gates.http.router import Router
from triplewire.gates.subscribers.internal_subscription import load_configured_query
from triplewire.spu.deadlines import NS_PER_SECOND

from .configured_queries import check_configured_query
from .part import Part, PartContext, Transition
from .section_digests import SectionDigests

if TYPE_CHECKING:
    from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter

_METRICS = (
    ("outputs.sent", "output_messages_total", "Messages delivered by outputs"),
    ("outputs.waiting", "output_messages_waiting", "Messages that outputs have not yet delivered"),
    ("outputs.waiting_bytes", "output_waiting_bytes", "Size of the messages that outputs have not yet delivered"),
    ("outputs.set_aside", "output_messages_set_aside_total", "Messages that outputs set aside as undeliverable"),
    ("inputs.taken", "input_messages_total", "Messages processed by inputs"),
    ("inputs.refused", "input_messages_refused_total", "Input messages that could not become an update"),
    ("inputs.set_aside", "input_messages_set_aside", "Messages that inputs keep for a retry"),
    ("inputs.unchanged", "input_messages_unchanged_total", "Input messages whose update changed nothing"),
    ("inputs.skipped", "input_skipped_total", "Elements without a value and retained messages that inputs skipped"),
    ("inputs.lost", "input_messages_lost_total", "Messages that were dropped or deleted before inputs applied them"),
    ("inputs.waiting", "input_messages_waiting", "Messages that inputs have yet to process"),
    ("inputs.lag_s", "input_lag_seconds", "Time for which the oldest message of any input has been waiting"),
    (
        "inputs.silence_s",
        "input_silence_seconds",
        "Longest time for which an input has had no reading that took effect",
    ),
)


class ConnectorsPart(Part[dict[str, "MessageToUpdateConverter"]]):
    """The `Connectors` of a broker, with their checks and routes."""

    config_fields = components = ("inputs", "outputs")
    metrics = _METRICS

    def __init__(self, context: PartContext) -> None:
        super().__init__(context)
        config, replication = context.config, context.replication
        leader = None
        if config.follow.url:
            from triplewire.gates.connectors.leader_connectors import LeaderConnectors

            leader = LeaderConnectors(config, replication.leader_auth)
        shared_state = None if replication.cluster is None else replication.cluster.shared_state
        self._connectors = Connectors(
            config,
            context.engine.scheduler,
            replication.write_executor,
            shared_state,
            leader,
            supervisor=context.supervisor,
            merge=BacklogMerge(self._do_rules_relate, self._list_relating_rules, self._read_stop_time_s),
        )

    def _do_rules_relate(self) -> bool:
        store = self.context.engine.embedded_store
        rules = None if store is None else store.input_order.rules
        return rules is not None and rules.relates_sensors()

    def _list_relating_rules(self) -> list[str]:
        """Return the rules with `time` that read several readings, or may do so through a trigger or inference."""
        from triplewire.broker.automation.alarms.rule import load_alarm_rule

        config = self._connectors.config
        may_be_indirect = bool(config.triggers) or self.context.engine.require_embedded_store().derivers.reasoner
        return [
            name
            for name, rule in config.alarms.items()
            if rule.time and (may_be_indirect or not load_alarm_rule(name, config).query.shape.has_one_reading)
        ]

    def _read_stop_time_s(self) -> float:
        held_time = self.context.engine.subscriptions.clock_hold.held_time
        return time.time() if held_time is None else held_time.now_ns / NS_PER_SECOND

    @staticmethod
    def check(
        config: Config, problems: ProblemCollector, digests: SectionDigests
    ) -> dict[str, MessageToUpdateConverter]:
        """Check all connectors, and return the converter of each input."""
        converters = {}
        queries = {}
        for (_, name), connector in list_configured_connectors(config).items():
            if isinstance(connector, OutputConfig):
                with problems.collect():
                    queries[name] = _check_output(config, problems, digests, name, connector)
                continue
            with problems.collect():
                converters[name] = _load_input(config, digests, name, connector)
            with problems.collect():
                check_source(f"inputs.{name}", connector)
        if queries and config.alarms:
            from .pager_checks import check_pagers

            check_pagers(config, queries, problems)
        return converters

    async def plan(self, sections: dict[str, MessageToUpdateConverter], transition: Transition) -> Change | None:
        """Plan the change. Even with the same settings, a reload resumes the outputs that have stopped."""
        if transition.reason is Reason.TAKEOVER:
            return None
        return self._connectors.plan(transition.config, sections, transition.changes.unchanged)

    def running(self) -> contextlib.AbstractAsyncContextManager[None]:
        """Return the context in which the connectors run."""
        return self._connectors.running()

    async def wait_until_subscribed(self) -> None:
        """Wait until the outputs have their initial results."""
        await self._connectors.wait_for_outputs()

    async def end_updates(self) -> None:
        """Stop the inputs."""
        await self._connectors.stop_inputs()

    async def finish(self) -> None:
        """Let the outputs queue their last changes, and deliver those that are only in memory."""
        await self._connectors.finish_outputs()

    def has_caught_up(self) -> bool:
        """Check whether the inputs have processed the messages that were waiting at their servers."""
        return self._connectors.have_inputs_caught_up()

    def status(self) -> Status:
        """Return the counters and problems of the connectors."""
        return self._connectors.status()

    def _may_validate(self) -> bool:
        """Return whether shapes may check a post. A follower does not know whether its leader has any."""
        store = self.context.engine.embedded_store
        return bool(self.context.config.follow.url) or (store is not None and store.derivers.validator is not None)

    def add_routes(self, router: Router) -> None:
        """Add /connectors, /inputs, and the route for the posts that other brokers forward."""
        config, replication, wrappers = self.context.config, self.context.replication, self.context.gate_wrappers
        admin_gate = gate.ConnectorsGate(self._connectors)
        router.add_route(CONNECTORS_URL_PATH, admin_gate, gate.METHODS, Scope.ADMIN, with_subpaths=True)
        writer = None if replication.cluster is None else replication.cluster.replica.write_router
        post_router = forwarded_posts.PostRouter(self._connectors, replication.leader_forwarder, writer)
        if config.has_own_journal or config.journal.kafka:
            path = f"{config.paths.journal}{forwarded_posts.SUBPATH}"
            forwarded_gate = wrappers.add_tracing(wrappers.wrap_peer_gate(post_router))
            router.add_route(path, forwarded_gate, post_gate.METHODS, Scope.ADMIN)
        if INPUTS_URL_PATH in astuple(config.paths):  # the operator has assigned this path to another endpoint
            return
        input_gate = post_gate.PostGate(self._connectors, post_router.deliver, self._may_validate)
        router.add_route(
            INPUTS_URL_PATH,
            wrappers.add_tracing(input_gate),
            post_gate.METHODS,
            Scope.UPDATE,
            with_subpaths=True,
            authenticate=input_gate.authenticate,
        )


def _check_output(
    config: Config, problems: ProblemCollector, digests: SectionDigests, name: str, output: OutputConfig
) -> Query:
    """Check an output, and return its query."""
    from triplewire.gates.connectors.outputs.query_variables import QueryVariables

    path = f"outputs.{name}"
    query = load_configured_query(path, output)
    digests.add(path, output, [query.sparql, query.default_graphs, query.named_graphs], sparql=[query.sparql])
    with problems.collect():
        check_configured_query(path, query, output, config)
    variables = QueryVariables(query.sparql)
    if output.key:
        with problems.collect():
            variables.check_selected(path, {output.key: "key"})
    check_sink(path, output, variables)
    return query


def _load_input(config: Config, digests: SectionDigests, name: str, input_: InputConfig) -> MessageToUpdateConverter:
    from triplewire.gates.connectors.conversion.configured_update import load_configured_update
    from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter

    path = f"inputs.{name}"
    contents = load_configured_update(path, input_, config).describe() if input_.jsap else None
    converter = MessageToUpdateConverter(path, input_, config)
    if input_.is_short_form:
        contents = [converter.digest]  # which covers a base that comes from the prefixes
    digests.add(path, input_, contents, sparql=[input_.update, *input_.types.values(), str(contents)])
    return converter
