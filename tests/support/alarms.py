"""Rules, readings and queries for the tests of alarms."""

from __future__ import annotations

import tomllib
from pathlib import Path

from triplewire.broker.automation.alarms.rule import build_acknowledge_update
from triplewire.broker.config import Config, build_section

from .automation import AutomatedBroker
from .clocked import SECOND, START, time_literal

TW = "PREFIX tw: <urn:triplewire:> "
TOO_WARM = {"query": "SELECT * { ?s :t ?t ; :at ?at ; :limit ?limit }", "key": "s", "when": "?t > ?limit"}
DELAYED = TOO_WARM | {"until": "?t <= ?limit - 2", "for": "PT1M", "time": "at", "value": "t"}
ALARM_TRIGGERS_TEXT = Path(__file__).with_name("alarm_triggers.toml").read_text(encoding="utf-8")
ALARM_TRIGGERS = tomllib.loads(ALARM_TRIGGERS_TEXT)["triggers"]


def format_reading(sensor, value, time):
    """Return the update that replaces the value and the time of a sensor."""
    return (
        f"DELETE {{ :{sensor} :t ?t ; :at ?at }} INSERT {{ :{sensor} :t {value} ; :at {time} }} "
        f"WHERE {{ OPTIONAL {{ :{sensor} :t ?t }} OPTIONAL {{ :{sensor} :at ?at }} }}"
    )


def in_any_graph(pattern):
    return f"{{ {pattern} }} UNION {{ GRAPH ?g {{ {pattern} }} }}"


class AlarmBroker(AutomatedBroker):
    """A core with a manual clock, and shortcuts for readings and alarms."""

    def report(self, value, sensor="a", age_s=0):
        self.update(format_reading(sensor, value, time_literal((self.now - START) / SECOND - age_s)))

    def acknowledge_all(self):
        """Run the built-in update without a value for its variable, so that it matches every alarm."""
        self.update(build_acknowledge_update(build_section(Config, self._settings)).update)

    @property
    def open_keys(self):
        return self.select(f"{TW} SELECT ?key {{ {in_any_graph('?key tw:openAlarm ?alarm')} }}")

    @property
    def counts(self):
        """The numbers of raised and of cleared alarms."""
        patterns = ("?alarm a tw:Alarm", "?alarm tw:clearedAt ?time")
        return tuple(len(self.select(f"{TW} SELECT ?alarm {{ {in_any_graph(pattern)} }}")) for pattern in patterns)

    @property
    def problem(self):
        return self.core.status().problems["alarms"]
