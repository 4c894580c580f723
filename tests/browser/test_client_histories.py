"""Histories as the JavaScript client reads them from real brokers."""

from __future__ import annotations

import pytest
from support.node_client import run_in_node
from support.recorded_readings import ODD_CODE, START, run_recording_brokers
from support.value_histories import EX

pytestmark = pytest.mark.slow

BULK_COUNT = 10_050  # more than one page
SETUP = """
const broker = new Triplewire(leader);
const hour = number => new Date(Date.parse(start) + number * 3_600_000);
const readValues = async (name, options) => (await broker.points(name, options)).map(row => row.value);
"""


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    with run_recording_brokers(tmp_path_factory.mktemp("recording"), BULK_COUNT) as brokers:
        constants = {"EX": EX, "start": START.isoformat(), "oddCode": ODD_CODE, "bulkCount": BULK_COUNT}
        yield lambda source: run_in_node(SETUP + source, **brokers._asdict(), **constants)


def test_histories_are_listed(run):
    run("""
      const histories = Object.fromEntries((await broker.histories()).map(history => [history.name, history]));
      assert.deepEqual([histories.observations.first, histories.observations.missing], [hour(0), []]);
      assert.deepEqual([histories.pairs.key, histories.pairs.keyColumns], [["s", "code"], ["key_s", "key_code"]]);
    """)


def test_points_of_several_pages_arrive_in_order_and_once(run):
    run("assert.deepEqual(await readValues('observations', { key: EX + 'bulk' }), [...Array(bulkCount).keys()]);")


def test_options_select_points_and_aggregates(run):
    run("""
      const key = EX + "a";
      const rows = await broker.points("observations", { key, from: hour(1), to: hour(2), last: undefined });
      assert.deepEqual(rows, [{ key, time: hour(1), value: 1.5 }]);
      assert.deepEqual(await readValues("observations", { key, last: 2 }), [70.5, 71.5]);
      assert.deepEqual(await readValues("observations", { key, at: "2020-03-28T03:30:00+01:00" }), [2.5]);
      for (const every of ["P1D", 86_400_000]) {
        const days = await broker.points("observations", { key, every, timezone: "Europe/Rome" });
        assert.deepEqual(days.map(day => day.count), [23, 23, 24, 2]);
        assert.deepEqual(days[0], { key, time: hour(-1), count: 23, min: 0.5, max: 22.5, mean: 11.5 });
      }
    """)


def test_key_selects_by_any_of_its_variables(run):
    run("""
      for (const [key, values] of [
        [{ s: new Iri(EX + "a") }, [10, 20]],
        [{ s: [EX + "a", EX + "b"], code: 1 }, [10, 30]],
        [{ code: oddCode }, [20]],
        [new Set([EX + "b"]), [30]],
        [[], []],
      ]) assert.deepEqual((await readValues("pairs", { key })).sort(), values);
    """)


def test_time_of_a_row_selects_that_row_to_the_microsecond(run):
    run("""
      for (const row of await broker.points("observations", { key: EX + "mixed" })) {
        assert.deepEqual(await readValues("observations", { key: termsOf(row).key, at: row.time }), [row.value]);
      }
    """)


def test_missing_period_rejects_unless_the_caller_handles_it(run):
    run("""
      const late = new Triplewire(follower);
      const error = await late.points("observations").catch(error => error);
      assert(error instanceof HistoryIncomplete);
      assert(error.periods[0].from === null && error.periods[0].to instanceof Date);
      const calls = [];
      const rows = await late.points("observations", { key: EX + "bulk", onMissing: periods => calls.push(periods) });
      assert.deepEqual([rows.length, calls], [bulkCount, [error.periods]]);
    """)


def test_invalid_request_is_refused(run):
    run("""
      await assert.rejects(broker.points("nothing"), { status: 404 });
      await assert.rejects(broker.points("pairs", { key: { sensor: "a" } }), { status: 400 });
      await assert.rejects(broker.points("pairs", { start: hour(0) }), TypeError);
      await assert.rejects(broker.points("../query"), TypeError);
    """)


def test_keys_query_groups_the_aggregates(run):
    run("""
      const keys = `SELECT * { VALUES (?s ?group) { (<${EX}a> 1) (<${EX}a> 2) (<${EX}b> 2) } }`;
      const options = { keys, every: "1w", align: "calendar", aggregates: ["increase", "last"], fill: "previous" };
      const rows = await broker.points("observations", { ...options, to: hour(48), combine: "sum", order: "time" });
      assert.deepEqual(rows, [
        { group: 1, time: hour(-120), series: 1, increase: 48, last: 47.5 },
        { group: 2, time: hour(-120), series: 2, increase: 96, last: 95 },
      ]);
      assert.deepEqual(await broker.points("observations", { ...options, from: hour(100), maxHold: 60_000 }), []);
      assert.equal((await broker.points("observations", { keys: `SELECT (<${EX}bulk> AS ?s) {}` })).length, bulkCount);
    """)
