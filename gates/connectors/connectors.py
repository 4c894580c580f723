"""Decides which of the configured outputs and inputs run, and takes them through a change of the settings.

A configured connector does not run while that could lose or repeat messages: if it may be the new name of orphaned
state (`stored_states.py`), if this broker is a follower and its leader has the same one (`leader_connectors.py`), or if
this broker runs on a copy of another one's directory (`state/copies.py`).
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Callable, Collection, Container, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial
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
    RequestError,
)
from triplewire.broker.model.lifecycle import Change, Status
from triplewire.broker.model.shared_state import SharedState
from triplewire.broker.runtime.problems import join_problems
from triplewire.broker.runtime.supervisor import Supervisor
from triplewire.broker.runtime.tasks import finish_before_cancel
from triplewire.gates.connectors.inputs.backlog_merge import BacklogMerge
from triplewire.gates.connectors.inputs.journaled_keys import JournaledKeyExecutor
from triplewire.gates.connectors.inputs.settings import InputClosed, InputSettings
from triplewire.gates.sparql.update import WriteExecutor

from .factory import ConnectorFactory
from .message_counts import format_messages
from .names import SECTIONS, ConnectorName, list_configured_connectors
from .open_connectors import OpenConnectors
from .post import Post, PostOutcome, read_secret_hashes
from .sensor_moves import describe_sensor_moves
from .stored_states import OrphanedState, StoredStates

if TYPE_CHECKING:
    from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter
    from triplewire.gates.connectors.inputs.post_intake import PostIntake
    from triplewire.gates.connectors.inputs.retry import SetAsideRetrier

    from .leader_connectors import LeaderConnectors

log = logging.getLogger("triplewire.gates.connectors")

_LEADER_POLL_INTERVAL_S = 2.0
_MAX_DRAIN_S = 5.0
_MAX_WRITE_HOLD_S = 2.0  # after this time, a replaced output may get several changes as one


class _ConnectorsChange(Change):
    """A change that happens entirely around the commit. `switching` gets the list of warnings."""

    def __init__(self, switching: Callable[[list[str]], contextlib.AbstractAsyncContextManager[None]]) -> None:
        super().__init__()
        self._switching = switching

    def prepared(self) -> contextlib.AbstractAsyncContextManager[None]:
        return self._switching(self.warnings)


class Connectors:
    """All inputs and outputs of a broker. There are none until the first change from `plan` has been made.

    Outputs subscribe through `scheduler`, and inputs submit updates to `writes`. Brokers on Kafka pass their
    `shared_state`, and enter `running` once for each term as the writer. A follower passes its `leader`.
    `merge` orders the backlogs of the inputs.
    """

    def __init__(
        self,
        config: Config,
        scheduler: Scheduler,
        writes: WriteExecutor,
        shared_state: SharedState | None = None,
        leader: LeaderConnectors | None = None,
        *,
        supervisor: Supervisor | None = None,
        merge: BacklogMerge | None = None,
    ) -> None:
        self.configured: Mapping[ConnectorName, OutputConfig | InputConfig] = {}
        self.post_secret_hashes: dict[str, bytes] = {}
        self._config = replace(config, inputs={}, outputs={})
        self._input_settings: Mapping[str, InputSettings] = {}
        self._has_settings = False
        self._supervisor = supervisor or Supervisor()
        self._scheduler = scheduler
        # On Kafka, an input's update is never forwarded, since the next writer runs the inputs itself.
        input_executor = writes if shared_state is None else JournaledKeyExecutor(scheduler)
        self._merge = merge or BacklogMerge(lambda: False)
        self._factory = ConnectorFactory(config, scheduler, input_executor, self._merge)
        self._open = OpenConnectors(self._factory, self._supervisor)
        self._states = StoredStates(self._config, shared_state)
        self._leader = leader
        self._is_running = False
        self._running_original: Path | None = None
        self._lock = asyncio.Lock()  # held while connectors start or stop
        self._is_settled = asyncio.Event()  # clear during a change of the settings
        self._is_settled.set()
        self._orphans: list[OrphanedState] = []
        self._start_errors: dict[ConnectorName, str] = {}

    @property
    def config(self) -> Config:
        """The settings in force."""
        return self._config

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
                self._is_running = True
                self._find_orphans()
                self._merge.begin(self._config.connectors.catch_up_s)
                await self._start(self._list_startable())
            if self._leader is not None:
                name = "the comparison with the leader's connectors"
                await stack.enter_async_context(
                    self._supervisor.repeating(name, _LEADER_POLL_INTERVAL_S, self._compare_with_leader)
                )
            yield

    async def wait_for_outputs(self) -> None:
        """Wait until each open output has its initial results, and so sees every later write."""
        for output in list(self._open.outputs.values()):
            await output.wait_until_started()

    def have_inputs_caught_up(self) -> bool:
        """Check whether each input that runs has processed the messages that were waiting when it connected."""
        if self._running_original is not None:
            return True
        is_settled = self._is_running and self._is_settled.is_set()  # otherwise an input may be missing for a moment
        return is_settled and all(input_.intake.has_caught_up for input_ in self._open.inputs.values())

    async def stop_inputs(self) -> None:
        """Close the inputs, and start no further connector. The outputs continue.

        The inputs first get some time to apply the messages that their servers would not deliver again.
        """
        self._is_running = False
        async with self._lock:
            with contextlib.suppress(TimeoutError):  # each input then reports what it drops
                async with asyncio.timeout(_MAX_DRAIN_S):
                    for connector in self._open.inputs.values():
                        await connector.wait_for_volatile_messages()
            await self._open.close([name for name in self._open.names if name.section == "inputs"])

    async def finish_outputs(self) -> None:
        """Wait until the outputs have queued all changes so far, and have delivered those that a stop would lose."""
        outputs = dict(self._open.outputs)
        in_memory = [outputs[name] for name in outputs if not self._open.is_persistent(ConnectorName("outputs", name))]
        await asyncio.gather(*(output.finish_current_subscription() for output in outputs.values()))
        for output in in_memory:
            await output.wait_for_delivery()

    def status(self) -> Status:
        """Return the report and the problem of the `outputs` and of the `inputs`.

        A problem names the connectors that fail or cannot start, and the orphaned state.
        """
        report = self._open.report()
        if self._leader is not None:
            for section in SECTIONS:
                report[section]["at_leader"] = sorted(name for kind, name in self._leader.repeated if kind == section)
        problems = {
            section: join_problems(self._list_problems(section, entry["of"])) for section, entry in report.items()
        }
        return Status(report, problems)

    def get_retrier(self, input_name: str) -> SetAsideRetrier:
        """Return the access to an input's set-aside messages. Raise `BrokerError` if the input does not run here."""
        self._check_is_running()
        if input_name in self._open.inputs:
            return self._open.inputs[input_name].retrier
        if ConnectorName("inputs", input_name) in self.configured:
            raise Conflict(f"the input {input_name} does not run on this broker; /health has the reason")
        hint = _suggest_names(input_name, self._open.inputs)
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
        with contextlib.suppress(InputClosed):
            return await self._get_post_intake(post.input_name).apply(post)
        await self._is_settled.wait()  # a reload may be about to start the input, or its successor
        with contextlib.suppress(InputClosed):
            return await self._get_post_intake(post.input_name).apply(post)
        # After status 503, a sender repeats its message. On Kafka, so does the broker that has received it.
        is_between_terms = bool(self._config.journal.kafka) and not self._is_running
        error_class = NotTheJournalWriter if is_between_terms and self._config.connectors.enabled else Overloaded
        raise error_class(f"the input {post.input_name} does not run at the moment; /health has the reason")

    def count_unread_post(self, input_name: str, error: RequestError) -> None:
        """Count a post that was refused before its body was read, if its input runs on this broker."""
        with contextlib.suppress(InputClosed, NotFound):
            self._get_post_intake(input_name).count_unread(input_name, error)

    def _get_post_intake(self, input_name: str) -> PostIntake:
        from triplewire.gates.connectors.inputs.post_intake import PostIntake

        self.get_post_settings(input_name)
        connector = self._open.inputs.get(input_name)
        if connector is None or not isinstance(connector.intake, PostIntake):
            raise InputClosed(f"the input {input_name} is not open")
        return connector.intake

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

    # --- new settings -------------------------------------------------------------------------------------------

    def plan(
        self,
        config: Config,
        message_converters: Mapping[str, MessageToUpdateConverter],
        unchanged_sections: Container[str],
    ) -> Change:
        """Return the change to new settings, whose inputs have `message_converters`.

        Changed inputs pause during the commit, so each of their updates meets either the old settings or the new. An
        input that keeps its connection is changed in place. Writes wait from the end of a changed output's subscription
        until its successor has one, so that the output misses no change.

        Preparing the change raises `StoreError` if the state of a connector cannot be used. Its warnings are the
        reasons for which connectors do not run or state is orphaned.
        """
        input_settings = {name: InputSettings(config.inputs[name], each) for name, each in message_converters.items()}
        change = _ConnectorsChange(partial(self._switching, config, input_settings, unchanged_sections))
        change.confirmations = self._describe_deletions(config, unchanged_sections)
        change.confirmations += describe_sensor_moves(self._input_settings, input_settings)
        change.resumed = [str(name) for name in self._list_stopped_outputs() if str(name) in unchanged_sections]
        return change

    def _list_stopped_outputs(self) -> list[ConnectorName]:
        """Return the outputs whose receivers are gone, or have rejected alarms. Any change starts them again."""
        outputs = self._open.outputs.items()
        return [ConnectorName("outputs", name) for name, output in outputs if output.awaits_reload]

    def _describe_deletions(self, config: Config, unchanged_sections: Container[str]) -> list[str]:
        """Describe the messages that new settings would lose, now or with the next refusal of an input."""
        deletions = []
        configured = list_configured_connectors(config)
        report = self._open.report()
        for name in self._open.names:
            if str(name) in unchanged_sections:
                continue
            new = configured.get(name)
            state = report[name.section]["of"][name.name]
            if name.section == "outputs":
                count = state["waiting"]
                keeps_memory = new is not None and not new.directory
            else:
                count = state["set_aside"]
                keeps_memory = self._open.keeps_connection(name, new)
            if count and not (self._open.is_persistent(name) or keeps_memory):
                deletions.append(f"{name} loses the {format_messages(count)} that it has only in memory")
            elif isinstance(new, InputConfig) and new.set_aside_bytes < state["set_aside_bytes"]:
                deletions.append(f"{name}.set_aside_bytes has no room for the {format_messages(count)} set aside")
            elif isinstance(new, InputConfig) and state["behind"] and new.url != self.configured[name].url:
                deletions.append(f"{name} is behind, and may drop the messages that wait for its earlier url")
        return deletions

    @contextlib.asynccontextmanager
    async def _switching(
        self,
        config: Config,
        input_settings: Mapping[str, InputSettings],
        unchanged_sections: Container[str],
        warnings: list[str],
    ) -> AsyncIterator[None]:
        """Pause the changed connectors during the block, and continue with the new settings unless it raises."""
        configured = list_configured_connectors(config)
        states = self._states.copy_for(config)
        post_secret_hashes = read_secret_hashes(config)
        async with self._lock, contextlib.AsyncExitStack() as stack:
            # At a start, `running` opens the states, and tolerates a copy.
            if self._has_settings and config.connectors.enabled and self._running_original is None:
                for name in configured:
                    if str(name) not in unchanged_sections:
                        states.check_usable(name)
            leader = await self._ask_leader_about(config, stack)
            self._is_settled.clear()
            stack.callback(self._is_settled.set)
            changed = [name for name in self._open.names if str(name) not in unchanged_sections]
            inputs = [name for name in changed if name.section == "inputs"]
            outputs = {*changed, *self._list_stopped_outputs()}.difference(inputs)
            # Inputs come first, because their last updates would wait for the replacement of the outputs.
            await self._pause_inputs(inputs, stack)
            async with self._replacing_outputs(outputs):
                yield
                self.configured = configured
                self.post_secret_hashes = post_secret_hashes
                self._config = config
                self._input_settings = input_settings
                self._has_settings = True
                self._states = states
                self._leader = leader
                outdated_inputs = self._change_inputs_in_place(inputs)
                with _reporting_errors(warnings):
                    self._find_orphans()
            if outdated_inputs:
                with _reporting_errors(warnings):
                    await self._open.close(outdated_inputs)
                    self._find_orphans()
            await self._start_late()
            warnings += [f"{name} {error}" for name, error in self._start_errors.items()]
            warnings += [orphan.describe() for orphan in self._orphans]

    async def _ask_leader_about(self, config: Config, stack: contextlib.AsyncExitStack) -> LeaderConnectors | None:
        """Compare new settings with those of the leader, if there is one. `stack` closes the connections."""
        if self._leader is None:
            return None
        leader = self._leader.copy_for(config)
        stack.push_async_callback(self._leader.close)  # both connect again if they are asked again
        stack.push_async_callback(leader.close)
        if self._is_running and list_configured_connectors(config):
            await leader.compare()
        return leader

    async def _pause_inputs(self, names: Iterable[ConnectorName], stack: contextlib.AsyncExitStack) -> None:
        """Wait for the updates that some inputs have submitted, and let them submit no more until `stack` closes."""
        switches = [self._open.inputs[name.name].settings for name in names]
        for switch in switches:
            stack.enter_context(switch.paused())
        for switch in switches:
            await switch.wait_until_released()

    @contextlib.asynccontextmanager
    async def _replacing_outputs(self, names: Collection[ConnectorName]) -> AsyncIterator[None]:
        """Stop some outputs, and after the block start those that are configured then. Writes wait meanwhile."""
        if not names:
            yield
            return
        outputs = {name: self._open.outputs[name.name] for name in names}
        await asyncio.gather(*(output.stop_delivery() for output in outputs.values()))
        with self._scheduler.hold_writes(_MAX_WRITE_HOLD_S):
            try:
                with contextlib.suppress(TimeoutError, BrokerError):
                    async with asyncio.timeout(_MAX_WRITE_HOLD_S):
                        await self._scheduler.call_on_core()
                        await asyncio.gather(*(output.finish_current_subscription() for output in outputs.values()))
                for name, output in outputs.items():
                    if not self._open.is_persistent(name):
                        self._factory.keep_queue(name.name, output)
                await self._open.close(names)
                yield
            finally:
                await self._start_late(["outputs"])
                self._factory.close_kept_queues()
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(_MAX_WRITE_HOLD_S):
                        await self.wait_for_outputs()

    def _change_inputs_in_place(self, names: Iterable[ConnectorName]) -> list[ConnectorName]:
        """Give paused inputs their new settings. Return those that must be closed instead."""
        outdated = []
        for name in names:
            if self._open.keeps_connection(name, self.configured.get(name)):
                self._open.inputs[name.name].settings.replace(self._input_settings[name.name])
            else:
                outdated.append(name)
        return outdated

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
        problems = [f"{name}: {state['trouble']}" for name, state in health_by_name.items() if state["trouble"]]
        if names and self._leader is not None and self._leader.problem:
            problems.append(self._leader.problem)
        problems += [f"{name.name}: {self._start_errors[name]}" for name in names if name in self._start_errors]
        return problems + [orphan.describe() for orphan in self._orphans if orphan.name.section == section]

    def _list_startable(self) -> list[ConnectorName]:
        """Return the configured connectors that do not run, but may."""
        excluded = {*self._open.names, *(name for orphan in self._orphans for name in orphan.waiting_connectors)}
        if self._leader is not None:
            excluded |= self.configured.keys() if self._leader.problem else self._leader.repeated
        return [name for name in self.configured if name not in excluded]

    async def _compare_with_leader(self) -> None:
        """Stop each connector that the leader has got too, as when the two get new settings in turn."""
        async with self._lock:
            leader = self._leader
            if leader is not None and (self._open.names or self.configured.keys() - leader.repeated):
                await leader.compare()
                await finish_before_cancel(self._open.close(leader.repeated))
                await self._start_late()

    def _find_orphans(self) -> None:
        if not self._is_running:
            return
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
                await self._open.close([name])

    async def _start(self, names: list[ConnectorName]) -> None:
        for name in names:
            config = self.configured[name]
            settings = config if isinstance(config, OutputConfig) else self._input_settings[name.name]
            self._open.open(name, settings, self._states)
        await self._open.run(names)

    async def _stop_all(self) -> None:
        self._is_running = False
        async with self._lock:
            self._orphans = []
            self._start_errors = {}
            await self._open.close(self._open.names)
            if self._leader is not None:
                await self._leader.close()


@contextlib.contextmanager
def _reporting_errors(warnings: list[str]) -> Iterator[None]:
    """Turn an error after the commit into a warning. The cause is a file that has broken since its check."""
    try:
        yield
    except (BrokerError, ConfigError, OSError) as error:
        warnings.append(str(error))


def _suggest_names(name: str, candidates: Iterable[str]) -> str:
    from triplewire.jsap.forced_bindings import format_similar_or_all_names_hint  # a plain start does not need JSAP

    return format_similar_or_all_names_hint(name, candidates)
