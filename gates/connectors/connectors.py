"""Supervision of the outputs and inputs that a broker's settings configure.

A configured connector does not run while that could lose or repeat messages: if it may be the new name of orphaned
state (`stored_states.py`), if this broker is a follower and its leader has the same one (`leader_connectors.py`), or if
this broker runs on a copy of another one's directory (`copies.py`).
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Container, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from triplewire.broker.config import Config
from triplewire.broker.config.connectors import InputConfig, OutputConfig
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import (
    BrokerError,
    ConfigError,
    Conflict,
    NotFound,
    NotTheJournalWriter,
    Overloaded,
)
from triplewire.broker.runtime.tasks import finish_before_cancel
from triplewire.broker.shared_state import SharedState, StateSession
from triplewire.gates.connectors.inputs.changes import describe_connection
from triplewire.gates.connectors.inputs.journaled_keys import JournaledKeyExecutor
from triplewire.gates.connectors.inputs.post import Post, PostOutcome, read_secret_hashes
from triplewire.gates.connectors.outputs.output import OutputConnector
from triplewire.gates.sparql.update import WriteExecutor

from .factory import ConnectorFactory
from .names import SECTIONS, ConnectorName, list_configured_connectors
from .stored_states import OrphanedState, StoredStates

if TYPE_CHECKING:
    from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter
    from triplewire.gates.connectors.inputs.input import InputConnector
    from triplewire.gates.connectors.inputs.retry import SetAsideRetrier

    from .leader_connectors import LeaderConnectors

log = logging.getLogger("triplewire.gates.connectors")

_RESTART_DELAY_S = 1.0
_LEADER_POLL_INTERVAL_S = 2.0
_MAX_WRITE_HOLD_S = 2.0  # after this time, a replaced output may get several changes as one
_INPUT_COUNTERS = ("taken", "refused", "unchanged", "skipped", "lost", "waiting", "set_aside")


@dataclass(slots=True)
class _Supervision:
    """What an open connector needs in order to be stopped."""

    session: StateSession | None
    is_persistent: bool
    connection: object  # of an input, from `describe_connection`
    task: asyncio.Task[None] | None = None


class Connectors:
    """All inputs and outputs of a broker.

    Outputs subscribe through `scheduler`, and inputs submit updates to `writes`. Brokers on Kafka pass their
    `shared_state`, and enter `running` once for each term as the writer. A follower passes its `leader`.
    `message_converters` has those of the inputs that were built already, by name.
    """

    def __init__(
        self,
        config: Config,
        scheduler: Scheduler,
        writes: WriteExecutor,
        shared_state: SharedState | None = None,
        leader: LeaderConnectors | None = None,
        *,
        message_converters: Mapping[str, MessageToUpdateConverter] | None = None,
    ) -> None:
        self._config = config
        self.configured = list_configured_connectors(config)
        self.post_secret_hashes = read_secret_hashes(config)
        self._scheduler = scheduler
        # On Kafka, an input's update is never forwarded, since the next writer runs the inputs itself.
        input_executor = writes if shared_state is None else JournaledKeyExecutor(scheduler)
        self._factory = ConnectorFactory(config, scheduler, input_executor)
        self._factory.message_converters = dict(message_converters or {})
        self._states = StoredStates(config, shared_state)
        self._leader = leader
        self._is_running = False
        self._running_original: Path | None = None
        self._lock = asyncio.Lock()  # held while connectors start or stop
        self._orphans: list[OrphanedState] = []
        self._start_errors: dict[ConnectorName, str] = {}
        self._supervisions: dict[ConnectorName, _Supervision] = {}
        self._output_connectors: dict[str, OutputConnector] = {}
        self._input_connectors: dict[str, InputConnector] = {}

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Run all configured connectors until the `async with` block ends.

        Raises:
            ConfigError: A connector's settings are invalid.
            StoreError: A connector's state file cannot be read.
        """
        if not self._config.connectors.enabled:
            yield
            return
        self._running_original = self._states.find_running_original()
        if self._running_original is not None:
            log.warning("inputs and outputs: %s", self._describe_copy())
            yield
            return
        async with contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(self._stop_all)
            async with self._lock:
                if self._leader is not None and self.configured:
                    await self._leader.compare()
                self._find_orphans()
                self._is_running = True
                await self._start(self._list_startable())
            if self._leader is not None:
                task = asyncio.create_task(self._watch_leader())
                stack.push_async_callback(lambda: asyncio.gather(task, return_exceptions=True))
                stack.callback(task.cancel)
            yield

    def health(self) -> dict[str, Any]:
        """Return the counters and current error of each connector by name, with totals for outputs and inputs."""
        outputs = {name: connector.health() for name, connector in self._output_connectors.items()}
        inputs = {name: connector.health() for name, connector in self._input_connectors.items()}
        health = {
            "outputs": _add_counter_totals_to_health(outputs, "sent", "waiting", "waiting_bytes", "set_aside"),
            "inputs": {
                **{age: max((state[age] for state in inputs.values()), default=0) for age in ("lag_s", "silence_s")},
                **_add_counter_totals_to_health(inputs, *_INPUT_COUNTERS),
            },
        }
        if self._leader is not None:
            for section in SECTIONS:
                health[section]["at_leader"] = sorted(name for kind, name in self._leader.repeated if kind == section)
        return health

    def describe_failing_connectors(self) -> dict[str, str]:
        """Return the problems of the "outputs" and of the "inputs", or "" if there are none.

        Each text has the first connector that fails, those that cannot start, and the orphaned state.
        """
        return {
            section: ". ".join(self._list_problems(section, section_health["of"]))
            for section, section_health in self.health().items()
        }

    def get_retrier(self, input_name: str) -> SetAsideRetrier:
        """Return the access to an input's set-aside messages. Raise `BrokerError` if the input does not run here."""
        self._check_is_running()
        if input_name in self._input_connectors:
            return self._input_connectors[input_name].retrier
        if ConnectorName("inputs", input_name) in self.configured:
            raise Conflict(f"the input {input_name} does not run on this broker; /health has the reason")
        hint = _suggest_names(input_name, self._input_connectors)
        raise NotFound(f"there is no input {input_name!r:.120}{hint}")

    def get_post_settings(self, input_name: str) -> InputConfig:
        """Return the settings of an input that receives posts. Raise `NotFound` if there is none with this name."""
        config = self._config.inputs.get(input_name)
        if config is None or not config.receive:
            raise NotFound(f"there is no input {input_name!r:.120} with receive = true")
        return config

    def runs_at_leader(self, input_name: str) -> bool:
        """Return whether this broker is a follower that leaves an input to its leader."""
        return self._leader is not None and ConnectorName("inputs", input_name) in self._leader.repeated

    async def apply_post(self, post: Post) -> PostOutcome:
        """Apply a posted message on this broker. Raise `BrokerError` if it is refused, or its input does not run."""
        from triplewire.gates.connectors.inputs.post_input import PostInput

        self.get_post_settings(post.input_name)
        connector = self._input_connectors.get(post.input_name)
        if isinstance(connector, PostInput):
            return await connector.apply(post)
        # After status 503, a sender repeats its message. On Kafka, so does the broker that has received it.
        is_between_terms = bool(self._config.journal.kafka) and not self._is_running
        error_class = NotTheJournalWriter if is_between_terms and self._config.connectors.enabled else Overloaded
        raise error_class(f"the input {post.input_name} does not run at the moment; /health has the reason")

    async def forget_orphan(self, name: ConnectorName) -> None:
        """Delete orphaned state, and start the connectors that have waited because of it.

        Raises:
            BrokerError: There is no such orphaned state, or it cannot be deleted.
        """
        async with self._lock:
            self._check_is_running()
            orphans = [orphan for orphan in self._orphans if orphan.name == name]
            if not orphans:
                hint = _suggest_names(str(name), [str(orphan.name) for orphan in self._orphans])
                raise NotFound(f"there is no orphaned state {str(name)!r:.120}{hint}")
            for orphan in orphans:
                await self._states.delete(orphan)
                self._orphans.remove(orphan)
                log.warning("deleted the orphaned state %s", orphan.location)
            await self._start_late()

    # --- reloads ------------------------------------------------------------------------------------------------

    def list_stopped_outputs(self) -> list[str]:
        """Return the sections of the outputs whose receivers are gone for good. `reconfigure` starts them again."""
        return [
            f"outputs.{name}" for name, each in self._output_connectors.items() if each.is_receiver_permanently_gone
        ]

    def describe_deletions(self, config: Config, unchanged_sections: Container[str]) -> list[str]:
        """Describe the messages that `reconfigure` would lose, now or with the next refusal of an input."""
        deletions = []
        configured, health = list_configured_connectors(config), self.health()
        for name, supervision in self._supervisions.items():
            if str(name) in unchanged_sections:
                continue
            new, state = configured.get(name), health[name.section]["of"][name.name]
            if name.section == "outputs":
                count, keeps_memory = state["waiting"], new is not None and not new.directory
            else:
                count, keeps_memory = state["set_aside"], self._keeps_connection(name, new)
            if count and not (supervision.is_persistent or keeps_memory):
                deletions.append(f"{name} loses the {count} messages that it has only in memory")
            elif isinstance(new, InputConfig) and new.set_aside_bytes < state["set_aside_bytes"]:
                deletions.append(f"{name}.set_aside_bytes has no room for the {count} messages that are set aside")
            elif isinstance(new, InputConfig) and state["behind"] and new.url != self.configured[name].url:
                deletions.append(f"{name} is behind, and may drop the messages that wait for its earlier url")
        return deletions

    async def reconfigure(
        self,
        config: Config,
        message_converters: Mapping[str, MessageToUpdateConverter],
        unchanged_sections: Container[str],
        commit: Callable[[], Awaitable[None]],
    ) -> list[str]:
        """Continue with new settings, and return the reasons for which connectors do not run or state is orphaned.

        `commit` applies the rest of the settings. If it raises, the connectors continue with their earlier settings.
        Writes wait from the end of a changed output's subscription until its successor has one, so that it misses no
        change. An input that keeps its connection is changed in place.

        Raises:
            StoreError: The state of a connector cannot be used. Nothing has changed.
        """
        states = self._states.copy_for(config)
        post_secret_hashes = read_secret_hashes(config)
        changed = [name for name in list_configured_connectors(config) if str(name) not in unchanged_sections]
        async with self._lock, contextlib.AsyncExitStack() as stack:
            leader = self._leader
            if config.connectors.enabled and self._running_original is None:
                for name in changed:
                    states.check_usable(name)
            if leader is not None:
                stack.push_async_callback(leader.close)  # both connect again if they are asked again
                leader = leader.copy_for(config)
                stack.push_async_callback(leader.close)
                if self._is_running and list_configured_connectors(config):
                    await leader.compare()
            outputs = [
                name
                for name, output in self._output_connectors.items()
                if f"outputs.{name}" not in unchanged_sections or output.is_receiver_permanently_gone
            ]
            async with self._replace_outputs(outputs):
                await commit()
                self._config, self._states, self._leader = config, states, leader
                self.configured = list_configured_connectors(config)
                self.post_secret_hashes = post_secret_hashes
                self._factory.message_converters = dict(message_converters)
                inputs = self._change_inputs_in_place(unchanged_sections)
                if self._is_running:
                    self._find_orphans()
            await self._stop(inputs)
            if self._is_running and inputs:
                self._find_orphans()
            await self._start_late()
            errors = [f"{name} {error}" for name, error in self._start_errors.items()]
            return errors + [orphan.describe() for orphan in self._orphans]

    @contextlib.asynccontextmanager
    async def _replace_outputs(self, names: list[str]) -> AsyncIterator[None]:
        """Stop some outputs, and after the block start those that are configured then. Writes wait meanwhile."""
        if not names:
            yield
            return
        outputs = {name: self._output_connectors[name] for name in names}
        await asyncio.gather(*(output.stop_delivery() for output in outputs.values()))
        with self._scheduler.hold_writes(_MAX_WRITE_HOLD_S):
            try:
                with contextlib.suppress(TimeoutError, BrokerError):
                    async with asyncio.timeout(_MAX_WRITE_HOLD_S):
                        await self._scheduler.call_on_core()
                        await asyncio.gather(*(output.finish_current_subscription() for output in outputs.values()))
                for name, output in outputs.items():
                    if not self._supervisions[ConnectorName("outputs", name)].is_persistent:
                        self._factory.keep_queue(name, output)
                await self._stop([ConnectorName("outputs", name) for name in names])
                yield
            finally:
                await self._start_late(["outputs"])
                self._factory.close_kept_queues()
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(_MAX_WRITE_HOLD_S):
                        for output in self._output_connectors.values():
                            await output.wait_until_requested()

    def _change_inputs_in_place(self, unchanged_sections: Container[str]) -> list[ConnectorName]:
        """Give the changed inputs their new settings. Return those that must stop instead."""
        outdated = []
        for name in (ConnectorName("inputs", each) for each in self._input_connectors):
            config = self.configured.get(name)
            if str(name) in unchanged_sections:
                continue
            if isinstance(config, InputConfig) and self._keeps_connection(name, config):
                self._input_connectors[name.name].reconfigure(config, self._factory.message_converters[name.name])
            else:
                outdated.append(name)
        return outdated

    def _keeps_connection(self, name: ConnectorName, config: OutputConfig | InputConfig | None) -> bool:
        return isinstance(config, InputConfig) and describe_connection(config) == self._supervisions[name].connection

    # --- supervision --------------------------------------------------------------------------------------------

    def _check_is_running(self) -> None:
        if not self._config.connectors.enabled:
            raise Conflict("this broker was started without connectors")
        if self._running_original is not None:
            raise Conflict(f"inputs and outputs: {self._describe_copy()}")
        if not self._is_running:
            if self._config.journal.kafka:
                raise NotTheJournalWriter("only the writer runs connectors; /health has its URL as following.leader")
            raise Overloaded("the connectors are not running at the moment")

    def _describe_copy(self) -> str:
        return (
            f"none of them runs, because this broker has a copy of {self._running_original}, which another broker was "
            "using at the start; to replace that broker, stop it and restart this one"
        )

    def _list_problems(self, section: str, health_by_name: dict[str, dict[str, Any]]) -> list[str]:
        names = [name for name in self.configured if name.section == section]
        if names and not self._config.connectors.enabled:
            return ["none of them runs, because of --no-connectors or connectors.enabled = false"]
        if names and self._running_original is not None:
            return [self._describe_copy()]
        problems = [f"{name}: {state['trouble']}" for name, state in health_by_name.items() if state["trouble"]][:1]
        if names and self._leader is not None and self._leader.problem:
            problems.append(self._leader.problem)
        problems += [f"{name.name}: {self._start_errors[name]}" for name in names if name in self._start_errors]
        return problems + [orphan.describe() for orphan in self._orphans if orphan.name.section == section]

    def _list_startable(self) -> list[ConnectorName]:
        """Return the configured connectors that do not run, but may."""
        excluded = {*self._supervisions, *(name for orphan in self._orphans for name in orphan.waiting_connectors)}
        if self._leader is not None:
            excluded |= self.configured.keys() if self._leader.problem else self._leader.repeated
        return [name for name in self.configured if name not in excluded]

    async def _watch_leader(self) -> None:
        """Stop each connector that the leader gets too, as when the two get new settings in turn."""
        while True:
            await asyncio.sleep(_LEADER_POLL_INTERVAL_S)
            async with self._lock:
                leader = self._leader
                if leader is not None and (self._supervisions or self.configured.keys() - leader.repeated):
                    await leader.compare()
                    repeated = [name for name in self._supervisions if name in leader.repeated]
                    await finish_before_cancel(self._stop(repeated))
                    await self._start_late()

    def _find_orphans(self) -> None:
        earlier = self._orphans
        self._orphans = self._states.find_orphans()
        for orphan in self._orphans:
            if orphan not in earlier:
                log.warning("%s", orphan.describe())

    async def _start_late(self, sections: Container[str] = SECTIONS) -> None:
        """Start the connectors that may run now. An error can no longer stop the broker, and goes to `/health`."""
        self._start_errors = {name: error for name, error in self._start_errors.items() if name.section not in sections}
        for name in self._list_startable():
            if name.section not in sections or not self._is_running:
                continue
            try:
                await self._start([name])
            except (ConfigError, BrokerError, OSError) as error:
                self._start_errors[name] = f"cannot start: {error}"
                await self._stop([name] if name in self._supervisions else [])

    async def _start(self, names: list[ConnectorName]) -> None:
        connectors = {name: self._open(name, *self._states.locate(name)) for name in names}
        # The names under which the connectors log in must survive a takeover.
        await _flush_sessions([self._supervisions[name] for name in names])
        for name, connector in connectors.items():
            self._supervisions[name].task = asyncio.create_task(_run_with_restarts(connector))

    async def _stop_all(self) -> None:
        self._is_running = False
        async with self._lock:
            self._orphans = []
            self._start_errors = {}
            await self._stop(list(self._supervisions))
            if self._leader is not None:
                await self._leader.close()

    async def _stop(self, names: list[ConnectorName]) -> None:
        supervisions = [self._supervisions.pop(name) for name in names]
        tasks = [supervision.task for supervision in supervisions if supervision.task is not None]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        connectors: list[OutputConnector | InputConnector] = [
            self._input_connectors.pop(name) if section == "inputs" else self._output_connectors.pop(name)
            for section, name in names
        ]
        for name in names:
            self._states.mark_closed(name)
        await asyncio.gather(*(connector.close() for connector in connectors))
        with contextlib.suppress(Overloaded):  # the next writer then repeats the last events
            await _flush_sessions(supervisions)

    def _open(
        self, name: ConnectorName, state_path: Path | None, session: StateSession | None
    ) -> OutputConnector | InputConnector:
        """Create a connector without running it."""
        config = self.configured[name]
        connection = describe_connection(config) if isinstance(config, InputConfig) else None
        connector: OutputConnector | InputConnector
        if isinstance(config, OutputConfig):
            connector = self._factory.create_output(name.name, config, state_path, session)
            self._output_connectors[name.name] = connector
        else:
            connector = self._factory.create_input(name.name, config, state_path, session)
            self._input_connectors[name.name] = connector
        self._supervisions[name] = _Supervision(session, state_path is not None or session is not None, connection)
        self._states.mark_open(name)
        return connector


async def _flush_sessions(supervisions: list[_Supervision]) -> None:
    sessions = [supervision.session for supervision in supervisions if supervision.session is not None]
    await asyncio.gather(*(session.flush() for session in sessions))


def _add_counter_totals_to_health(connectors: dict[str, dict[str, Any]], *counters: str) -> dict[str, Any]:
    totals = {counter: sum(state[counter] for state in connectors.values()) for counter in counters}
    return {**totals, "of": connectors}


async def _run_with_restarts(connector: OutputConnector | InputConnector) -> None:
    """Run a connector until cancelled, restarting it after a delay whenever it fails or returns."""
    while True:
        try:
            await connector.run()
        except Exception:
            log.exception("%s failed; restarting it", connector.name)
        await asyncio.sleep(_RESTART_DELAY_S)


def _suggest_names(name: str, candidates: Iterable[str]) -> str:
    from triplewire.jsap.forced_bindings import format_similar_or_all_names_hint  # a plain start does not need JSAP

    return format_similar_or_all_names_hint(name, candidates)
