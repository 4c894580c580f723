"""Late readings at a real broker: which ones raise an alarm, and when a rule says that it has not judged them."""

from __future__ import annotations

import httpx
import pytest
from support import packed_readings as packed
from support.packed_readings import build_reading
from support.reloading import write_settings
from support.running import RunningBroker
from support.waiting import wait_until

from triplewire.broker.automation.alarms.rule import AlarmRule, load_alarm_rule
from triplewire.broker.config import Config, build_section
from triplewire.broker.config.short_form import add_input_histories, add_input_prefixes
from triplewire.broker.errors import InvalidSetting

pytestmark = pytest.mark.slow

ONE_SENSOR = packed.DELAYED | {
    "query": "SELECT * { ?sensor ex:reading [ ex:property ex:value ; ex:value ?value ; ex:time ?time ] }"
}
RULES = {
    "judged": ONE_SENSOR | {"late": "2h", "graph": "urn:alarms", "value": "value"},
    "plain": ONE_SENSOR,
    "other": ONE_SENSOR | {"query": ONE_SENSOR["query"].replace("ex:property ex:value", "ex:property ex:wind")},
    "area": ONE_SENSOR | {"query": ONE_SENSOR["query"].replace("?sensor", "?sensor ex:has []. [] ")},
    "silent": {
        "query": "SELECT DISTINCT ?sensor { ?sensor ex:reading [] }",
        "key": "sensor",
        "when": 'NOT EXISTS { ?sensor ex:reading/ex:time ?time FILTER(?time > NOW() - "P9999D"^^xsd:duration) }',
    },
}
INPUT = packed.SHORT_FORM | {"receive": True, "history": "readings", "values": {"value": {"unit": "K"}}}
LATE_ALARMS = """SELECT ?since ?end ?v ?unit
    { GRAPH ?g { [] tw:late true ; tw:since ?since ; tw:endedAt ?end ; tw:value ?v ; tw:unit ?unit } }"""


class Site:
    def __init__(self, broker):
        self._url = broker.http

    def post(self, sensor, values_by_minute):
        readings = [build_reading(sensor, minute, value) for minute, value in values_by_minute.items()]
        httpx.post(f"{self._url}/inputs/a", json=readings).raise_for_status()

    def select(self, query):
        response = httpx.get(f"{self._url}/query", params={"query": query}, headers={"Accept": "text/csv"})
        return response.raise_for_status().text.split()[1:]

    def list_late_alarms(self):
        wait_until(lambda: not self.select("SELECT * { GRAPH ?g { ?mark <urn:triplewire:alarms:judged#lateFor> [] } }"))
        return self.select(LATE_ALARMS)

    def list_periods(self, sensor):
        """Return the start and the end of each alarm that the rule `judged` has for a sensor."""
        pattern = f"?a tw:about sensor:{sensor} ; tw:since ?since OPTIONAL {{ ?a tw:clearedAt [] ; tw:endedAt ?end }}"
        columns = "(SUBSTR(STR(?since), 12, 5) AS ?from) (SUBSTR(STR(?end), 12, 5) AS ?to)"
        return sorted(self.select(f"SELECT {columns} {{ GRAPH <urn:alarms> {{ {pattern} }} }}"))

    def list_warned_rules(self):
        rules = httpx.get(f"{self._url}/health").json()["alarms"]["of"]
        return [name for name, fields in rules.items() if "late readings" in fields.get("warning", "")]


@pytest.fixture
def site(tmp_path):
    write_settings(tmp_path / "broker.toml", {"inputs": {"a": INPUT}, "alarms": RULES})
    broker = RunningBroker.start(f"--config={tmp_path}/broker.toml", f"--data={tmp_path}/data", memory=False)
    yield Site(broker)
    broker.stop()


def test_late_readings_are_judged_among_the_live_ones_or_reported(site):
    site.post("overlapping", {0: 4, 5: 4, 10: 4})
    site.post("overlapping", {5: 4, 10: 4, 15: 4})
    assert site.list_warned_rules() == []

    site.post("peaks", {0: 4, 10: 4, 15: 4, 20: 4, 30: 4})
    site.post("peaks", {5: 9, 25: 9})
    site.post("covered", {0: 4, 5: 9, 20: 9, 25: 4})
    site.post("covered", {10: 9, 15: 9})
    assert site.list_late_alarms() == []
    assert site.list_warned_rules() == ["plain", "area"]

    site.post("began_live", {0: 4, 5: 4, 25: 9, 30: 4})
    site.post("began_live", {10: 4, 15: 10, 20: 9})
    assert site.list_late_alarms() == ["2024-05-01T00:15:00Z,2024-05-01T00:30:00Z,10,K"]

    site.post("old", {200: 4})
    site.post("old", {0: 4, 5: 9, 10: 9, 15: 9, 20: 4})
    assert len(site.list_late_alarms()) == 1
    assert site.list_warned_rules() == ["judged", "plain", "area"]


def test_gap_in_a_backlog_delays_an_all_clear_but_not_a_page(site):
    before = dict.fromkeys(range(0, 30, 5), 4)
    site.post("reopened", before | {30: 9, 35: 9, 40: 9, 100: 9})
    site.post("reopened", {45: 4, 50: 9})
    site.post("uncertain", before | {100: 7})
    site.post("uncertain", {50: 9})
    site.post("small_buffer", before | {100: 7})
    site.post("small_buffer", {80: 9, 85: 9, 90: 9, 95: 7})
    wait_until(lambda: site.list_periods("small_buffer") == ["01:20,"])
    site.post("small_buffer", {75: 9})
    site.post("small_buffer", dict.fromkeys(range(30, 75, 5), 4))
    wait_until(lambda: site.list_periods("small_buffer") == ["01:15,"])
    assert (site.list_periods("reopened"), site.list_periods("uncertain")) == (["00:30,"], [])

    site.post("reopened", {55: 9, 60: 9})
    wait_until(lambda: site.list_periods("reopened") == ["00:30,00:45", "00:50,"])


def test_late_normal_reading_divides_an_open_alarm(site):
    site.post("divided", dict.fromkeys(range(0, 30, 5), 4) | dict.fromkeys([30, 35, 40, 50, 55, 60], 9))
    site.post("divided", {45: 4})
    wait_until(lambda: site.list_periods("divided") == ["00:30,00:45", "00:50,"])


def build_config(rule, input_):
    settings = {"inputs": {"a": INPUT | input_}, "alarms": {"a": RULES["judged"] | rule}}
    return add_input_histories(build_section(Config, add_input_prefixes(settings)))


def test_rule_follows_a_renamed_history():
    rules = [load_alarm_rule("a", build_config({}, {"history": name})) for name in ("old", "new")]
    assert [rule.late.source[0] for rule in rules] == ["old", "new"]


@pytest.mark.parametrize(
    ("rule", "input_"),
    [({}, {"history": ""}), ({"time": ""}, {}), ({"late": "40d"}, {}), ({"late": "soon"}, {})],
)
def test_setting_that_cannot_work_is_refused(rule, input_):
    config = build_config(rule, input_)
    with pytest.raises(InvalidSetting, match=r"alarms\.a\.late"):
        AlarmRule("a", config)
