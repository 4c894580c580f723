"""Tests of the blocking `Subscriber` against a fake broker."""

import asyncio
import multiprocessing
import queue
import subprocess
import sys
import threading
from contextlib import suppress
from random import Random

import pytest
from pyoxigraph import Literal

from triplewire.broker.errors import BrokerRefused, ConnectionLost
from triplewire.broker.model import Failure, Query
from triplewire.clients import ClientSettings, Subscriber, connect
from triplewire.clients.live_query import SubscriptionState
from triplewire.clients.protocol.loop_thread import SHARED_EVENT_LOOP_THREAD

SELECT = "SELECT ?n { <a:b> <a:c> ?n }"
FAST_RECONNECT = ClientSettings(backoff_first_s=0.01, backoff_longest_s=0.05)


class CallbackRecorder:
    """A queue of callback calls. Any attribute is a callback that records its name and argument."""

    def __init__(self):
        self._queue = queue.Queue()

    def __getattr__(self, name):
        return lambda argument: self._queue.put((name, argument))

    def next(self):
        return self._queue.get(timeout=30)

    @property
    def nothing_more(self):
        return self._queue.empty()

    def callbacks(self, *names):
        return {name: getattr(self, name) for name in names}


@pytest.fixture
def recorded():
    return CallbackRecorder()


@pytest.fixture
def subscriber(fake, recorded):
    with Subscriber(
        fake.ws,
        settings=FAST_RECONNECT,
        rng=Random(1),
        on_disconnect=recorded.on_disconnect,
        on_reconnect=recorded.on_reconnect,
    ) as subscriber:
        yield subscriber


def insert(*numbers):
    return f"INSERT DATA {{ <a:b> <a:c> {', '.join(map(str, numbers))} }}"


def rows_with(*numbers):
    return [{"n": Literal(number)} for number in numbers]


def find_callback_thread(subscriber):
    """Subscribe, and return the thread that runs the callbacks."""
    threads = []
    subscriber.subscribe(SELECT, on_first_results=lambda _: threads.append(threading.current_thread()))
    return threads[0]


def test_callbacks_receive_initial_results_and_changes(fake, subscriber, recorded):
    fake.update(insert(1))

    live = subscriber.subscribe(SELECT, **recorded.callbacks("on_first_results", "on_added", "on_removed"))
    assert recorded.next() == ("on_first_results", rows_with(1))
    fake.update(insert(2))
    fake.update("DELETE DATA { <a:b> <a:c> 1 }")

    assert recorded.next() == ("on_added", rows_with(2))
    assert recorded.next() == ("on_removed", rows_with(1))
    assert live.answer == rows_with(2)


def test_subscriptions_share_one_websocket_and_get_their_own_notifications(fake, subscriber, recorded):
    one = subscriber.subscribe(SELECT, alias="n", on_added=recorded.one)
    other = subscriber.subscribe("SELECT ?s { ?s <a:d> ?o }", alias="n", on_added=recorded.other)
    fake.update("INSERT DATA { <a:x> <a:d> 1 }")
    fake.update(insert(1))

    assert recorded.next()[0] == "other"
    assert recorded.next()[0] == "one"
    assert len(fake._sockets) == 1
    assert one.spuid != other.spuid


def test_subscribe_sends_dataset_of_query(fake, subscriber):
    query = Query(SELECT, ("http://g/1",), ("http://g/2",))

    subscriber.subscribe(query)

    assert fake.said[0].query == query


def test_refused_subscribe_raises_without_calling_on_error(fake, subscriber, recorded):
    fake.refusals.append(Failure("parsing failed", 400, "no such word"))

    with pytest.raises(BrokerRefused, match="no such word"):
        subscriber.subscribe("SELEKT", on_error=recorded.on_error)

    assert recorded.nothing_more
    subscriber.subscribe(SELECT)


def test_callbacks_receive_only_the_difference_after_reconnect(fake, subscriber, recorded):
    fake.update(insert(1, 2))
    live = subscriber.subscribe(
        SELECT, **recorded.callbacks("on_first_results", "on_notification", "on_added", "on_removed")
    )
    recorded.next()
    fake.stop()
    assert recorded.next()[0] == "on_disconnect"
    fake.update("DELETE DATA { <a:b> <a:c> 1 } ; " + insert(3))
    fake.start()

    assert recorded.next()[0] == "on_reconnect"
    name, notification = recorded.next()
    assert (name, notification.sequence, notification.spuid) == ("on_notification", 0, live.spuid)
    assert recorded.next() == ("on_removed", rows_with(1))
    assert recorded.next() == ("on_added", rows_with(3))
    fake.update(insert(4))
    assert recorded.next()[0] == "on_notification"
    assert recorded.next() == ("on_added", rows_with(4))


def test_subscribe_while_disconnected_waits_for_reconnect(fake, subscriber, recorded):
    subscriber.subscribe("SELECT ?s { ?s <a:d> ?o }")
    fake.stop()
    recorded.next()
    thread = threading.Thread(target=lambda: subscriber.subscribe(SELECT, on_first_results=recorded.first))
    thread.start()
    fake.start()

    names = {recorded.next()[0], recorded.next()[0]}

    assert names == {"on_reconnect", "first"}
    thread.join(30)


def test_unsubscribe_stops_callbacks_and_removes_subscription_at_broker(fake, subscriber, recorded):
    live = subscriber.subscribe(SELECT, **recorded.callbacks("on_added", "on_unsubscribe"))
    spuid = live.spuid

    subscriber.unsubscribe(live)
    fake.update(insert(1))

    assert recorded.next() == ("on_unsubscribe", spuid)
    assert recorded.nothing_more
    assert fake.subscriptions == 0
    subscriber.unsubscribe(live)


def test_unsubscribe_while_disconnected_completes_immediately(fake, subscriber, recorded):
    live = subscriber.subscribe(SELECT, **recorded.callbacks("on_unsubscribe"))
    fake.stop()
    recorded.next()

    subscriber.unsubscribe(live)

    assert recorded.next()[0] == "on_unsubscribe"
    fake.start()
    recorded.next()
    assert fake.subscriptions == 0


def test_callback_can_subscribe_and_unsubscribe_without_deadlock(fake, subscriber, recorded):
    subscriptions = []

    def resubscribe(_):
        subscriptions.append(subscriber.subscribe("SELECT ?s { ?s <a:d> ?o }", on_first_results=recorded.second))
        subscriber.unsubscribe(subscriptions[0])

    subscriptions.append(subscriber.subscribe(SELECT, on_added=resubscribe, on_unsubscribe=recorded.left))
    fake.update(insert(1))

    assert {recorded.next()[0], recorded.next()[0]} == {"second", "left"}


def test_refused_subscribe_in_callback_calls_on_error(fake, subscriber, recorded):
    fake.update(insert(1))

    def subscribe_invalid_query(_):
        fake.refusals.append(Failure("parsing failed", 400, "no such word"))
        subscriber.subscribe("SELEKT", on_error=recorded.on_error)

    subscriber.subscribe(SELECT, on_first_results=subscribe_invalid_query)

    name, error = recorded.next()
    assert (name, type(error)) == ("on_error", BrokerRefused)


def test_coroutine_function_as_callback_reports_type_error(fake, subscriber, recorded):

    async def coroutine_function(rows):
        raise AssertionError

    subscriber.subscribe(SELECT, on_first_results=coroutine_function, on_error=recorded.on_error)

    name, error = recorded.next()
    assert (name, type(error)) == ("on_error", TypeError)


@pytest.mark.slow
def test_subscribe_times_out_and_subscriber_stays_usable(fake):
    with Subscriber(fake.ws, settings=ClientSettings(timeout_s=1)) as subscriber:
        fake.silent = True
        with pytest.raises(ConnectionLost, match=r"within 1 s|can't connect"):
            subscriber.subscribe(SELECT)
        fake.silent = False
        live = None
        while live is None:
            with suppress(ConnectionLost):  # a busy machine can overrun the timeout
                live = subscriber.subscribe(SELECT)

        assert live.state is SubscriptionState.LIVE


def test_first_connection_failure_raises_and_can_be_retried(fake):
    fake.stop()
    subscriber = Subscriber(fake.ws, settings=FAST_RECONNECT)

    with pytest.raises(ConnectionLost, match="can't connect") as failure:
        subscriber.subscribe(SELECT)
    assert isinstance(failure.value.__cause__, OSError)
    assert failure.value.__cause__.__traceback__ is None
    fake.start()
    subscriber.subscribe(SELECT)

    subscriber.close()


def test_lost_connection_fails_subscriptions_if_reconnect_is_disabled(fake, recorded):
    settings = ClientSettings(reconnect=False)
    with Subscriber(fake.ws, settings=settings) as subscriber:
        live = subscriber.subscribe(SELECT, on_error=recorded.on_error)
        thread = find_callback_thread(subscriber)
        fake.drop()

        assert isinstance(recorded.next()[1], ConnectionLost)
        assert live.state is SubscriptionState.ENDED
        thread.join(30)
        subscriber.subscribe(SELECT)
        assert fake.subscriptions == 1


def test_close_ends_callback_thread_during_reconnect_delay(fake):
    lost = threading.Event()
    settings = ClientSettings(backoff_first_s=3600, backoff_longest_s=3600)
    subscriber = Subscriber(fake.ws, settings=settings, on_disconnect=lambda _: lost.set())
    thread = find_callback_thread(subscriber)
    fake.drop()
    assert lost.wait(30)

    subscriber.close()
    subscriber.close()

    assert not thread.is_alive()
    with pytest.raises(ConnectionLost, match="closed"):
        subscriber.subscribe(SELECT)


def test_callback_can_close_subscriber(fake):
    subscriber = Subscriber(fake.ws, settings=FAST_RECONNECT)

    thread = find_callback_thread(subscriber)

    subscriber.subscribe(SELECT, on_first_results=lambda _: subscriber.close())

    thread.join(30)
    assert not thread.is_alive()


def test_close_fails_pending_subscribe(fake):
    fake.silent = True
    subscriber = Subscriber(fake.ws, settings=FAST_RECONNECT).open()
    raised = []

    def wait():
        try:
            subscriber.subscribe(SELECT)
        except ConnectionLost as error:
            raised.append(str(error))

    thread = threading.Thread(target=wait)
    thread.start()
    fake.until(lambda: fake.said)
    subscriber.close()
    thread.join(30)

    assert raised == ["the subscriber was closed"]


def test_threads_can_share_a_subscriber(fake, subscriber):
    fake.update(insert(1))
    results = []

    def subscribe_repeatedly():
        for _ in range(20):
            live = subscriber.subscribe(SELECT)
            results.append(live.answer)
            subscriber.unsubscribe(live)

    threads = [threading.Thread(target=subscribe_repeatedly) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(30)

    assert results == [rows_with(1)] * 80
    assert fake.subscriptions == 0


def test_subscribe_and_unsubscribe_messages_carry_token(fake):
    with Subscriber(fake.ws, settings=FAST_RECONNECT, authorization=lambda: "secret") as subscriber:
        subscriber.unsubscribe(subscriber.subscribe(SELECT))

    assert [message.authorization for message in fake.said] == ["secret", "secret"]


def test_close_called_on_the_background_event_loop_thread_does_not_deadlock(fake):
    """The garbage collector may finalize a forgotten live graph on any thread."""
    subscriber = Subscriber(fake.ws, settings=FAST_RECONNECT)
    thread = find_callback_thread(subscriber)

    async def collect():
        subscriber.close()

    SHARED_EVENT_LOOP_THREAD.submit(collect()).result(30)

    thread.join(30)
    assert not thread.is_alive()


def test_callbacks_run_in_order_on_one_thread_without_an_event_loop(fake, subscriber):
    calls = []

    def record(rows):
        calls.append((threading.current_thread(), asyncio.run(asyncio.sleep(0, rows))))

    subscriber.subscribe(SELECT, on_first_results=record, on_added=record)
    for number in range(20):
        fake.update(insert(number))
    fake.until(lambda: len(calls) == 21)

    assert [rows for _, rows in calls] == [[], *(rows_with(number) for number in range(20))]
    assert len({thread for thread, _ in calls} - {threading.current_thread()}) == 1


def test_blocked_callback_pauses_notifications_only_for_its_own_subscriber(fake, subscriber, recorded):
    release = threading.Event()
    live = subscriber.subscribe(SELECT, on_added=lambda _: release.wait(30))
    with Subscriber(fake.ws) as other:
        other.subscribe(SELECT, on_added=recorded.on_added)
        for number in range(5):
            fake.update(insert(number))
            assert recorded.next() == ("on_added", rows_with(number))

    assert live.sequence == 1
    release.set()
    fake.until(lambda: live.sequence == 5)


def test_callback_can_use_other_blocking_clients(fake, subscriber, recorded):
    def use_other_clients(_):
        with Subscriber(fake.ws) as other, connect(fake.http) as app:
            app.update(insert(1))
            other.unsubscribe(other.subscribe(SELECT, on_first_results=recorded.other))

    subscriber.subscribe(SELECT, on_first_results=use_other_clients, on_error=recorded.on_error)

    assert recorded.next() == ("other", rows_with(1))
    assert recorded.nothing_more


def test_callback_can_unsubscribe_while_disconnected(fake, subscriber, recorded):
    """`on_unsubscribe` is then called from within the callback."""
    live = subscriber.subscribe(
        SELECT, on_disconnect=lambda _: subscriber.unsubscribe(live), on_unsubscribe=recorded.on_unsubscribe
    )
    fake.drop()

    assert [recorded.next()[0] for _ in range(3)] == ["on_disconnect", "on_unsubscribe", "on_reconnect"]


@pytest.mark.filterwarnings("ignore::pytest.PytestUnhandledThreadExceptionWarning")
def test_sys_exit_in_a_callback_ends_only_its_own_connection(fake, subscriber):
    live = subscriber.subscribe(SELECT, on_added=sys.exit)
    fake.update(insert(1))
    fake.until(lambda: live.state is SubscriptionState.ENDED)

    with Subscriber(fake.ws) as other:
        assert other.subscribe(SELECT).answer == rows_with(1)


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_close_in_a_forked_child_leaves_the_parent_connected(fake, subscriber, recorded):
    subscriber.subscribe(SELECT, on_added=recorded.on_added)
    child = multiprocessing.get_context("fork").Process(target=subscriber.close)
    child.start()
    child.join(30)
    fake.update(insert(1))

    assert child.exitcode == 0
    assert recorded.next() == ("on_added", rows_with(1))


@pytest.mark.slow
def test_thread_can_subscribe_after_the_main_thread_has_ended(fake):
    """Python shuts its thread pools down at that point, and asyncio needs one to resolve a host name."""
    program = f"""
import threading
from triplewire.clients import Subscriber

def work():
    threading.main_thread().join()
    with Subscriber({fake.ws.replace("127.0.0.1", "localhost")!r}) as subscriber:
        print(subscriber.subscribe({SELECT!r}).answer)

threading.Thread(target=work).start()
"""
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)

    assert result.stdout == "[]\n", result.stderr
