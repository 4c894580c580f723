"""Makes and runs all outputs and inputs of a broker, as the settings have them."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from pathlib import Path
from typing import TYPE_CHECKING, Any

from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.errors import ConfigError
from triplewire.gates.subscribers.held_query import query_of

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator

    from triplewire.broker.config import Config
    from triplewire.broker.config.connectors import InputConfig, OutputConfig
    from triplewire.broker.engine.scheduler import Scheduler
    from triplewire.gates.sparql.update import Writes

    from .input import Input, Source
    from .output import Output, Sink
    from .state import EventQueue, TakenMessages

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
        """What happens, in all and by name."""
        outputs = {name: each.health() for name, each in self._outputs.items()}
        inputs = {name: each.health() for name, each in self._inputs.items()}
        return {
            "outputs": {
                "sent": sum(each["sent"] for each in outputs.values()),
                "waiting": sum(each["waiting"] for each in outputs.values()),
                "of": outputs,
            },
            "inputs": {
                "taken": sum(each["taken"] for each in inputs.values()),
                "refused": sum(each["refused"] for each in inputs.values()),
                "of": inputs,
            },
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
        from .output import Output  # noqa: PLC0415 - few brokers have outputs
        from .state import EventQueue  # noqa: PLC0415 - few brokers have outputs

        path = f"outputs.{name}"
        query = query_of(path, config)
        queue = EventQueue(self._file("outputs", name, config), config)
        sink = _sink(path, f"/outputs/{name}", config, queue)
        return Output(name, query, (queue, sink), self._scheduler, self._config.limits)

    def _input(self, name: str, config: InputConfig) -> Input:
        from .input import Input, Template  # noqa: PLC0415 - few brokers have inputs
        from .state import TakenMessages  # noqa: PLC0415 - few brokers have inputs

        path = f"inputs.{name}"
        template = Template(path, config)
        taken = TakenMessages(self._file("inputs", name, config))
        return Input(name, _source(path, config, taken), taken, template, self._writes)

    def _file(self, section: str, name: str, config: OutputConfig | InputConfig) -> Path | None:
        """Where is kept how far it is; None where nothing outlives the process."""
        folder = config.directory or self._config.store.data
        if not folder:
            return None
        place = Path(folder) / section
        place.mkdir(parents=True, exist_ok=True)
        return place / f"{name}.db"


def _sink(path: str, source: str, config: OutputConfig, queue: EventQueue) -> Sink:
    if config.url.startswith("http"):
        from .webhook import Webhook  # noqa: PLC0415 - it brings an HTTP client along

        return Webhook(path, source, config)
    address = TopicAddress.of(config.url)
    with _extra(path, address):
        if address.is_mqtt:
            from .mqtt import MqttSink  # noqa: PLC0415 - an optional extra

            return MqttSink(path, source, config, address)
        from .kafka import KafkaSink  # noqa: PLC0415 - an optional extra

        return KafkaSink(path, source, config, address, f"triplewire-{queue.spuid.rpartition('/')[2]}")


def _source(path: str, config: InputConfig, taken: TakenMessages) -> Source:
    address = TopicAddress.of(config.url)
    with _extra(path, address):
        if address.is_mqtt:
            from .mqtt import MqttSource  # noqa: PLC0415 - an optional extra

            return MqttSource(path, config, address, taken.name, is_kept=taken.is_kept)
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
