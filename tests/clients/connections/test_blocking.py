"""`connect` against real brokers: rows with Python values, changes, updates and batches; with `with` and `async with`."""

from __future__ import annotations

import asyncio
import threading
from datetime import UTC, datetime
from decimal import Decimal

import pytest
from support.running import RunningBroker, free_port

from triplewire.broker.errors import BrokerRefused, ConnectionLost, ProfileError
from triplewire.clients import ClientSettings, Iri, connect
from triplewire.clients.protocol.loop_thread import LOOP
from triplewire.jsap import Profile

EX = "http://example.org/"
SET = "DELETE { ?room ex:t ?old } INSERT { ?room ex:t ?t } WHERE { OPTIONAL { ?room ex:t ?old } }"
QUICK = ClientSettings(backoff_first_s=0.02, backoff_longest_s=0.1)


def profile_of(broker):
    """An application with rooms."""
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
    """The application at the module's broker, which is empty."""
    with connect(broker.http) as app:
        app.update("CLEAR ALL")
    return profile_of(broker)


def test_changes_in_a_for_loop(profile):
    """The initial results, then each change; what replaced another row of the same key is a pair."""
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


async def test_changes_under_asyncio(profile):
    """Several at a time, also while one is being handled, and the end of the connection ends them."""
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


def test_a_loop_that_was_left_is_ended_by_any_thread(profile):
    """Also by the one that does the connections' work, where garbage is collected there."""
    with connect(profile) as app:
        changes = app.follow("ROOMS")
        next(changes)

        async def collected():
            changes.close()

        LOOP.run(asyncio.wait_for(collected(), 30))
        assert app.query("ROOMS") == []


def test_a_key_that_is_none_is_told(profile):
    """With the variables that are meant."""
    with connect(profile) as app:
        app.update("SET", room="ex:kitchen", t=1)
        with pytest.raises(ValueError, match=r"there is no \?rom in the results; did you mean room\?"):
            next(app.follow("ROOMS", key="rom"))


def test_values_go_in_and_out(profile):
    """A value of an answer is that value again, an IRI too; a mistake is told by its name."""
    moment = datetime(2026, 12, 24, 10, tzinfo=UTC)
    with connect(profile) as app:
        app.update(
            "INSERT DATA { ?s ex:at ?at ; ex:of ?of }", s=Iri(f"{EX}a"), at=moment, of=Iri(f"{EX}kitchen")
        )
        (row,) = app.query("SELECT * { ?s ex:at ?at ; ex:of ?of }")
        assert (row.at, row.of) == (moment, f"{EX}kitchen")
        assert app.query("ASK { ?s ex:of ?of }", of=row.of)[0].boolean
        assert not app.query("ASK { ?s ex:of ?of }", of=str(row.of))[0].boolean
        (triple,) = app.query("CONSTRUCT WHERE { ?s ex:of ?of }")
        assert triple.object == row.of
        with pytest.raises(ProfileError, match="t: '21,5' is not an xsd:decimal"):
            app.update("SET", room="ex:kitchen", t="21,5")
        with pytest.raises(AttributeError, match=r"there is no \?off in the results; did you mean of\?"):
            _ = row.off


def test_a_batch_is_one_change(profile):
    """All of it at once, and nothing of it where a part is wrong or the block fails."""
    with connect(profile) as app:
        changes = app.follow("ROOMS")
        next(changes)
        with app.batch() as batch:
            for number in range(3):
                batch.add("SET", room=f"ex:r{number}", t=number)
            batch.add("INSERT DATA { _:b ex:t 3 }")
        assert sorted(row.t for row in next(changes).added) == [0, 1, 2, 3]

        with pytest.raises(BrokerRefused), app.batch() as batch:  # noqa: PT012 - it is sent at the end
            batch.add("SET", room="ex:r0", t=7)
            batch.add("INSERT nonsense")
        with pytest.raises(ZeroDivisionError), app.batch() as batch:
            batch.add("SET", room="ex:r0", t=1 / 0)
        with app.batch():
            pass
        assert {row.t for row in app.query("ROOMS")} == {0, 1, 2, 3}


async def test_a_batch_under_asyncio(profile):
    """The same."""
    async with connect(profile) as app:
        async with app.batch() as batch:
            batch.add("SET", room="ex:r0", t=0)
            batch.add("SET", room="ex:r0", t=1)
        assert [row.t for row in await app.query("ROOMS")] == [1]


def test_a_refused_update_holds_up_no_other(profile):
    """`update` raises it; of `send` it is told to a function, which may use the connection."""
    told, heard = [], threading.Event()

    def refused(update, error):
        told.append((update.sparql, error.status, app.query("ASK {}")[0].boolean))
        heard.set()

    with connect(profile, on_refused=refused) as app:
        with pytest.raises(BrokerRefused):
            app.update("INSERT nonsense")
        app.send("INSERT nonsense")
        app.send("SET", room="ex:kitchen", t=1)
        app.sent()
        assert [row.t for row in app.query("ROOMS")] == [1]
        assert heard.wait(30)
    assert [(text.endswith("INSERT nonsense"), status, well) for text, status, well in told] == [
        (True, 400, True)
    ]


def test_closing_sends_what_waits(profile):
    """A program may end right after its last value."""
    with connect(profile) as app:
        for number in range(50):
            app.send("INSERT DATA { ex:n ex:n ?n }", n=number)
    with connect(profile) as app:
        assert len(app.query("SELECT ?n { ex:n ex:n ?n }")) == 50
    with pytest.raises(ConnectionLost, match="closed"):
        app.send("CLEAR ALL")


def test_nobody_has_to_be_there_first():
    """Updates and changes wait for a broker that starts later, and go on after a restart."""
    port = str(free_port())
    heard = []
    with connect(
        f"http://127.0.0.1:{port}", settings=QUICK, on_disconnect=heard.append, on_reconnect=heard.append
    ) as app:
        app.send("INSERT DATA { <urn:a> <urn:n> 1 }")
        changes = app.follow("SELECT ?n { <urn:a> <urn:n> ?n }")
        starting = threading.Timer(0.3, lambda: heard.append(RunningBroker.start("--http-port", port)))
        starting.start()
        values = [row.n for row in next(changes).added]
        app.sent()
        while 1 not in values:
            values += [row.n for row in next(changes).added]
        starting.join()
        (broker,) = heard
        broker.stop()
        broker = RunningBroker.start("--http-port", port)
        assert [row.n for row in next(changes).removed] == [1]  # it was in memory only
        assert [type(each) for each in heard[1:]] == [ConnectionLost, type(None)]
    broker.stop()


def test_a_query_waits_no_longer_than_for_an_answer():
    """Then it tells that nobody is there."""
    settings = ClientSettings(timeout_s=0.2, backoff_first_s=0.02)
    with (
        connect(f"http://127.0.0.1:{free_port()}", settings=settings) as app,
        pytest.raises(ConnectionLost, match="can't reach"),
    ):
        app.query("ASK {}")


def test_a_connection_without_a_with_is_told_how_it_goes(broker):
    """As one writes it into a notebook."""
    with pytest.raises(AttributeError, match=r"write `with connect.* as app:`, and `app.query`"):
        connect(broker.http).query("SELECT * {}")
