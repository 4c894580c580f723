"""The interface of a part, and what a part gets from the broker. `broker/model/lifecycle.py` explains the phases."""

from __future__ import annotations

import abc
import contextlib
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, ClassVar, Generic, TypeVar

from triplewire.broker.config import Config
from triplewire.broker.config.problems import ProblemCollector
from triplewire.broker.model.lifecycle import Change, Reason, Status
from triplewire.broker.runtime.supervisor import Supervisor
from triplewire.broker.server.access.access_control import AccessControl
from triplewire.broker.server.engine import Engine
from triplewire.broker.server.gate_wrappers import GateWrappers
from triplewire.broker.server.replication import Replication
from triplewire.gates.http.router import Router

from .section_digests import SectionChanges, SectionDigests

if TYPE_CHECKING:
    from fastapi import APIRouter

_Sections = TypeVar("_Sections")


@dataclass(frozen=True, slots=True)
class PartContext:
    """The components that last as long as the broker. Read only the settings that need a restart from `config`."""

    config: Config
    engine: Engine
    replication: Replication
    access_control: AccessControl
    supervisor: Supervisor
    gate_wrappers: GateWrappers


@dataclass(frozen=True, slots=True)
class Transition:
    """One attempt to put settings in force.

    Attributes:
        config: The new settings.
        changes: How their sections differ from those in force. At a start, all are added.
        must_hold: Whether the part must hold back the harmful actions that `Change.confirmations` lists, and apply
            only the rest. A start or a takeover cannot wait for the operator to confirm them.
        check_canceled: Raises if the broker is stopping or taking over. Slow work calls it often, on any thread.
    """

    reason: Reason
    config: Config
    changes: SectionChanges
    must_hold: bool
    check_canceled: Callable[[], None]


class Part(abc.ABC, Generic[_Sections]):
    """A feature whose settings can be reloaded. It starts without sections, and its methods run on the event loop.

    Every broker creates every part. So a part imports its feature only when it gets a section.

    Attributes:
        config_fields: The fields of `Config` that the part reloads, such as `triggers`.
        components: The keys that `Status.problems` can have.
        metrics: For each metric, its dotted path in `Status.report`, its name without `triplewire_`, and its
            description. A name that ends with `_total` is a counter, and must never fall (see `SectionTotals`).
            While the report lacks a path, its metric is not exported.
    """

    config_fields: ClassVar[tuple[str, ...]]
    components: ClassVar[tuple[str, ...]] = ()
    metrics: ClassVar[tuple[tuple[str, str, str], ...]] = ()

    def __init__(self, context: PartContext) -> None:
        self.context = context

    @classmethod
    def take_settings(cls, running: Config, loaded: Config) -> Config:
        """Return the `running` settings with what this part can reload from `loaded`: all its `config_fields`."""
        return replace(running, **{field: getattr(loaded, field) for field in cls.config_fields})

    @staticmethod
    @abc.abstractmethod
    def check(config: Config, problems: ProblemCollector, digests: SectionDigests) -> _Sections:
        """Build the enabled sections, and add each to `digests`, or its error to `problems`.

        A digest has its section's full name, such as `triggers.alarm`, by which `Transition.changes` knows it.
        This also runs in a thread and without a broker, so it must not open data or connect anywhere.
        """

    @abc.abstractmethod
    async def plan(self, sections: _Sections, transition: Transition) -> Change | None:
        """Return the change that puts the result of `check` in force, or None if there is nothing to do.

        Raises:
            BrokerError, ConfigError: The sections do not fit the stored data.
        """

    async def postpone(self, sections: _Sections) -> bool:
        """Prepare for the broker to start without this part's sections, and return whether that loses no data.

        The broker calls this method if its start has failed because a disk is full. If the result is True, the broker
        starts this part separately, and retries until that start or a reload succeeds.
        """
        return False

    def running(self) -> contextlib.AbstractAsyncContextManager[None]:
        """Return the context in which the part runs its background tasks, under `context.supervisor`.

        The broker enters it once its ports are open, also on a follower. On Kafka, it does so for each term as the
        writer. Reloads can happen inside and outside of the context.
        """
        return contextlib.nullcontext()

    async def wait_until_subscribed(self) -> None:
        """Wait until the part's subscriptions have results. `running_order.py` calls this and the next three."""

    def is_current(self) -> bool:
        """Check, on the core thread, whether the part has done its work for all updates so far."""
        return True

    async def end_updates(self) -> None:
        """Submit no more updates, because the broker is stopping."""

    async def finish(self) -> None:
        """Pass on what the last updates have caused, before the broker leaves `running`. This may be canceled."""

    def has_caught_up(self) -> bool:
        """Check whether the part has submitted the updates that were waiting elsewhere when it began to run."""
        return True

    async def start_after_catch_up(self) -> None:
        """Begin the work that needs current data, and wait for its first results. `catch_up.py` may cancel the wait."""

    def status(self) -> Status:
        """Return the part's counters and problems. This is called every second, and must not block."""
        return Status()

    def add_routes(self, router: Router) -> None:
        """Add the part's gates to the HTTP port. This happens once, so they must also work without sections."""

    def add_in_process_routes(self, router: Router) -> None:
        """Add the gates that the host application of a mounted broker may use without a token."""

    def create_admin_routes(self) -> list[APIRouter]:
        """Create the part's FastAPI routes, which need the scope `admin`. This runs in a thread."""
        return []

    def close(self) -> None:
        """Release the part's files and threads, after the broker's last write."""
