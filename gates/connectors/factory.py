"""The assembly of one output or input from its settings and its state."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from triplewire.broker.config import Config
from triplewire.broker.config.connector_kinds import WEBHOOK
from triplewire.broker.config.connectors import InputConfig, OutputConfig
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import IdempotencyKeyOutOfOrder
from triplewire.broker.model import CoreRequest, Update, UpdateResult
from triplewire.broker.runtime.shared_state import StateSession
from triplewire.gates.sparql.idempotency import BROKER_REQUEST_FINGERPRINT
from triplewire.gates.sparql.update import WriteExecutor
from triplewire.gates.subscribers.internal_subscription import load_configured_query

from .copies import write_origin_note
from .input_state import InputConnectorStateFile
from .output import OutputConnector
from .sink import OutputSink
from .transports import create_sink, create_source, find_input_class

if TYPE_CHECKING:
    from .event_queue import UndeliveredEventQueue
    from .input import InputConnector
    from .template import MessageToUpdateConverter


class ConnectorFactory:
    """The creator of a broker's connectors. Outputs subscribe through `scheduler`, and inputs submit to `writes`.

    Attributes:
        message_converters: A cache of the inputs' converters, by name. `create_input` adds a missing one.
    """

    def __init__(self, config: Config, scheduler: Scheduler, writes: WriteExecutor) -> None:
        self.message_converters: dict[str, MessageToUpdateConverter] = {}
        self._config = config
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
        from .query_variables import QueryVariables

        path, source = f"outputs.{name}", f"/outputs/{name}"
        query = load_configured_query(path, config)
        variables = QueryVariables(query.sparql)
        if config.key:
            variables.check_selected(path, {config.key: "key"})
        sink: OutputSink
        if config.kind is WEBHOOK:
            from .webhook import WebhookSink

            sink = webhook = WebhookSink(path, source, config, variables.names)
            variables.check_selected(path, webhook.template_variables)
            queue = self._open_queue(name, config, webhook.template_variables, state_path, session)
        else:
            queue = self._open_queue(name, config, None, state_path, session)
            sink = create_sink(path, source, config, f"triplewire-{queue.subscription_id.rpartition('/')[2]}")
        return OutputConnector(name, query, (queue, sink), self._scheduler, self._config.limits)

    def _open_queue(
        self,
        name: str,
        config: OutputConfig,
        template_variables: Mapping[str, str] | None,
        state_path: Path | None,
        session: StateSession | None,
    ) -> UndeliveredEventQueue:
        from .event_queue import UndeliveredEventQueue

        if state_path is None and (queue := self._kept_queues.pop(name, None)) is not None:
            queue.configure(config, template_variables)
            return queue
        return UndeliveredEventQueue(state_path, config, template_variables, session)

    def create_input(
        self, name: str, config: InputConfig, state_path: Path | None, session: StateSession | None
    ) -> InputConnector:
        """Create an input without running it. Raise `ConfigError` or `StoreError` if a file cannot be used."""
        from .template import MessageToUpdateConverter

        path = f"inputs.{name}"
        if name not in self.message_converters:  # only once, because it logs warnings about the settings
            self.message_converters[name] = MessageToUpdateConverter(path, config, self._config)
        state = InputConnectorStateFile(state_path, config.in_flight, session, config.client_id)
        if state_path is not None and session is None:
            write_origin_note(state_path, config.url, state.mqtt_or_kafka_client_name)
        return find_input_class(path, config)(
            name,
            (create_source(path, config, state), state),
            self.message_converters[name],
            self._update_executor,
            config,
            recognizes_keys=not self._config.store.query_endpoint,
        )


class JournaledKeyExecutor:
    """A `WriteExecutor` that has the keys of an input written to the journal even if an update changes nothing."""

    def __init__(self, writes: WriteExecutor) -> None:
        self._writes = writes

    async def submit(self, request: CoreRequest, *, bulk: bool = False) -> UpdateResult | None:
        """Apply an update, or raise `BrokerError`."""
        assert isinstance(request, Update)
        update = replace(request, request_digest=request.request_digest or BROKER_REQUEST_FINGERPRINT)
        try:
            return await self._writes.submit(update, bulk=bulk)
        except IdempotencyKeyOutOfOrder:  # a later message of the same partition was applied, so this one was too
            return UpdateResult(was_already_applied=True)
