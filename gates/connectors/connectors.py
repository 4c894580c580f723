"""Makes and runs all outputs and inputs of a broker, as the settings have them."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

from triplewire.broker.config import Config
from triplewire.broker.config.connectors import InputConfig, OutputConfig
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import ConfigError, ProfileError
from triplewire.gates.sparql.update import Writes
from triplewire.gates.subscribers.held_query import query_of

from .message import Source
from .output import Output
from .sink import Sink
from .taken_messages import TakenMessages

if TYPE_CHECKING:
    from .input import Input

log = logging.getLogger("triplewire.gates.connectors")

_AGAIN_S = 1.0


class Connectors:
    """Subscribes at `scheduler`, and gives updates to `writes`."""

    def __init__(self, config: Config, scheduler: Scheduler, writes: Writes) -> None:
        self._config = config
        self._scheduler = scheduler
        self._writes = writes
        self._outputs: dict[str, Output] = {}
        self._inputs: dict[str, Input] = {}

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Send and fetch until the block ends.

        Raises:
            ConfigError: something in the settings can't be used.
            StoreError: what an output or an input keeps can't be read.
        """
        tasks: list[asyncio.Task[None]] = []
        try:
            for name, output in self._config.outputs.items():
                if output.url:
                    self._outputs[name] = self._output(name, output)
            for name, input_ in self._config.inputs.items():
                if input_.url:
                    self._inputs[name] = self._input(name, input_)
            tasks += [asyncio.create_task(_kept_up(each)) for each in self._all()]
            yield
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            await asyncio.gather(*(each.close() for each in self._all()))

    def health(self) -> dict[str, Any]:
        """Return the totals, and the state of each output and input by name."""
        outputs = {name: each.health() for name, each in self._outputs.items()}
        inputs = {name: each.health() for name, each in self._inputs.items()}
        return {
            "outputs": _with_totals(outputs, "sent", "waiting", "set_aside"),
            "inputs": _with_totals(inputs, "taken", "refused", "unchanged", "skipped", "lost"),
        }

    def problems(self) -> dict[str, str]:
        """The first output and the first input that does not work, and why."""
        return {
            part: next(
                (f"{name}: {told['trouble']}" for name, told in found["of"].items() if told["trouble"]), ""
            )
            for part, found in self.health().items()
        }

    def _all(self) -> list[Output | Input]:
        return [*self._outputs.values(), *self._inputs.values()]

    def _output(self, name: str, config: OutputConfig) -> Output:
        from .event_queue import EventQueue  # noqa: PLC0415 - few brokers have outputs
        from .output import Output  # noqa: PLC0415 - few brokers have outputs

        path, source = f"outputs.{name}", f"/outputs/{name}"
        query = query_of(path, config)
        file = self._file("outputs", name, config)
        sink: Sink
        if config.url.startswith("http"):
            from .webhook import Webhook  # noqa: PLC0415 - it brings an HTTP client along

            sink = webhook = Webhook(path, source, config)
            _check_template_variables(path, webhook.variables, query.sparql)
            queue = EventQueue(file, config, webhook.variables)
        else:
            queue = EventQueue(file, config)
            sink = _topic_sink(path, source, config, f"triplewire-{queue.spuid.rpartition('/')[2]}")
        return Output(name, query, (queue, sink), self._scheduler, self._config.limits)

    def _input(self, name: str, config: InputConfig) -> Input:
        from .input import Input  # noqa: PLC0415 - few brokers have inputs
        from .taken_messages import TakenMessages  # noqa: PLC0415 - few brokers have inputs
        from .template import Template  # noqa: PLC0415 - few brokers have inputs

        path = f"inputs.{name}"
        template = Template(path, config)
        taken = TakenMessages(self._file("inputs", name, config), config.in_flight)
        return Input(name, (_source(path, config, taken), taken), template, self._writes, config.batch)

    def _file(self, section: str, name: str, config: OutputConfig | InputConfig) -> Path | None:
        """Where is kept how far it is; None where nothing outlives the process."""
        folder = config.directory or self._config.store.data
        if not folder:
            return None
        place = Path(folder) / section
        place.mkdir(parents=True, exist_ok=True)
        return place / f"{name}.db"


def _with_totals(connectors: dict[str, dict[str, Any]], *counters: str) -> dict[str, Any]:
    totals = {counter: sum(each[counter] for each in connectors.values()) for counter in counters}
    return {**totals, "of": connectors}


def _check_template_variables(path: str, variables: set[str], sparql: str) -> None:
    from triplewire.jsap.forced_bindings import check_names  # noqa: PLC0415 - few brokers have outputs

    try:
        check_names(sparql, dict.fromkeys(sorted(variables)))
    except ProfileError as error:
        raise ConfigError(
            f"{path}: a body uses ${error.path}, but in the query {error.description}"
        ) from error


def _topic_sink(path: str, source: str, config: OutputConfig, transactional_id: str) -> Sink:
    address = TopicAddress.of(config.url)
    with _extra(path, address):
        if address.is_mqtt:
            from .mqtt import MqttSink  # noqa: PLC0415 - an optional extra

            return MqttSink(path, source, config, address)
        from .kafka import KafkaSink  # noqa: PLC0415 - an optional extra

        return KafkaSink(path, source, config, address, transactional_id)


def _source(path: str, config: InputConfig, taken: TakenMessages) -> Source:
    address = TopicAddress.of(config.url)
    with _extra(path, address):
        if address.is_mqtt:
            from .mqtt import MqttSource  # noqa: PLC0415 - an optional extra

            return MqttSource(path, config, address, taken)
        from .kafka import KafkaSource  # noqa: PLC0415 - an optional extra

        return KafkaSource(path, config, address, taken.name)


@contextlib.contextmanager
def _extra(path: str, address: TopicAddress) -> Iterator[None]:
    """The client's library is installed by those who want it."""
    try:
        yield
    except ImportError as error:
        extra = "mqtt" if address.is_mqtt else "kafka"
        raise ConfigError(f"{path}.url needs a library: pip install 'triplewire[{extra}]'") from error


async def _kept_up(work: Output | Input) -> None:
    """Whatever happens to it, it is begun again."""
    while True:
        try:
            await work.run()
        except Exception:
            log.exception("! %s", work.name)
        await asyncio.sleep(_AGAIN_S)
