"""The refusals of an input: which errors count as one, how they are logged, and when they become a health problem.

A *refusal* is the decision not to apply a message, because the message is invalid or its update keeps failing. The
input sets such a message aside (`set_aside.py`), and continues with the next one. The same happens to a single element
that is refused, lacks a value or matches nothing. All these elements are *dropped*.
"""

from __future__ import annotations

import logging
import time
from http import HTTPStatus

from triplewire.broker.errors import (
    BrokerError,
    EndpointError,
    EndpointRefusedUpdate,
    Forbidden,
    NotEnoughMemory,
    Overloaded,
    RequestError,
    RequestTooLarge,
    StoreError,
    UpdateTimedOut,
)
from triplewire.broker.telemetry.drop_share import DropShare
from triplewire.gates.connectors.message import InputMessage
from triplewire.gates.connectors.message_counts import format_messages
from triplewire.gates.connectors.state.set_aside import Refusal, SetAsideSummary

log = logging.getLogger("triplewire.gates.connectors")

# A follower gets each error of its leader as a `RequestError`, so only the status and the code tell the cause.
_STATUSES_OF_BROKER_TROUBLE = {
    HTTPStatus.UNAUTHORIZED,
    HTTPStatus.FORBIDDEN,
    HTTPStatus.REQUEST_TIMEOUT,
    HTTPStatus.BAD_GATEWAY,
}
_CODES_OF_BROKER_TROUBLE = {StoreError.code, NotEnoughMemory.code}
_ALWAYS_LOGGED_REFUSALS = 5
_LOG_INTERVAL_S = 60.0


class GraphValueForbidden(Forbidden):
    """The values of a message name a graph that may not be written."""


def is_broker_trouble(error: Exception) -> bool:
    """Return whether an update failed for a reason that has nothing to do with its message, and must be retried."""
    if isinstance(error, UpdateTimedOut | GraphValueForbidden | EndpointRefusedUpdate):
        return False
    return isinstance(error, Overloaded | StoreError | EndpointError) or (
        isinstance(error, BrokerError)
        and (error.status in _STATUSES_OF_BROKER_TROUBLE or error.code in _CODES_OF_BROKER_TROUBLE)
    )


def is_message_fault(error: Exception) -> bool:
    """Return whether an update failed because of its message, so that a retry would fail too.

    Rule out `is_broker_trouble` first. An error such as 401 satisfies both functions, and must be retried.
    """
    return isinstance(error, RequestError) and error.status < HTTPStatus.INTERNAL_SERVER_ERROR


def describe_refusal(error: Exception) -> str:
    """Return the reason for a refusal, as a short text that can be stored."""
    has_description = isinstance(error, RequestError | UpdateTimedOut | EndpointRefusedUpdate)
    reason = str(error) if has_description else repr(error)
    return reason[:300].encode(errors="backslashreplace").decode()  # JSON can contain lone surrogates


def build_refusal(message: InputMessage, error: Exception, delivery_key: str = "", retry_key: str = "") -> Refusal:
    """Return the record of a message that is refused because of `error`."""
    return Refusal(message, describe_refusal(error), delivery_key, retry_key, isinstance(error, RequestTooLarge))


class RefusalMonitor:
    """The statistics and the log of one input's refusals.

    With `reports_last_refusal`, it is a problem whenever the last message was refused. That suits a feed, which sends
    no further message for as long as it has the same document.

    Attributes:
        is_timing_out: Whether an update was given up for its timeouts, and none has succeeded since. That is a problem
            at once, because each further refusal takes `limits.update_s`.
    """

    def __init__(self, input_name: str, *, is_persistent: bool, reports_last_refusal: bool) -> None:
        self.refused_count = 0
        self.last_refusal = self.last_unmatched = ""
        self.is_timing_out = False
        self._reports_last_refusal = reports_last_refusal
        self._input_name = input_name
        self._is_persistent = is_persistent
        self._share = DropShare()
        self._is_last_dropped = False
        self._last_drop = ""
        self._may_be_intended = False
        self._drop_count = 0
        self._next_log_at = 0.0

    @property
    def is_dropping_most(self) -> bool:
        """Whether the input has dropped most of its recent elements, or all of the last few messages."""
        return self._share.is_dropping_most

    def record_outcome(self, element_count: int, dropped_count: int) -> None:
        """Count the elements of a processed message among the recent ones. Call this in the order of the messages."""
        self._share.record(element_count, dropped_count)
        self._is_last_dropped = 0 < dropped_count == element_count

    def forget_outcomes(self) -> None:
        """Clear the recent outcomes, so that `is_dropping_most` ignores the refusals that have been dealt with."""
        self._share = DropShare()
        self._is_last_dropped = self.is_timing_out = False

    def record_refusal(self, refusal: Refusal) -> None:
        """Count a refusal. Log the first few, and then one a minute, since a device keeps repeating its mistake."""
        self._drop_count += 1
        self._last_drop = f"{refusal.message.topic:.200}: {refusal.reason}"
        self._may_be_intended = not refusal.is_refused
        if refusal.is_refused:
            self.refused_count += 1
            self.last_refusal = self._last_drop
        else:
            self.last_unmatched = self._last_drop
        if self._drop_count <= _ALWAYS_LOGGED_REFUSALS or time.monotonic() >= self._next_log_at:
            self._next_log_at = time.monotonic() + _LOG_INTERVAL_S
            log.warning(
                "the input %s %s the message %r of %s (%d so far)",
                self._input_name,
                "refused" if refusal.is_refused else "left out an element of",
                refusal.message.body[:100],
                self._last_drop,
                self._drop_count,
            )

    def describe_problem(self, summary: SetAsideSummary, max_set_aside_bytes: int) -> str:
        """Return what is wrong with the input's dropped elements and what to do, or an empty string."""
        problem = self._describe_drops(summary, max_set_aside_bytes)
        if problem and self._may_be_intended:
            return f"{problem}; set filters = true if the input ignores elements on purpose"
        return problem

    def _describe_drops(self, summary: SetAsideSummary, max_set_aside_bytes: int) -> str:
        name = self._input_name
        facts = []
        if self.is_dropping_most:
            facts.append(f"most of the recent elements were not applied, the last on {self._last_drop}")
        elif self._has_unresolved_last_refusal(summary, max_set_aside_bytes):
            facts.append(f"the current document was refused ({self._last_drop or 'before the start'})")
        elif self.is_timing_out and not self._reports_last_refusal:
            facts.append("its last update took longer than limits.update_s")
        if not max_set_aside_bytes and not summary.message_count:
            return "".join(facts)
        if summary.dropped_count:
            facts.append(f"it has lost {format_messages(summary.dropped_count)} because set_aside_bytes was reached")
        elif summary.size_bytes > max_set_aside_bytes // 2:
            facts.append("set-aside messages fill more than half of set_aside_bytes")
        if not facts and not summary.has_urgent_messages:
            return ""
        discard = f"`triplewire connectors discard {name} --all`"
        if not summary.message_count:
            return "; ".join([*facts, f"{discard} ends this report"])
        remedy = f"correct the cause and run `triplewire connectors retry {name}`, then {discard} for the rest"
        if self._has_unresolved_last_refusal(summary, max_set_aside_bytes) and not summary.has_urgent_messages:
            remedy = f"correct the feed, or the settings and reload; {discard} deletes those that remain"
        place = "" if self._is_persistent else " in memory, where a restart loses them"
        return "; ".join([*facts, f"it has {format_messages(summary.message_count)} set aside{place}: {remedy}"])

    def _has_unresolved_last_refusal(self, summary: SetAsideSummary, max_set_aside_bytes: int) -> bool:
        is_last_refused = self._reports_last_refusal and self._is_last_dropped
        return is_last_refused and bool(summary.message_count or not max_set_aside_bytes)
