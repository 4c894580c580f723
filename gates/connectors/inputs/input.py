"""A running input, and its entry in `/health`.

The *lag* is the time for which the oldest unprocessed message has been waiting, in this process or at the server.
"""

from __future__ import annotations

import asyncio
import time
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol

from triplewire.gates.connectors.message import Backlog
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile

from .ledger import InputLedger
from .retry import SetAsideRetrier
from .settings import SettingsSwitch

_POLL_INTERVAL_S = 0.005


class IntakeState(NamedTuple):
    """The unprocessed messages of an intake, the number that it has dropped, and the error that holds it up."""

    backlog: Backlog = Backlog()
    dropped_message_count: int = 0
    error: str = ""


class Intake(Protocol):
    """The part of an input that gets new messages and applies them."""

    @property
    def has_caught_up(self) -> bool:
        """Whether the intake has processed the messages that were waiting for it at its start."""

    def describe_state(self) -> IntakeState:
        """Return the intake's current state."""

    async def run(self) -> None:
        """Do the intake's background work, if it has any, until cancelled."""

    async def close(self) -> None:
        """Disconnect from the sender of the messages."""


@dataclass(frozen=True, slots=True)
class InputConnector:
    """A connector that converts messages to SPARQL updates and submits them. The package describes its parts."""

    intake: Intake
    retrier: SetAsideRetrier
    settings: SettingsSwitch
    ledger: InputLedger
    state_file: InputConnectorStateFile

    def health(self) -> dict[str, Any]:
        """Return the connector's message counters, its backlog and its current problem, for `/health`."""
        config = self.settings.current.config
        backlog, dropped_count, problem = self.intake.describe_state()
        now = time.monotonic()
        lag_s = 0 if backlog.waiting_since is None else round(now - backlog.waiting_since, 3)
        silence_s = round(self.ledger.silence.duration_s, 3)
        refusal_problem = self.ledger.describe_problem()
        loss = self.ledger.describe_loss()
        is_behind = not problem and lag_s > config.max_lag_s
        if is_behind:
            at_server = ", and more at the server" if backlog.has_uncounted_messages else ""
            problem = f"{lag_s:.0f} s behind; waiting messages: {backlog.message_count}{at_server}"
        elif not problem and 0 < config.max_silence_s < silence_s:
            problem = self.ledger.silence.describe()
        return {
            **self.ledger.report(),
            "lost": dropped_count + self.state_file.losses.message_count,
            "waiting": backlog.message_count,
            "more_waiting": backlog.has_uncounted_messages,
            "caught_up": self.intake.has_caught_up,
            "lag_s": lag_s,
            "behind": is_behind and not (refusal_problem or loss),
            "recovered": bool(loss) and not (problem or refusal_problem),
            "silence_s": silence_s,
            "client_id": self.state_file.mqtt_or_kafka_client_name,
            "warning": self.ledger.describe_warning(),
            "trouble": "; ".join(filter(None, (problem, refusal_problem, loss))),
        }

    async def run(self) -> None:
        """Run the intake. Cancel this call before `close`."""
        await self.intake.run()

    async def wait_for_volatile_messages(self) -> None:
        """Wait until the running input has no message that closing it would lose."""
        while self.intake.describe_state().backlog.volatile_count:  # noqa: ASYNC110 - an event would cost every message
            await asyncio.sleep(_POLL_INTERVAL_S)

    async def close(self) -> None:
        """Finish the posts and the retry that are in progress, disconnect, and close the state file."""
        await self.settings.close()
        await self.intake.close()
        await self.retrier.close()
        await self.state_file.call(self.state_file.close)
