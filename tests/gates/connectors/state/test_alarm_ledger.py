"""The pages and all-clears of a running output, for alarms that lose their rows or that it misses."""

from __future__ import annotations

import json
import sqlite3
import time
from contextlib import closing

import pytest
from support.alarms import TW
from support.waiting import until

from triplewire.broker.model import Update
from triplewire.broker.sparql.now import format_now_literal

QUERY = f"{TW} SELECT * {{ ?sensor tw:openAlarm ?alarm ; <urn:room> ?room }}"


class Site:
    """The writes of a rule, for alarms with names such as `a1`, whose first letter is the sensor."""

    def __init__(self, engine, receiver):
        self._engine = engine
        self._receiver = receiver

    async def update(self, text):
        await self._engine.scheduler.submit(Update(f"{TW} PREFIX : <urn:> PREFIX a: <urn:triplewire:alarms:r:> {text}"))

    async def open(self, name):
        await self.update(
            f"INSERT DATA {{ a:{name} tw:about :{name[0]} . :{name[0]} tw:openAlarm a:{name} ; :room 1 }}"
        )

    async def clear(self, name, age_s=0):
        now = format_now_literal(time.time_ns() - age_s * 10**9)
        await self.update(
            f"DELETE WHERE {{ ?s tw:openAlarm a:{name} }} ; INSERT DATA {{ a:{name} tw:clearedAt {now} }}"
        )

    async def flash(self, name, age_s=0):
        await self.open(name)
        await self.clear(name, age_s)

    async def expect(self, messages):
        """Assert that the receiver gets these messages next."""
        await until(lambda: len(self._receiver.came) >= len(messages.split()))
        assert [request.body.decode() for request in self._receiver.came] == messages.split()
        self._receiver.came.clear()


@pytest.fixture
def site(engine, receiver):
    return Site(engine, receiver)


@pytest.fixture
def output(connector, receiver):
    bodies = {"body": "+${alarm|localname}", "body_removed": "-${alarm|localname}", "content_type": "text/plain"}
    return lambda **more: connector("outputs", **{"url": receiver.url, "query": QUERY, **bodies, **more})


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
