"""The pages and all-clears of a running output, for alarms that lose their rows or that it misses."""

from __future__ import annotations

import json
import sqlite3
import time
from contextlib import closing
from types import SimpleNamespace

import pytest
from support.alarms import TW
from support.waiting import until

from triplewire.broker.model import Update
from triplewire.broker.sparql.now import format_now_literal
from triplewire.gates.connectors.state import alarm_ledger

HOUR_S = 3600
DAY_S = 24 * HOUR_S
BODIES = {"body": "+${alarm|localname}", "body_removed": "-${alarm|localname}", "content_type": "text/plain"}
QUERY = f"{TW} SELECT * {{ ?sensor tw:openAlarm ?alarm ; <urn:room> ?room }}"


class Site:
    """The writes of a rule, for alarms with names such as `a1`, whose first letter is the sensor."""

    def __init__(self, engine, receiver):
        self._engine = engine
        self._receiver = receiver
        self.clock_offset_s = 0

    @property
    def received(self):
        return [request.body.decode() for request in self._receiver.came]

    def read_clock(self):
        return time.time() + self.clock_offset_s

    async def update(self, text):
        await self._engine.scheduler.submit(Update(f"{TW} PREFIX : <urn:> PREFIX a: <urn:triplewire:alarms:r:> {text}"))

    async def open(self, name):
        await self.update(
            f"INSERT DATA {{ a:{name} tw:about :{name[0]} . :{name[0]} tw:openAlarm a:{name} ; :room 1 }}"
        )

    async def clear(self, name, age_s=0):
        now = format_now_literal(time.time_ns() + (self.clock_offset_s - age_s) * 10**9)
        await self.update(
            f"DELETE WHERE {{ ?s tw:openAlarm a:{name} }} ; INSERT DATA {{ a:{name} tw:clearedAt {now} }}"
        )

    async def flash(self, name, age_s=0):
        await self.open(name)
        await self.clear(name, age_s)

    async def page(self, name):
        """Open and end an alarm, and assert that the receiver gets nothing else meanwhile."""
        await self.open(name)
        await self.expect(f"+{name}")
        await self.clear(name)
        await self.expect(f"-{name}")

    async def expect(self, messages):
        """Assert that the receiver gets these messages next."""
        await until(lambda: len(self._receiver.came) >= len(messages.split()))
        assert self.received == messages.split()
        self._receiver.came.clear()


@pytest.fixture
def site(engine, receiver, monkeypatch):
    site = Site(engine, receiver)
    monkeypatch.setattr(alarm_ledger, "time", SimpleNamespace(time=site.read_clock))
    return site


@pytest.fixture
def output(connector, receiver):
    return lambda **more: connector("outputs", **{"url": receiver.url, "query": QUERY, **BODIES, **more})


async def test_alarm_without_a_row_is_reported_and_gets_its_all_clear_when_it_ends(site, output):
    await site.open("a1")
    async with output() as health:
        await site.expect("+a1")
        await site.update("DELETE WHERE { :a ?p ?o }")
        await until(lambda: health()["trouble"])
        await site.open("a1")  # with the same row, which needs no second page
        await until(lambda: not health()["trouble"])
        await site.update("DELETE WHERE { :a :room ?room }")
    async with output(query=QUERY.replace("?room", "?place")) as health:
        await site.open("b1")
        await site.expect("+b1")
        assert health()["trouble"]
        await site.clear("a1")
        await site.expect("-a1")
        await until(lambda: not health()["trouble"])


async def test_alarm_without_a_row_gets_no_all_clear_when_only_its_link_returns(site, output):
    await site.open("a1")
    async with output() as health:
        await site.expect("+a1")
        await site.update("DELETE WHERE { :a ?p ?o }")
        await until(lambda: health()["trouble"])
        await site.update("INSERT DATA { :a tw:openAlarm a:a1 }")
        await site.open("b1")
        await site.expect("+b1")


async def test_deleted_alarm_has_ended(site, output):
    await site.open("a1")
    async with output():
        await site.expect("+a1")
        await site.update("CLEAR ALL")
        await site.expect("-a1")


async def test_missed_alarms_are_paged_once_and_between_their_neighbors(site, output):
    await site.flash("a0")  # before the output existed
    await site.open("a1")
    async with output():
        await site.expect("+a1")
    await site.clear("a1")
    await site.flash("a2")
    await site.flash("a3")
    await site.flash("z1", age_s=600)  # as from an import
    await site.open("a4")
    async with output():
        await site.expect("-a1 +a2 -a2 +a3 -a3 +a4")
    async with output():
        await site.clear("a4")
        await site.expect("-a4")


async def test_alarm_that_was_seen_only_without_its_link_is_paged(site, output):
    await site.update("INSERT DATA { a:a1 tw:about :a . :a :room 1 }")
    await site.open("b1")
    async with output():
        await site.expect("+b1")
        await site.clear("a1")
        await site.expect("+a1 -a1")


async def test_full_queue_loses_no_page(engine, site, receiver, output):
    receiver.answer = lambda _: 503
    await site.open("a1")
    async with output(waiting_bytes=1):
        await until(lambda: receiver.tries and not engine.scheduler.subscriber_count)
        await site.flash("b1")
        receiver.answer = lambda _: 200
        await site.expect("+a1 +b1 -b1")


async def test_notifications_have_a_missed_alarm_too(site, receiver, output):
    settings = {"body": "", "body_removed": "", "content_type": "application/json"}
    async with output(**settings):
        await until(lambda: receiver.came)
    await site.flash("a1")
    async with output(**settings):
        await until(lambda: len(receiver.came) == 3)
    _, page, all_clear = (json.loads(request.body)["notification"] for request in receiver.came)
    assert page["addedResults"]["results"]["bindings"] == all_clear["removedResults"]["results"]["bindings"] != []


async def test_alarms_that_an_earlier_version_may_have_paged_are_not_paged_again(site, output, tmp_path):
    await site.open("a1")
    async with output():
        await site.expect("+a1")
    await site.flash("b1")
    with closing(sqlite3.connect(tmp_path / "outputs/a.db")) as database, database:
        database.execute("UPDATE output SET sequence = sequence + 2")
    async with output():
        await site.clear("a1")
        await site.expect("-a1")


async def page_at(site, offsets_s, sensor):
    """Page one alarm at each of some settings of the clock."""
    for number, offset_s in enumerate(offsets_s):
        site.clock_offset_s = offset_s
        await site.page(f"{sensor}{number}")


@pytest.mark.parametrize(
    "offsets_s",
    [
        pytest.param([-14 * DAY_S, -14 * DAY_S, 0], id="behind the first start"),
        pytest.param([-5 * DAY_S, -10 * DAY_S, 0], id="behind, at the times of old alarms"),
        pytest.param([400 * DAY_S, 0, 0], id="ahead"),
    ],
)
async def test_restarts_with_a_wrong_clock_page_each_alarm_once(site, output, offsets_s):
    site.clock_offset_s = -10 * DAY_S
    async with output():
        await page_at(site, [-10 * DAY_S, -5 * DAY_S, 0], "a")
    for number, offset_s in enumerate(offsets_s):
        await site.flash(f"b{number}")  # missed before the clock changes
        site.clock_offset_s = offset_s
        await site.flash(f"c{number}")  # and after that
        async with output():
            await until(lambda: len(site.received) == 4)
            assert sorted(site.received) == [f"{sign}{sensor}{number}" for sign in "+-" for sensor in "bc"]
            await site.expect(" ".join(site.received))
            await site.page(f"d{number}")


@pytest.mark.parametrize("kept_count", [0, 1000])
async def test_clock_that_is_set_back_while_the_output_runs_pages_no_alarm_again(site, output, monkeypatch, kept_count):
    monkeypatch.setattr(alarm_ledger, "_MIN_KEPT_ALARMS", kept_count)
    site.clock_offset_s = -10 * DAY_S
    async with output():
        await page_at(site, [-10 * DAY_S, -5 * DAY_S, -2 * DAY_S, 0, -5 * DAY_S], "a")
    async with output():
        await site.page("b1")
    await site.flash("c1")
    site.clock_offset_s = 0
    async with output():
        await site.expect("+c1 -c1")
        await site.page("b2")


async def test_new_output_with_a_slow_clock_pages_no_old_alarm(site, output):
    await site.flash("a1")
    site.clock_offset_s = -DAY_S
    for name in ("b1", "b2"):
        async with output():
            await site.page(name)


async def test_missed_alarm_is_paged_if_it_has_ended_shortly_before_the_latest_one(site, output):
    site.clock_offset_s = -DAY_S
    async with output():
        await page_at(site, [-DAY_S, 0], "a")
    await site.flash("b1", age_s=HOUR_S // 2)  # by the clock of another writer
    await site.flash("z1", age_s=2 * HOUR_S)  # as from an import
    async with output():
        await site.expect("+b1 -b1")
        await site.page("c1")


@pytest.mark.parametrize(("successor", "expected"), [(None, "-a1 +owed -owed"), ("renamed", "-a1 +owed -owed +b1 -b1")])
async def test_output_that_returns_pages_the_time_between_only_if_it_was_renamed(
    site, receiver, run_connectors, successor, expected
):
    pager = {"url": receiver.url, "query": QUERY, **BODIES}
    await site.open("a1")
    async with run_connectors(outputs={"pager": pager}):
        await site.expect("+a1")
    await site.flash("owed")
    async with run_connectors(outputs={successor: pager} if successor else {}):
        await site.clear("a1")
        await site.flash("b1")
    async with run_connectors(outputs={successor or "pager": pager | {"state_name": "pager"}}):
        await site.expect(expected)
        await site.page("c1")
