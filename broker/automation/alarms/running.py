"""The triggers of an alarm rule that is in force, and their state under the rule's name."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable
from typing import Any

from pyoxigraph import Literal

from triplewire.broker.automation.retention import RetentionPolicy
from triplewire.broker.automation.trigger import Cause, Trigger
from triplewire.broker.config import TriggerConfig
from triplewire.broker.model import Notification, Row, Term
from triplewire.broker.update.plan import Solution
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import get_base_datatype

from .rule import AlarmRule

log = logging.getLogger("triplewire.broker.automation")

_MAX_DEPTH = TriggerConfig().max_depth
_XSD_DATE_TIME = f"{XSD}dateTime"
_ZONE_PATTERN = re.compile(r"(Z|[-+][0-9]{2}:[0-9]{2})$")


class RunningRule:
    """The triggers of one rule. Only the core thread changes them."""

    def __init__(self, rule: AlarmRule, clock: Callable[[], int]) -> None:
        self.rule = rule
        self._clock = clock
        self._row_check = _RowCheck(rule)
        self.triggers: list[Trigger] = []
        for transition, update in rule.transitions.items():
            trigger_class = _Relink if transition == "relink" else Trigger
            self.triggers.append(trigger_class(rule.path, update, _MAX_DEPTH, transition))
        self.triggers.append(self._row_check)

    def health(self, policy: RetentionPolicy | None) -> dict[str, Any]:
        """Return the counters and the problems of the rule's triggers and of its policy. Any thread may call this."""
        states = [trigger.health(self._clock()) for trigger in self.triggers]
        if policy is not None:
            states.append(policy.health())
        counters = {
            key: sum(state.get(key, 0) for state in states) for key in ("runs", "waiting", "failures", "expired")
        }
        troubles = [self._row_check.problem, *(state["trouble"] for state in states)]
        trouble = "; ".join(dict.fromkeys(filter(None, troubles)))
        return {**counters, "invalid": self._row_check.row_count, "trouble": trouble}


class _Relink(Trigger):
    """The transition that restores `tw:openAlarm`. The first run logs how to protect that triple from updates."""

    def record_runs(self, rows: list[Row]) -> None:
        if not self._run_count:
            log.warning(
                "%s has restored a tw:openAlarm that an update had deleted, which outputs can take for an all-clear "
                "and a new alarm; set `graph` to keep the alarms apart from such updates",
                self.section,
            )
        super().record_runs(rows)


class _RowCheck(Trigger):
    """A trigger that never runs. Its solutions are the rows that a rule cannot judge, which `problem` describes."""

    def __init__(self, rule: AlarmRule) -> None:
        super().__init__(rule.path, rule.row_check, _MAX_DEPTH, "check")
        self.problem = ""
        self._query = rule.query

    @property
    def row_count(self) -> int:
        return len(self._rows)

    def receive(self, notification: Notification, cause: Cause) -> None:
        super().receive(notification, cause)
        self._pending.clear()
        if not self._rows:
            self.problem = ""
            return
        (row,) = self.to_solutions([next(iter(self._rows))])
        reason = self._explain(row)
        if not self.problem:
            # Only the log has the data, because a reader of /health may lack the right to its graph.
            values = ", ".join(f"?{name} = {term!s:.200}" for name, term in row.items() if term is not None)
            log.warning("%s cannot judge the row %s: %s", self.section, values, reason)
        self.problem = f"{self.row_count} of its rows cannot be judged, and the log has an example: {reason}"

    def reset(self) -> None:
        super().reset()
        self.problem = ""

    def _explain(self, row: Solution) -> str:
        query = self._query
        key = row.get(query.key.removeprefix("?"))
        if key is None or isinstance(key, Literal):
            return f"`key` must be a resource, but {query.key} is {_describe_type(key)}"
        time = row.get(query.time.removeprefix("?"))
        if query.time and not (isinstance(time, Literal) and get_base_datatype(time) == _XSD_DATE_TIME):
            return f"`time` must be an xsd:dateTime, but {query.time} is {_describe_type(time)}"
        types = " and ".join(f"?{name} is {_describe_type(row.get(name))}" for name in query.compared_variables)
        return (
            f"`when` or `until` has no result{f' if {types}' if types else ''}; "
            "correct the data, or leave such rows out of `query`"
        )


def _describe_type(term: Term | None) -> str:
    if term is None:
        return "unbound"
    if not isinstance(term, Literal):
        return "a resource"
    datatype = term.datatype.value
    if term.language or datatype == f"{XSD}string":
        return "text"
    if term.value == "NaN":
        return "NaN"
    if get_base_datatype(term) == _XSD_DATE_TIME and not _ZONE_PATTERN.search(term.value):
        return "a time without a zone"
    return f"an xsd:{datatype.removeprefix(XSD)}" if datatype.startswith(XSD) else "a literal of an unknown datatype"
