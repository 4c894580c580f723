"""Order, counts, retries and statuses of the Python clients, with real brokers."""

from __future__ import annotations

import asyncio
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace
from queue import SimpleQueue
from urllib.parse import urlsplit

import httpx
import pytest
from support.cutting_proxy import CuttingProxy
from support.running import RunningBroker, RunningOxigraph, free_port
from support.secured import PERMISSIONS, SecuredBroker
from support.waiting import wait_until

from triplewire.clients import Aggregator, AsyncSparqlClient, ConnectionLost, Iri, SparqlClient, Subscriber, connect
from triplewire.clients.connections.asynchronous import create_profile_for_url

NAMES = "SELECT ?name { ?s <urn:name> ?name; <urn:rank> ?rank } ORDER BY ?rank"
SET_RANK = "DELETE { ?s <urn:rank> ?old } INSERT { ?s <urn:rank> ?new } WHERE { ?s <urn:rank> ?old }"
ADD_COMMENT = "INSERT DATA { [] <urn:comment> 1 }"
COMMENTS = "SELECT * { ?s <urn:comment> 1 }"


@pytest.fixture
def app(broker):
    with connect(broker.http) as connection:
        connection.update("DROP ALL")
        for rank, name in enumerate("xyx", 1):
            connection.update(f"INSERT DATA {{ <urn:{rank}> <urn:name> '{name}'; <urn:rank> {rank} }}")
        yield connection


def spell(rows):
    return "".join(row.name for row in rows)


def test_change_of_an_unselected_key_is_yielded_only_if_it_moves_a_row(app):
    changes = app.follow(NAMES)
    first = next(changes)
    assert spell(first.added) == spell(first.rows) == "xyx"
    app.update(SET_RANK, old=2, new=2.5)
    app.update(SET_RANK, old=1, new=10)
    moved = next(changes)
    assert (moved.added, moved.removed, spell(moved.rows)) == ([], [], "yxx")


def test_callbacks_get_a_new_order_without_a_notification(app, broker):
    calls = SimpleQueue()
    with Subscriber(broker.ws) as subscriber:
        callbacks = dict.fromkeys(["on_first_results", "on_notification", "on_status_changed"], calls.put)
        live = subscriber.subscribe(NAMES, on_reordered=lambda _: calls.put(spell(live.rows)), **callbacks)
        app.update(SET_RANK, old=1, new=10)
        assert [row["name"].value for row in calls.get(timeout=30)] == ["x", "y", "x"]
        assert [calls.get(timeout=30), calls.get(timeout=30)] == ["live", "yxx"]


def test_live_rows_include_an_update_whose_counts_show_a_lost_compare_and_set(app):
    with app.live(NAMES) as live:
        assert app.update(SET_RANK, old=3, new=0) == (1, 1)
        assert spell(live.rows) == "xxy" or live.status == "behind"
        with app.batch() as batch:
            batch.add(SET_RANK, old=3, new=5)
        assert batch.counts == (0, 0)


def test_tied_row_keeps_its_place_when_a_later_column_changes(app):
    changes = app.follow("SELECT ?s ?rank { ?s <urn:name> ?name; <urn:rank> ?rank } ORDER BY ?name")
    next(changes)
    app.update(SET_RANK, s=Iri("urn:1"), new=9)
    assert [row.rank for row in next(changes).rows] == [9, 3, 2]


def test_large_change_keeps_the_order(app):
    changes = app.follow("SELECT ?n { ?s <urn:n> ?n } ORDER BY DESC(?n)")
    next(changes)
    app.update(f"INSERT DATA {{ <urn:s> <urn:n> {', '.join(map(str, range(1500)))} }}")
    assert [row.n for row in next(changes).rows] == list(reversed(range(1500)))


def cut_first_response(url):
    proxy = CuttingProxy(lambda _: urlsplit(url).port)
    proxy.should_cut = lambda data: data.startswith(b"HTTP/") and not proxy.cut_count
    return proxy


async def test_update_whose_response_is_lost_is_applied_once_and_counted(broker, quick):
    async with cut_first_response(broker.http) as proxy, AsyncSparqlClient(proxy.url, settings=quick) as client:
        assert await client.update(ADD_COMMENT, retry=True) == (1, 0)
        assert len(await client.rows(COMMENTS)) == proxy.cut_count == 1


async def test_update_is_not_repeated_at_a_server_that_ignores_keys(oxigraph, quick):
    async with cut_first_response(oxigraph.url) as proxy, AsyncSparqlClient(proxy.url, settings=quick) as client:
        with pytest.raises(ConnectionLost):
            await client.update(ADD_COMMENT, retry=True)
        assert len(await client.rows(COMMENTS)) == 1


async def test_concurrent_retried_updates_do_not_refuse_each_other(broker):
    async with AsyncSparqlClient(broker.http) as client:
        updates = (client.update("INSERT DATA { [] <urn:p> 1 }", retry=True) for _ in range(20))
        assert await asyncio.gather(*updates) == [(1, 0)] * 20


def test_retries_end_after_the_timeout(quick):
    client = SparqlClient(f"http://127.0.0.1:{free_port()}", settings=replace(quick, timeout_s=0.2))
    with client, pytest.raises(ConnectionLost):
        client.update(ADD_COMMENT, retry=True)


@pytest.mark.slow
def test_aggregator_outlasts_a_restart_during_its_callback(tmp_path, quick):
    arguments = f"--set=http.port={free_port()}", "--data", str(tmp_path)
    broker = RunningBroker.start(*arguments, memory=False)
    outcomes = SimpleQueue()

    def kill_broker_and_update(_):
        broker.kill()
        outcomes.put("killed")
        outcomes.put(aggregator.update())

    profile = create_profile_for_url(broker.http)
    callbacks = {"on_added": kill_broker_and_update, "on_error": outcomes.put}
    with Aggregator(profile, NAMES, ADD_COMMENT, settings=quick, **callbacks) as aggregator, connect(profile) as app:
        aggregator.subscribe()
        app.send("INSERT DATA { <urn:s> <urn:name> 'x'; <urn:rank> 1 }")
        assert outcomes.get(timeout=30) == "killed"
        restarted = RunningBroker.start(*arguments, memory=False)
        try:
            assert outcomes.get(timeout=30) == (1, 0)
            app.flush()
            assert len(app.query(COMMENTS)) == 1
        finally:
            restarted.stop()


@pytest.mark.slow
def test_subscription_outlasts_a_slow_token_refresh_and_new_rights(tmp_path, quick):
    with SecuredBroker(tmp_path) as secured:
        token, calls = secured.token("some"), []

        def get_token():
            calls.append(token)
            return token

        settings = replace(quick, verify=False)
        with (
            connect(secured.running.https, settings=settings, authorization=get_token) as app,
            app.live("SELECT ?n { GRAPH ?g { ?s ?p ?n } } ORDER BY ?n") as live,
        ):
            update = "INSERT DATA { GRAPH <g> { <s> <p> 2 } GRAPH <hidden> { <s> <p> 1 } }"
            assert app.update(update) == (1, 0)
            new_token = secured.token("some")
            calls.clear()
            secured.http.post("/oauth/revoke", data={"token": token}, auth=("some", secured.secret("some")))
            wait_until(lambda: len(calls) > 3)
            assert (live.status, live.rows) == ("offline", [{"n": 2}])
            token = new_token
            wait_until(lambda: live.status == "live")
            secured.permissions.write_text(PERMISSIONS.replace('read = ["http://localhost/g"]', 'read = ["*"]'))
            secured.running.process.send_signal(signal.SIGHUP)
            wait_until(lambda: (live.status, live.rows) == ("live", [{"n": 1}, {"n": 2}]))


@pytest.mark.slow
def test_ordered_subscription_waits_for_a_remote_store(quick):
    port = free_port()
    settings = (f"--set=store.{kind}_endpoint=http://127.0.0.1:{port}/{kind}" for kind in ("query", "update"))
    with ExitStack() as stack:
        broker = RunningBroker.start(*settings, memory=False)
        stack.callback(broker.stop)
        pool = stack.enter_context(ThreadPoolExecutor())
        app = stack.enter_context(connect(broker.http, settings=quick))
        changes = app.follow(NAMES.replace("SELECT", "SELECT DISTINCT"))
        first_change = pool.submit(next, changes)
        wait_until(lambda: httpx.get(f"{broker.http}/health").json()["failed"])
        stack.callback(RunningOxigraph.start(port=port).stop)
        assert first_change.result(30).rows == []
        app.update("INSERT DATA { <urn:1> <urn:name> 'x'; <urn:rank> 2 . <urn:2> <urn:name> 'y'; <urn:rank> 1, 3 }")
        assert spell(next(changes).rows) == "yx"
        assert app.update(SET_RANK, old=1, new=4) is None
        assert spell(next(changes).rows) == "xy"
