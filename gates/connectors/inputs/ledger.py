"""The record of what has become of an input's messages. Every kind of input reports its outcomes here."""

from __future__ import annotations

import logging
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING, Any

from triplewire.broker.errors import StoreError
from triplewire.broker.model import ElementOutcome, UpdateResult
from triplewire.broker.readings.late_readings import list_late_readings
from triplewire.gates.connectors.conversion.elements import ConvertedMessage, Element
from triplewire.gates.connectors.message import InputMessage
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile
from triplewire.gates.connectors.state.set_aside import ElementSubset, Refusal, digest_body

from .future_readings import FutureReadingMonitor
from .lost_values import describe_lost_values
from .refusals import RefusalMonitor
from .set_back_clocks import LateReadingMonitor
from .settings import SettingsSwitch
from .silence import SilenceMonitor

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


def describe_dropped(message: InputMessage, elements: Sequence[Element]) -> Refusal:
    """Return the record of a message's dropped elements, with the reason of the first refused one, or of the first."""
    first = next((element for element in elements if element.outcome is ElementOutcome.REFUSED), elements[0])
    other_count = sum(element.reason != first.reason for element in elements)
    reason = f"{first.reason} (and {other_count} more)" if other_count else first.reason
    return Refusal(message, reason, is_refused=first.outcome is ElementOutcome.REFUSED)


def _count_elements(converted: ConvertedMessage | None) -> int:
    """Count a message's elements. A message that could not be split into any counts as one."""
    return 1 if converted is None else len(converted.elements) or 1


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
        self.silence = SilenceMonitor()
        self._input_name = input_name
        self._state_file = state_file
        self._settings = settings
        self._mask = mask
        self._counters = _Counters()
        self._is_snapshot_incomplete = False
        self._element_counts = dict.fromkeys(ElementOutcome, 0)
        self._future_readings = FutureReadingMonitor(input_name, self.hide_in_text)
        self._late_readings = LateReadingMonitor(input_name, self.hide_in_text)
        self._lost_values_warning = ""
        settings.add_listener(lambda _: self._forget_times())
        settings.add_listener(lambda new: new.converter.mark_seen(state_file.seen_values.entries))
        settings.current.converter.mark_seen(state_file.seen_values.entries)
        self._refusals = RefusalMonitor(
            input_name, is_persistent=state_file.is_persistent, reports_last_refusal=reports_last_refusal
        )

    def _forget_times(self) -> None:
        self._future_readings.forget()
        self._late_readings.forget()
        self._lost_values_warning = ""

    def report(self) -> dict[str, Any]:
        """Return the counters and the size of the set-aside messages, by their keys in `/health`."""
        set_aside = self._state_file.set_aside.summary
        return {
            **asdict(self._counters),
            "elements": {outcome.value: count for outcome, count in self._element_counts.items()},
            "last_unmatched": self._refusals.last_unmatched,
            "refused": self._refusals.refused_count,
            "last_refusal": self._refusals.last_refusal,
            "set_aside": set_aside.message_count,
            "set_aside_bytes": set_aside.size_bytes,
            "set_aside_lost": set_aside.dropped_count,
        }

    def describe_problem(self) -> str:
        """Return what is wrong with the dropped elements or with their times and what to do, or an empty string."""
        problem = self._refusals.describe_problem(self._state_file.set_aside.summary, self._max_set_aside_bytes)
        if self._is_snapshot_incomplete and not problem:
            reason = self._refusals.last_refusal or "before the start"
            problem = f"the current document has a refused element ({reason}), so `before` has not run"
        problems = problem, self._future_readings.describe_problem(), self._late_readings.describe_problem()
        return "; ".join(filter(None, problems))

    def describe_warning(self) -> str:
        """Return what is doubtful about the messages so far, or an empty string."""
        converter_warning = self._settings.current.converter.warning
        warnings = converter_warning, self._future_readings.describe_warning(), self._lost_values_warning
        return self.hide_in_text("; ".join(filter(None, warnings)))

    async def store_seen_values(self) -> None:
        """Store which entries of `values` the messages so far have had. A failure costs only a later warning."""
        seen_values = self._state_file.seen_values
        if entries := self._settings.current.converter.seen_entries - seen_values.entries:
            with suppress(StoreError):
                await self._state_file.call(seen_values.add, entries)

    # --- counting -----------------------------------------------------------------------------------------------

    def count_applied(self, converted: ConvertedMessage) -> None:
        """Count a message whose elements have their outcomes, and log some of the dropped ones."""
        counters, message = self._counters, converted.message
        counters.taken += 1
        self._refusals.is_timing_out = False
        if converted.result is not None:
            self._follow_late_readings(converted.result)
        self._future_readings.record(converted)
        self._check_for_lost_values(converted)
        outcomes = [element.outcome for element in converted.elements if element.outcome is not None]
        self._track_silence(converted, outcomes)
        outcomes += [ElementOutcome.SKIPPED] * converted.gap_count
        if outcomes and outcomes.count(ElementOutcome.CHANGED) == len(outcomes):
            self._element_counts[ElementOutcome.CHANGED] += len(outcomes)
            return
        for outcome in outcomes:
            self._element_counts[outcome] += 1
        counters.skipped += outcomes.count(ElementOutcome.SKIPPED)
        if dropped := converted.dropped:
            self._log_refusal(describe_dropped(message, dropped))
        has_effect = ElementOutcome.CHANGED in outcomes or converted.is_snapshot_changed
        if not has_effect and {*outcomes} != {ElementOutcome.SKIPPED}:
            counters.unchanged += 1
            counters.last_unchanged = message.topic[:200]

    def _check_for_lost_values(self, converted: ConvertedMessage) -> None:
        if not self._lost_values_warning and (
            warning := describe_lost_values(converted, self._settings.current.config)
        ):
            self._lost_values_warning = warning
            log.warning("the input %s: %s", self._input_name, self.hide_in_text(warning))

    def _track_silence(self, converted: ConvertedMessage, outcomes: Sequence[ElementOutcome]) -> None:
        if converted.message.is_mqtt_retained:  # it may be of any age
            return
        is_empty_snapshot = not outcomes and converted.before is not None
        if ElementOutcome.CHANGED in outcomes or ElementOutcome.UNCHANGED in outcomes or is_empty_snapshot:
            self.silence.record_effect()
        else:
            self.silence.record_without_effect(outcomes)

    def _follow_late_readings(self, result: UpdateResult) -> None:
        if result.delta is None:
            self._late_readings.record_late(result.late_readings)
            return
        self._late_readings.record_change(result.delta)
        if result.delta.displaced:
            self._late_readings.record_late(list_late_readings(result.delta))

    def count_refused(self, refusal: Refusal, converted: ConvertedMessage | None = None) -> None:
        """Count a message of which nothing was applied because of an error, and log some of them."""
        self._counters.taken += 1
        element_count = _count_elements(converted)
        self._element_counts[ElementOutcome.REFUSED] += element_count
        self.silence.record_without_effect([ElementOutcome.REFUSED] * element_count)
        self._log_refusal(refusal)

    def _log_refusal(self, refusal: Refusal) -> None:
        self._refusals.record_refusal(self._hide_in_refusal(refusal, _MASKED_EXCERPT_BYTES))

    def count_redelivered(self) -> None:
        """Count a message whose earlier delivery was applied or set aside."""
        self._counters.taken += 1

    def record_timeout(self) -> None:
        """Note that a message was refused because its update takes too long."""
        self._refusals.is_timing_out = True

    def record_outcome(self, converted: ConvertedMessage | None, *, is_refused: bool) -> bool:
        """Track the share of recent elements that were dropped. Call this in the order of the messages' arrival.

        Return True if most recent elements were dropped. The caller should then call `mark_urgent`.
        """
        self._is_snapshot_incomplete = not is_refused and converted is not None and converted.is_incomplete_snapshot
        count = _count_elements(converted)
        dropped_count = count if is_refused else 0 if converted is None else len(converted.dropped)
        self._refusals.record_outcome(count, dropped_count)
        return bool(dropped_count) and self._refusals.is_dropping_most

    def forget_outcomes(self) -> None:
        """Stop reporting the recent refusals, because the operator has dealt with them."""
        self._refusals.forget_outcomes()

    # --- messages that never arrived ----------------------------------------------------------------------------

    async def record_loss(self, description: str) -> None:
        """Log, store and report a loss that is not one of messages."""
        await self._state_file.call(self._state_file.losses.record, f"inputs.{self._input_name}", description)

    def describe_loss(self) -> str:
        """Return the last loss that the source has recorded, while that is a problem, or else an empty string."""
        if not (problem := self._state_file.losses.report.describe_problem()):
            return ""
        if self._state_file.set_aside.summary.message_count:  # the command would delete those too
            return problem
        return f"{problem}, or with `triplewire connectors discard {self._input_name} --all`"

    async def keep_up_losses(self) -> None:
        """End the report of a loss when its time is over."""
        if self._state_file.losses.needs_upkeep:
            await self._state_file.call(self._state_file.losses.run_upkeep)

    # --- set-aside messages -------------------------------------------------------------------------------------

    async def set_aside(self, refusals: Sequence[Refusal]) -> None:
        """Store refused messages, unless `set_aside_bytes` is 0."""
        if max_bytes := self._max_set_aside_bytes:
            messages = self._state_file.set_aside
            await self._state_file.call(lambda: messages.add(list(map(self._hide_in_refusal, refusals)), max_bytes))

    async def set_aside_parts(self, converted: ConvertedMessage, delivery_key: str, *, is_moved: bool = False) -> None:
        """Store the `unstored` elements of a message, the refused ones apart from the others.

        Elements that are moved out of a stored message may exceed `set_aside_bytes`, so that a retry loses nothing.
        """
        if max_bytes := sys.maxsize if is_moved else self._max_set_aside_bytes:
            messages = self._state_file.set_aside
            await self._state_file.call(
                lambda: messages.add(self._build_element_refusals(converted, delivery_key), max_bytes)
            )
        for element in converted.unstored:
            element.is_set_aside = True

    def _build_element_refusals(self, converted: ConvertedMessage, delivery_key: str) -> list[Refusal]:
        refusals = []
        for is_refused in False, True:
            elements = [each for each in converted.unstored if (each.outcome is ElementOutcome.REFUSED) == is_refused]
            if elements:
                names = {each.compute_id(): self._hide_in_name(each.context.element_key_or_index) for each in elements}
                part = ElementSubset(names, delivery_key, digest_body(converted.message.body))
                excerpt = self._settings.current.converter.shorten(converted, elements)
                refusals.append(self._hide_in_refusal(describe_dropped(excerpt, elements)._replace(part=part)))
        return refusals

    async def mark_urgent(self) -> None:
        """Report the stored messages as a problem until they are applied or discarded, even after a restart."""
        if self._max_set_aside_bytes:
            await self._state_file.call(self._state_file.set_aside.mark_urgent)

    async def remove_copies(self, body: bytes, delivery_key: str, *, is_applied: bool) -> None:
        """Delete the stored messages with the body of a delivery, except for that delivery's own.

        If it `is_applied`, also delete the parts of such messages, and for a snapshot those of all others. Otherwise
        the parts stay, because a return to the earlier settings does not apply the document again.
        """
        messages = self._state_file.set_aside
        is_snapshot = bool(self._settings.current.config.before)

        def remove() -> None:
            digest = None if is_snapshot else digest_body(body)
            messages.remove_copies(self._hide_in_body(body), digest if is_applied else "", delivery_key)

        if messages.summary.message_count:
            await self._state_file.call(remove)

    def hide_in_text(self, text: str) -> str:
        """Remove the input's secrets from a text that can quote a message."""
        return text if self._mask is None else self._mask.hide_in_reason(text)

    def reveal_secrets(self, message: InputMessage) -> InputMessage:
        """Return a stored message as it was received. Raise `MalformedRequest` if it had secrets of other settings."""
        return message if self._mask is None else replace(message, body=self._mask.reveal(message.body))

    @property
    def _max_set_aside_bytes(self) -> int:
        return self._settings.current.config.set_aside_bytes

    def _hide_in_body(self, body: bytes) -> bytes:
        return body if self._mask is None else self._mask.hide(body)

    def _hide_in_name(self, name: str | int | None) -> str | int | None:
        return self.hide_in_text(name) if isinstance(name, str) else name

    def _hide_in_refusal(self, refusal: Refusal, max_body_bytes: int | None = None) -> Refusal:
        if self._mask is None:
            return refusal
        message = replace(refusal.message, body=self._mask.hide(refusal.message.body[:max_body_bytes]))
        return refusal._replace(message=message, reason=self._mask.hide_in_reason(refusal.reason))
