"""The record of what has become of an input's messages. Every kind of input reports its outcomes here."""

from __future__ import annotations

import logging
import time
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING, Any

from triplewire.broker.model import UpdateResult
from triplewire.gates.connectors.message import InputMessage
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile
from triplewire.gates.connectors.state.set_aside import Refusal

from .refusals import RefusalMonitor
from .settings import SettingsSwitch

if TYPE_CHECKING:
    from .secret_mask import SecretMask

log = logging.getLogger("triplewire.gates.connectors")

_MASKED_EXCERPT_BYTES = 10_000  # far more than the log quotes, so that no secret is cut in two


@dataclass(slots=True)
class _Counters:
    taken: int = 0  # messages that were processed, including the refused ones
    unchanged: int = 0
    last_unchanged: str = ""  # a topic
    skipped: int = 0  # elements that lack a value, and unwanted retained messages


def has_changed_nothing(result: UpdateResult | None) -> bool:
    """Return whether an update is known to have had no effect. A remote store does not report the change."""
    return result is not None and result.delta is not None and not result.delta


class InputLedger:
    """The counters, the log and the set-aside messages of one input.

    The secrets of `mask` reach neither the log nor the state file. `RefusalMonitor` explains `reports_last_refusal`.
    The coroutines raise `StoreError` if the state file cannot be used, and have then changed nothing.
    """

    def __init__(
        self,
        input_name: str,
        state_file: InputConnectorStateFile,
        settings: SettingsSwitch,
        *,
        mask: SecretMask | None = None,
        reports_last_refusal: bool = False,
    ) -> None:
        self.last_arrival_at = time.monotonic()
        self._input_name = input_name
        self._state_file = state_file
        self._settings = settings
        self._mask = mask
        self._counters = _Counters()
        self._refusals = RefusalMonitor(
            input_name, is_persistent=state_file.is_persistent, reports_last_refusal=reports_last_refusal
        )

    def report(self) -> dict[str, Any]:
        """Return the counters and the size of the set-aside messages, by their keys in `/health`."""
        set_aside = self._state_file.set_aside.summary
        return {
            **asdict(self._counters),
            "refused": self._refusals.refused_count,
            "last_refusal": self._refusals.last_refusal,
            "set_aside": set_aside.message_count,
            "set_aside_bytes": set_aside.size_bytes,
            "set_aside_lost": set_aside.dropped_count,
        }

    def describe_problem(self) -> str:
        """Return what is wrong with the refused messages and what to do, or an empty string."""
        return self._refusals.describe_problem(self._state_file.set_aside.summary, self._max_set_aside_bytes)

    # --- counting -----------------------------------------------------------------------------------------------

    def record_arrival(self) -> None:
        """Note that a new message has ended the input's silence."""
        self.last_arrival_at = time.monotonic()

    def count_applied(self, message: InputMessage, skipped_element_count: int, *, has_effect: bool) -> None:
        """Count a message that was not refused, and log some of those that have changed nothing."""
        counters = self._counters
        counters.taken += 1
        counters.skipped += skipped_element_count
        self._refusals.is_timing_out = False
        if has_effect:
            return
        counters.unchanged += 1
        counters.last_unchanged = message.topic[:200]
        # A repeated reading is normal, so only the 1st, 10th, 100th, ... is logged.
        if str(counters.unchanged).rstrip("0") == "1":
            log.warning(
                "the input %s: the message %r of %.200s changed nothing (%d so far)",
                self._input_name,
                self._hide_in_body(message.body[:_MASKED_EXCERPT_BYTES])[:100],
                message.topic,
                counters.unchanged,
            )

    def count_refused(self, refusal: Refusal) -> None:
        """Count a refused message, and log some of them."""
        self._counters.taken += 1
        self._refusals.record_refusal(self._hide_in_refusal(refusal, _MASKED_EXCERPT_BYTES))

    def count_redelivered(self) -> None:
        """Count a message whose earlier delivery was applied or set aside."""
        self._counters.taken += 1

    def record_timeout(self) -> None:
        """Note that a message was refused because its update takes too long."""
        self._refusals.is_timing_out = True

    def record_outcome(self, *, is_refused: bool) -> bool:
        """Track the share of recent messages that were refused. Call this in the order of their arrival.

        Return whether so many were refused that the caller should call `mark_urgent`.
        """
        self._refusals.record_outcome(is_refused=is_refused)
        return is_refused and self._refusals.is_refusing_most

    def forget_outcomes(self) -> None:
        """Stop reporting the recent refusals, because the operator has dealt with them."""
        self._refusals.forget_outcomes()

    # --- set-aside messages -------------------------------------------------------------------------------------

    async def set_aside(self, refusals: Sequence[Refusal]) -> None:
        """Store refused messages, unless `set_aside_bytes` is 0."""
        if max_bytes := self._max_set_aside_bytes:
            messages = self._state_file.set_aside
            await self._state_file.call(lambda: messages.add(list(map(self._hide_in_refusal, refusals)), max_bytes))

    async def mark_urgent(self) -> None:
        """Report the stored messages as a problem until they are applied or discarded, even after a restart."""
        if self._max_set_aside_bytes:
            await self._state_file.call(self._state_file.set_aside.mark_urgent)

    async def remove_copies(self, body: bytes, *, keeps_newest: bool) -> None:
        """Delete the stored messages with this body, or all but the newest of them."""
        messages = self._state_file.set_aside
        if messages.summary.message_count:
            await self._state_file.call(
                lambda: messages.remove_copies(self._hide_in_body(body), keeps_newest=keeps_newest)
            )

    def reveal_secrets(self, message: InputMessage) -> InputMessage:
        """Return a stored message as it was received. Raise `MalformedRequest` if it had secrets of other settings."""
        return message if self._mask is None else replace(message, body=self._mask.reveal(message.body))

    @property
    def _max_set_aside_bytes(self) -> int:
        return self._settings.current.config.set_aside_bytes

    def _hide_in_body(self, body: bytes) -> bytes:
        return body if self._mask is None else self._mask.hide(body)

    def _hide_in_refusal(self, refusal: Refusal, max_body_bytes: int | None = None) -> Refusal:
        if self._mask is None:
            return refusal
        message = replace(refusal.message, body=self._mask.hide(refusal.message.body[:max_body_bytes]))
        return refusal._replace(message=message, reason=self._mask.hide_in_reason(refusal.reason))
