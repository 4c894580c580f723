"""Tests of `connect`, blocking and with asyncio, against real brokers."""

from __future__ import annotations

import asyncio
import threading
from datetime import UTC, datetime
from decimal import Decimal

import pytest
from support.running import RunningBroker, free_port

from triplewire.broker.errors import BrokerRefused, ConnectionLost, ProfileError
from triplewire.clients import ClientSettings, Iri, connect
from triplewire.clients.protocol.loop_thread import SHARED_EVENT_LOOP_THREAD
from triplewire.jsap import Profile

EX = "http://example.org/"
SET = "DELETE { ?room ex:t ?old } INSERT { ?room ex:t ?t } WHERE { OPTIONAL { ?room ex:t ?old } }"
FAST_RECONNECT = ClientSettings(backoff_first_s=0.02, backoff_longest_s=0.1)


def create_rooms_profile(broker):
    """Return a profile for a broker, with an update and a query about rooms."""
    http, ws = broker.http.rpartition(":")[2], broker.ws.rpartition(":")[2].partition("/")[0]
    return Profile.of(
        {
            "host": "127.0.0.1",
            "sparql11protocol": {
                "protocol": "http",
                "port": int(http),
                "query": {"path": "/query"},
                "update": {"path": "/update"},
            },
            "sparql11seprotocol": {
                "protocol": "ws",
                "availableProtocols": {"ws": {"port": int(ws), "path": "/subscribe"}},
            },
            "namespaces": {"ex": EX},
            "updates": {
                "SET": {
                    "sparql": SET,
                    "forcedBindings": {
                        "room": {"type": "uri"},
                        "t": {"type": "literal", "datatype": "xsd:decimal"},
                    },
                }
            },
            "queries": {"ROOMS": {"sparql": "SELECT ?room ?t { ?room ex:t ?t }"}},
        }
    )


@pytest.fixture
def profile(broker):
    """Empty the module's broker, and provide the profile for it."""
    with connect(broker.http) as app:
        app.update("CLEAR ALL")
    return create_rooms_profile(broker)


def test_follow_yields_initial_results_then_added_modified_and_removed_rows(profile):
    with connect(profile) as app:
        app.update("SET", room="ex:kitchen", t=20)
        seen = []
        for change in app.follow("ROOMS", key="room"):
            seen.append(change)
            if change.is_first:
                app.update("SET", room="ex:kitchen", t=21.5)
                app.update("SET", room="ex:cellar", t=9)
                app.update("DELETE WHERE { ex:cellar ?p ?o }")
            if change.removed:
                break
            present = {row.room: row.t for row in change.rows}

        first, modified, added, removed = seen
        assert [(row.room, row.t) for row in first.added] == [(Iri(f"{EX}kitchen"), 20)]
        assert [(old.t, new.t) for old, new in modified.modified] == [(20, Decimal("21.5"))]
        assert (modified.added, modified.removed) == ([], [])
        assert [row.t for row in added.added] == [9]
        assert [row.room for row in removed.removed] == [f"{EX}cellar"]
        assert present == {f"{EX}kitchen": Decimal("21.5"), f"{EX}cellar": 9}
        assert [row.t for row in removed.rows] == [Decimal("21.5")]
        assert all(isinstance(change.time, datetime) and change.time.tzinfo is UTC for change in seen)
        with pytest.raises(RuntimeError, match="changed since"):
            _ = first.rows


async def test_async_follow_supports_concurrent_subscriptions_and_ends_on_close(profile):
    async with connect(profile) as app:
        rooms = app.follow("ROOMS")
        assert (await anext(rooms)).added == []
        await app.update("SET", room="ex:kitchen", t=1)
        async for change in app.follow("SELECT ?t { ?room ex:t ?t }", room=Iri(f"{EX}kitchen")):
            assert [row.t for row in change.added] == [1]
            break
        assert [row.t for row in (await anext(rooms)).added] == [1]
        waiting = asyncio.create_task(anext(rooms, None))
        await asyncio.sleep(0)
    assert await waiting is None


def test_closing_follow_generator_on_the_event_loop_thread_does_not_deadlock(profile):
    """The garbage collector may finalize it there."""
    with connect(profile) as app:
        changes = app.follow("ROOMS")
        next(changes)

        async def collected():
            changes.close()

        SHARED_EVENT_LOOP_THREAD.run(asyncio.wait_for(collected(), 30))
        assert app.query("ROOMS") == []


def test_following_a_query_by_a_misspelled_key_variable_raises_with_suggestion(profile):
    with connect(profile) as app:
        app.update("SET", room="ex:kitchen", t=1)
        with pytest.raises(ValueError, match=r"\?rom .*room"):
            next(app.follow("ROOMS", key="rom"))


def test_python_values_round_trip_through_broker_and_errors_name_invalid_values(profile):
    timestamp = datetime(2026, 12, 24, 10, tzinfo=UTC)
    with connect(profile) as app:
        app.update("INSERT DATA { ?s ex:at ?at ; ex:of ?of }", s=Iri(f"{EX}a"), at=timestamp, of=Iri(f"{EX}kitchen"))
        (row,) = app.query("SELECT * { ?s ex:at ?at ; ex:of ?of }")
        assert (row.at, row.of) == (timestamp, f"{EX}kitchen")
        assert app.query("ASK { ?s ex:of ?of }", of=row.of)[0].boolean
        assert not app.query("ASK { ?s ex:of ?of }", of=str(row.of))[0].boolean
        (triple,) = app.query("CONSTRUCT WHERE { ?s ex:of ?of }")
        assert triple.object == row.of
        with pytest.raises(ProfileError, match="21,5"):
            app.update("SET", room="ex:kitchen", t="21,5")
        with pytest.raises(AttributeError, match=r"\?off"):
            _ = row.off


def test_batch_is_applied_atomically_with_one_notification(profile):
    with connect(profile) as app:
        changes = app.follow("ROOMS")
        next(changes)
        with app.batch() as batch:
            for number in range(3):
                batch.add("SET", room=f"ex:r{number}", t=number)
            batch.add("INSERT DATA { _:b ex:t 3 }")
        assert sorted(row.t for row in next(changes).added) == [0, 1, 2, 3]

        with pytest.raises(BrokerRefused), app.batch() as batch:  # noqa: PT012 - the batch is sent at the end of the block
            batch.add("SET", room="ex:r0", t=7)
            batch.add("INSERT nonsense")
        with pytest.raises(ZeroDivisionError), app.batch() as batch:
            batch.add("SET", room="ex:r0", t=1 / 0)
        with app.batch():
            pass
        assert {row.t for row in app.query("ROOMS")} == {0, 1, 2, 3}


async def test_async_batch_applies_updates_in_order(profile):
    async with connect(profile) as app:
        async with app.batch() as batch:
            batch.add("SET", room="ex:r0", t=0)
            batch.add("SET", room="ex:r0", t=1)
        assert [row.t for row in await app.query("ROOMS")] == [1]


def test_refused_update_is_reported_and_does_not_block_later_ones(profile):
    """`on_refused` may use the connection."""
    refusals, was_reported = [], threading.Event()

    def refused(update, error):
        refusals.append((update.sparql, error.status, app.query("ASK {}")[0].boolean))
        was_reported.set()

    with connect(profile, on_refused=refused) as app:
        with pytest.raises(BrokerRefused):
            app.update("INSERT nonsense")
        app.send("INSERT nonsense")
        app.send("SET", room="ex:kitchen", t=1)
        app.flush()
        assert [row.t for row in app.query("ROOMS")] == [1]
        assert was_reported.wait(30)
    assert [(text.endswith("INSERT nonsense"), status, query_result) for text, status, query_result in refusals] == [
        (True, 400, True)
    ]


def test_close_sends_queued_updates(profile):
    with connect(profile) as app:
        for number in range(50):
            app.send("INSERT DATA { ex:n ex:n ?n }", n=number)
    with connect(profile) as app:
        assert len(app.query("SELECT ?n { ex:n ex:n ?n }")) == 50
    with pytest.raises(ConnectionLost, match="closed"):
        app.send("CLEAR ALL")


@pytest.mark.slow
def test_queued_update_and_subscription_wait_for_broker_start_and_reconnect_after_restart():
    port = str(free_port())
    recorded = []
    with connect(
        f"http://127.0.0.1:{port}",
        settings=FAST_RECONNECT,
        on_disconnect=recorded.append,
        on_reconnect=recorded.append,
    ) as app:
        app.send("INSERT DATA { <urn:a> <urn:n> 1 }")
        changes = app.follow("SELECT ?n { <urn:a> <urn:n> ?n }")
        starting = threading.Timer(0.3, lambda: recorded.append(RunningBroker.start("--http-port", port)))
        starting.start()
        values = [row.n for row in next(changes).added]
        app.flush()
        while 1 not in values:
            values += [row.n for row in next(changes).added]
        starting.join()
        (broker,) = recorded
        broker.stop()
        broker = RunningBroker.start("--http-port", port)
        assert [row.n for row in next(changes).removed] == [1]  # the data was only in memory
        assert [type(event) for event in recorded[1:]] == [ConnectionLost, type(None)]
    broker.stop()


def test_query_gives_up_on_unreachable_broker_after_timeout():
    settings = ClientSettings(timeout_s=0.2, backoff_first_s=0.02)
    with (
        connect(f"http://127.0.0.1:{free_port()}", settings=settings) as app,
        pytest.raises(ConnectionLost, match="can't reach"),
    ):
        app.query("ASK {}")


def test_using_connect_outside_a_with_block_raises_error_that_shows_correct_usage(broker):
    with pytest.raises(AttributeError, match=r"write `with connect.* as app:`, and `app.query`"):
        connect(broker.http).query("SELECT * {}")
