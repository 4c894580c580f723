"""A blocking connection makes requests on the calling thread, and keeps all promises while it does."""

from __future__ import annotations

import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from random import Random
from urllib.parse import urlsplit

import pytest
from support.cutting_proxy import CuttingProxy
from support.waiting import wait_until

from triplewire.clients import BrokerRefused, ClientError, ConnectionLost, connect
from triplewire.clients.connections.outbox_file import OutboxFile
from triplewire.clients.protocol.loop_thread import EventLoopThread

APPEND = "INSERT { [] <urn:item> ?item; <urn:place> ?n } WHERE { SELECT (COUNT(*) AS ?n) { ?s <urn:place> ?any } }"
ITEMS = "SELECT ?item { ?s <urn:item> ?item; <urn:place> ?n } ORDER BY ?n"
PROXY_LOOP = EventLoopThread()


@pytest.fixture
def settings(quick):
    """Settings with which only the checks for silence can end a wait."""
    return replace(quick, check_after_s=0.1, timeout_s=3600, ping_timeout_s=3600)


@pytest.fixture
def proxy(empty_broker):
    proxy = PROXY_LOOP.run(CuttingProxy(lambda _: urlsplit(empty_broker.http).port).__aenter__())
    yield proxy
    PROXY_LOOP.run(proxy.__aexit__())


def list_items(app):
    return [row.item for row in app.query(ITEMS)]


def warm_up(app):
    """Send updates until the calling thread has a connection. The first shows that the broker recognizes retries."""
    for _ in range(3):
        app.update("INSERT DATA {}")
        # The caller can continue before the sender is idle, and its next update would then go through the event loop.
        wait_until(lambda: app._async_connection._update_sender._is_idle)


def test_updates_and_queries_run_on_the_calling_thread(empty_broker):
    threads = []
    with connect(empty_broker.http, authorization=lambda: threads.append(threading.current_thread())) as app:
        warm_up(app)
        threads.clear()
        assert app.update(APPEND, item=0) == (2, 0)
        assert list_items(app) == [0]
        assert (threads, app.unsaved_count) == ([threading.current_thread()] * 2, 0)


def test_refused_update_raises_and_does_not_hold_up_the_next(proxy):
    with connect(proxy.url) as app:
        warm_up(app)
        with pytest.raises(BrokerRefused):
            app.update("CLEAR NONSENSE")
        assert (app.update(APPEND, item=0), proxy.post_count) == ((2, 0), 5)


def test_update_on_a_silent_connection_is_repeated(proxy, settings):
    with connect(proxy.url, settings=settings) as app:
        warm_up(app)
        proxy.silence()
        assert app.update(APPEND, item=0) == (2, 0)
        assert list_items(app) == [0]


def test_query_is_repeated_when_the_websocket_notices_the_silence(proxy, settings):
    with connect(proxy.url, settings=settings) as app, app.live(ITEMS):
        app.query(ITEMS)
        proxy.silence()
        assert list_items(app) == []


def test_slow_update_is_sent_only_once(proxy, settings):
    sent = []
    with connect(proxy.url, settings=settings) as app, ThreadPoolExecutor() as pool:
        warm_up(app)
        proxy.should_cut = sent.append
        proxy.is_flowing.clear()
        update = pool.submit(app.update, APPEND, item=0)
        wait_until(lambda: proxy.post_count >= 6)  # two probes
        PROXY_LOOP.call_soon(proxy.is_flowing.set)
        assert update.result() == (2, 0)
    assert sum(b"<urn:item>" in data for data in sent) == 1


def test_live_rows_include_the_update(empty_broker):
    with connect(empty_broker.http) as app, app.live(ITEMS) as live:
        for item in range(20):
            app.update(APPEND, item=item)
            assert len(live.rows) == item + 1


def test_update_that_is_interrupted_before_it_has_left_is_never_applied(empty_broker):
    interruptions, caller = [], threading.current_thread()

    def get_token():
        if interruptions and threading.current_thread() is caller:  # Ctrl+C reaches no other thread
            raise interruptions.pop()

    with connect(empty_broker.http, authorization=get_token) as app:
        warm_up(app)
        interruptions.append(KeyboardInterrupt())
        with pytest.raises(KeyboardInterrupt):
            app.update(APPEND, item=0)
        app.update(APPEND, item=1)
        assert list_items(app) == [1]


def test_token_function_that_exits_fails_only_its_call(empty_broker):
    token_functions = [sys.exit]
    with connect(empty_broker.http, authorization=lambda: token_functions[-1]()) as app:  # noqa: PLW0108 - it changes
        with pytest.raises(ClientError, match=r"sys\.exit"):
            app.update(APPEND, item=0)
        token_functions.append(lambda: None)
        app.update(APPEND, item=1)
        assert list_items(app) == [1]


def test_callback_that_exits_leaves_the_connection_usable(empty_broker):
    has_exited = threading.Event()

    def exit_program(*_):
        has_exited.set()
        sys.exit()

    with connect(empty_broker.http, on_refused=exit_program) as app:
        app.send("CLEAR NONSENSE")
        wait_until(has_exited.is_set)
        app.update(APPEND, item=0)
        assert list_items(app) == [0]


def test_update_that_is_interrupted_after_it_has_left_is_applied_once_and_in_order(proxy):
    def interrupt():
        wait_until(lambda: proxy.post_count == 4)
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

    previous_handler = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    with connect(proxy.url) as app:
        warm_up(app)
        proxy.is_flowing.clear()
        threading.Thread(target=interrupt).start()
        with pytest.raises(KeyboardInterrupt):
            app.update(APPEND, item=0)
        signal.signal(signal.SIGUSR1, previous_handler)
        assert app.unsaved_count == 1
        PROXY_LOOP.call_soon(proxy.is_flowing.set)
        app.update(APPEND, item=1)
        assert list_items(app) == [0, 1]


@pytest.mark.parametrize(("method", "expected_items"), [("append", [1]), ("remove", [0, 1])])
def test_outbox_file_stays_right_if_a_write_to_it_is_interrupted(
    empty_broker, tmp_path, monkeypatch, method, expected_items
):
    def write_and_interrupt(*arguments, **options):
        monkeypatch.setattr(OutboxFile, method, write)
        write(*arguments, **options)
        raise KeyboardInterrupt

    write = getattr(OutboxFile, method)
    with connect(empty_broker.http, outbox=tmp_path / "outbox") as app:
        warm_up(app)
        monkeypatch.setattr(OutboxFile, method, write_and_interrupt)
        with pytest.raises(KeyboardInterrupt):
            app.update(APPEND, item=0)
        app.send(APPEND, item=1)
        app.flush()
        assert (list_items(app), app.unsaved_count) == (expected_items, 0)


@pytest.mark.parametrize("call", ["update", "send"])
def test_signal_handler_can_use_the_connection_in_the_middle_of_a_call(empty_broker, tmp_path, monkeypatch, call):
    def append_and_signal(*arguments, **options):
        monkeypatch.setattr(OutboxFile, "append", append)
        queued = append(*arguments, **options)
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
        return queued

    append = OutboxFile.append
    counts = []
    previous_handler = signal.signal(signal.SIGUSR1, lambda *_: counts.append(app.update(APPEND, item=1)))
    try:
        with connect(empty_broker.http, outbox=tmp_path / "outbox") as app:
            warm_up(app)
            monkeypatch.setattr(OutboxFile, "append", append_and_signal)
            getattr(app, call)(APPEND, item=0)
            wait_until(lambda: counts)
            assert list_items(app) == [0, 1]
            assert [row.item for row in next(app.follow(ITEMS)).added] == [0, 1]
    finally:
        signal.signal(signal.SIGUSR1, previous_handler)


def test_closing_ends_the_wait_of_another_thread(proxy, quick):
    with ThreadPoolExecutor() as pool:
        with connect(proxy.url, settings=replace(quick, timeout_s=0.3)) as app:
            warm_up(app)
            proxy.is_flowing.clear()
            post_count = proxy.post_count
            update = pool.submit(app.update, APPEND, item=0)
            wait_until(lambda: proxy.post_count > post_count)
        with pytest.raises(ConnectionLost):
            update.result()


@pytest.mark.parametrize("has_file", [False, True])
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 6))])
def test_threads_get_their_updates_applied_once_and_in_order_while_connections_break(
    proxy, quick, tmp_path, seed, has_file
):
    """Refused updates also end some bundles in the middle."""

    def work(thread):
        rng = Random(seed * 10 + thread)
        for item in range(thread * 100, thread * 100 + 25):
            if rng.random() < 0.1:
                with suppress(BrokerRefused):
                    rng.choice([app.send, app.update])("CLEAR NONSENSE")
            if rng.random() < 0.3:
                app.send(APPEND, item=item)
            else:
                assert app.update(APPEND, item=item) == (2, 0)
            threading.Event().wait(rng.choice([0, 0, 0.02]))

    cuts = Random(seed)
    proxy.should_cut = lambda _: cuts.random() < 0.05
    with connect(proxy.url, settings=quick, outbox=tmp_path / "outbox" if has_file else None) as app:
        with ThreadPoolExecutor() as pool:
            list(pool.map(work, range(3)))
        app.flush()
        items = list_items(app)
    for thread in range(3):
        assert [item % 100 for item in items if item // 100 == thread] == list(range(25))
