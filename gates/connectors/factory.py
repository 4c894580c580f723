"""The assembly of one output or input from its settings and its state."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from triplewire.broker.config import Config
from triplewire.broker.config.connector_kinds import WEBHOOK
from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.model.shared_state import StateSession
from triplewire.gates.connectors.inputs.backlog_merge import BacklogMerge
from triplewire.gates.connectors.inputs.settings import InputSettings
from triplewire.gates.connectors.outputs.output import OutputConnector
from triplewire.gates.connectors.outputs.sink import OutputSink
from triplewire.gates.connectors.state.copies import write_origin_note
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile
from triplewire.gates.connectors.transports.loading import create_sink
from triplewire.gates.sparql.update import WriteExecutor
from triplewire.gates.subscribers.internal_subscription import load_configured_query

if TYPE_CHECKING:
    from triplewire.gates.connectors.inputs.input import InputConnector
    from triplewire.gates.connectors.state.event_queue import UndeliveredEventQueue


class ConnectorFactory:
    """The creator of a broker's connectors. Outputs subscribe through `scheduler`, and inputs submit to `writes`."""

    def __init__(self, config: Config, scheduler: Scheduler, writes: WriteExecutor, merge: BacklogMerge) -> None:
        self._merge = merge
        self._limits = config.limits
        self._recognizes_keys = not config.store.query_endpoint
        # On Kafka, an input's file is only a working copy of the shared state.
        self._syncs_changes = config.journal.fsync == "always" and not config.journal.kafka
        self._scheduler = scheduler
        self._update_executor = writes
        self._kept_queues: dict[str, UndeliveredEventQueue] = {}

    def keep_queue(self, name: str, output: OutputConnector) -> None:
        """Take the in-memory queue of an output that is being replaced, so that its undelivered events survive.

        `create_output` gives the queue to the next output with this name, unless that output has a state file.
        """
        self._kept_queues[name] = output.keep_queue()

    def close_kept_queues(self) -> None:
        """Close the queues from `keep_queue` that no output has taken."""
        while self._kept_queues:
            self._kept_queues.popitem()[1].close()

    def create_output(
        self, name: str, config: OutputConfig, state_path: Path | None, session: StateSession | None
    ) -> OutputConnector:
        """Create an output without running it. Raise `ConfigError` or `StoreError` if a file cannot be used."""
        from triplewire.gates.connectors.outputs.query_variables import QueryVariables

        path, source = f"outputs.{name}", f"/outputs/{name}"
        query = load_configured_query(path, config)
        variables = QueryVariables(query.sparql)
        if config.key:
            variables.check_selected(path, {config.key: "key"})
        sink: OutputSink
        if config.kind is WEBHOOK:
            from triplewire.gates.connectors.transports.webhook import WebhookSink

            sink = webhook = WebhookSink(path, source, config, variables.names)
            variables.check_selected(path, webhook.template_variables)
            queue = self._open_queue(name, config, webhook.template_variables, state_path, session)
        else:
            queue = self._open_queue(name, config, None, state_path, session)
            sink = create_sink(path, source, config, f"triplewire-{queue.subscription_id.rpartition('/')[2]}")
        return OutputConnector(name, query, (queue, sink), self._scheduler, self._limits)

    def _open_queue(
        self,
        name: str,
        config: OutputConfig,
        template_variables: Mapping[str, str] | None,
        state_path: Path | None,
        session: StateSession | None,
    ) -> UndeliveredEventQueue:
        from triplewire.gates.connectors.state.event_queue import UndeliveredEventQueue

        if state_path is None and (queue := self._kept_queues.pop(name, None)) is not None:
            queue.configure(config, template_variables)
            return queue
        return UndeliveredEventQueue(state_path, config, template_variables, session)

    def create_input(
        self, name: str, settings: InputSettings, state_path: Path | None, session: StateSession | None
    ) -> InputConnector:
        """Create an input without running it. Raise `ConfigError` or `StoreError` if a file cannot be used."""
        from triplewire.gates.connectors.inputs.assembly import assemble_input

        config = settings.config
        state = InputConnectorStateFile(
            state_path, config.in_flight, session, config.client_id, syncs_changes=self._syncs_changes
        )
        if state_path is not None and session is None:
            write_origin_note(state_path, config.url, state.mqtt_or_kafka_client_name)
        return assemble_input(
            name, settings, state, self._update_executor, self._merge, recognizes_keys=self._recognizes_keys
        )
