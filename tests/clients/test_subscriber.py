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
from triplewire.clients.live_query import State
from triplewire.clients.protocol.loop_thread import LOOP

SELECT = "SELECT ?n { <a:b> <a:c> ?n }"
QUICK = ClientSettings(backoff_first_s=0.01, backoff_longest_s=0.05)


class Heard:
    """What callbacks were told, in order."""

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
def heard():
    return Heard()


@pytest.fixture
def subscriber(fake, heard):
    with Subscriber(
        fake.ws,
        settings=QUICK,
        rng=Random(1),
        on_disconnect=heard.on_disconnect,
        on_reconnect=heard.on_reconnect,
    ) as subscriber:
        yield subscriber


def insert(*numbers):
    return f"INSERT DATA {{ <a:b> <a:c> {', '.join(map(str, numbers))} }}"


def ns(*numbers):
    return [{"n": Literal(number)} for number in numbers]


def find_callback_thread(subscriber):
    """Subscribe, and return the thread that runs the callbacks."""
    threads = []
    subscriber.subscribe(SELECT, on_first_results=lambda _: threads.append(threading.current_thread()))
    return threads[0]


def test_first_results_and_changes_are_called_back(fake, subscriber, heard):
    """First results before `subscribe` returns."""
    fake.update(insert(1))

    live = subscriber.subscribe(SELECT, **heard.callbacks("on_first_results", "on_added", "on_removed"))
    assert heard.next() == ("on_first_results", ns(1))
    fake.update(insert(2))
    fake.update("DELETE DATA { <a:b> <a:c> 1 }")

    assert heard.next() == ("on_added", ns(2))
    assert heard.next() == ("on_removed", ns(1))
    assert live.answer == ns(2)


def test_many_live_queries_share_one_socket(fake, subscriber, heard):
    """Each hears its own."""
    one = subscriber.subscribe(SELECT, alias="n", on_added=heard.one)
    other = subscriber.subscribe("SELECT ?s { ?s <a:d> ?o }", alias="n", on_added=heard.other)
    fake.update("INSERT DATA { <a:x> <a:d> 1 }")
    fake.update(insert(1))

    assert heard.next()[0] == "other"
    assert heard.next()[0] == "one"
    assert len(fake._sockets) == 1
    assert one.spuid != other.spuid


def test_a_query_brings_its_dataset(fake, subscriber):
    """As the protocol has it."""
    query = Query(SELECT, ("http://g/1",), ("http://g/2",))

    subscriber.subscribe(query)

    assert fake.said[0].query == query


def test_a_refused_subscribe_raises(fake, subscriber, heard):
    """Where it was asked for, and nowhere else."""
    fake.refusals.append(Failure("parsing failed", 400, "no such word"))

    with pytest.raises(BrokerRefused, match="no such word"):
        subscriber.subscribe("SELEKT", on_error=heard.on_error)

    assert heard.nothing_more
    subscriber.subscribe(SELECT)


def test_after_a_lost_connection_only_the_difference_is_called_back(fake, subscriber, heard):
    """What was missed, and what comes after."""
    fake.update(insert(1, 2))
    live = subscriber.subscribe(
        SELECT, **heard.callbacks("on_first_results", "on_notification", "on_added", "on_removed")
    )
    heard.next()
    fake.stop()
    assert heard.next()[0] == "on_disconnect"
    fake.update("DELETE DATA { <a:b> <a:c> 1 } ; " + insert(3))
    fake.start()

    assert heard.next()[0] == "on_reconnect"
    name, notification = heard.next()
    assert (name, notification.sequence, notification.spuid) == ("on_notification", 0, live.spuid)
    assert heard.next() == ("on_removed", ns(1))
    assert heard.next() == ("on_added", ns(3))
    fake.update(insert(4))
    assert heard.next()[0] == "on_notification"
    assert heard.next() == ("on_added", ns(4))


def test_what_is_subscribed_while_the_broker_is_away_waits_for_it(fake, subscriber, heard):
    """Once it was there."""
    subscriber.subscribe("SELECT ?s { ?s <a:d> ?o }")
    fake.stop()
    heard.next()
    done = threading.Thread(target=lambda: subscriber.subscribe(SELECT, on_first_results=heard.first))
    done.start()
    fake.start()

    names = {heard.next()[0], heard.next()[0]}

    assert names == {"on_reconnect", "first"}
    done.join(30)


def test_an_unsubscribed_query_is_told_no_more(fake, subscriber, heard):
    """And the broker no longer holds it."""
    live = subscriber.subscribe(SELECT, **heard.callbacks("on_added", "on_unsubscribe"))
    spuid = live.spuid

    subscriber.unsubscribe(live)
    fake.update(insert(1))

    assert heard.next() == ("on_unsubscribe", spuid)
    assert heard.nothing_more
    assert fake.subscriptions == 0
    subscriber.unsubscribe(live)


def test_unsubscribing_while_the_broker_is_away_is_done_at_once(fake, subscriber, heard):
    """The subscription has gone with the connection."""
    live = subscriber.subscribe(SELECT, **heard.callbacks("on_unsubscribe"))
    fake.stop()
    heard.next()

    subscriber.unsubscribe(live)

    assert heard.next()[0] == "on_unsubscribe"
    fake.start()
    heard.next()
    assert fake.subscriptions == 0


def test_callbacks_may_subscribe_and_unsubscribe(fake, subscriber, heard):
    """They do not wait for what only they could let happen."""
    lives = []

    def more(_):
        lives.append(subscriber.subscribe("SELECT ?s { ?s <a:d> ?o }", on_first_results=heard.second))
        subscriber.unsubscribe(lives[0])

    lives.append(subscriber.subscribe(SELECT, on_added=more, on_unsubscribe=heard.left))
    fake.update(insert(1))

    assert {heard.next()[0], heard.next()[0]} == {"second", "left"}


def test_what_a_callback_subscribes_in_vain_goes_to_on_error(fake, subscriber, heard):
    """It could not be raised."""
    fake.update(insert(1))

    def more(_):
        fake.refusals.append(Failure("parsing failed", 400, "no such word"))
        subscriber.subscribe("SELEKT", on_error=heard.on_error)

    subscriber.subscribe(SELECT, on_first_results=more)

    name, error = heard.next()
    assert (name, type(error)) == ("on_error", BrokerRefused)


def test_a_coroutine_function_is_no_callback_here(fake, subscriber, heard):
    """It would never run."""

    async def later(rows):
        raise AssertionError

    subscriber.subscribe(SELECT, on_first_results=later, on_error=heard.on_error)

    name, error = heard.next()
    assert (name, type(error)) == ("on_error", TypeError)


def test_a_silent_broker_is_not_waited_for_for_ever(fake):
    """Nor is the subscription left behind."""
    with Subscriber(fake.ws, settings=ClientSettings(timeout_s=1)) as subscriber:
        fake.silent = True
        with pytest.raises(ConnectionLost, match=r"within 1 s|can't connect"):
            subscriber.subscribe(SELECT)
        fake.silent = False
        live = None
        while live is None:
            with suppress(ConnectionLost):  # a busy machine can overrun the timeout
                live = subscriber.subscribe(SELECT)

        assert live.state is State.LIVE


def test_a_broker_that_was_never_there_is_told_at_once(fake):
    """And may be there the next time."""
    fake.stop()
    subscriber = Subscriber(fake.ws, settings=QUICK)

    with pytest.raises(ConnectionLost, match="can't connect"):
        subscriber.subscribe(SELECT)
    fake.start()
    subscriber.subscribe(SELECT)

    subscriber.close()


def test_without_reconnection_a_lost_connection_ends_everything(fake, heard):
    """By on_error; a later subscribe begins anew."""
    settings = ClientSettings(reconnect=False)
    with Subscriber(fake.ws, settings=settings) as subscriber:
        live = subscriber.subscribe(SELECT, on_error=heard.on_error)
        thread = find_callback_thread(subscriber)
        fake.drop()

        assert isinstance(heard.next()[1], ConnectionLost)
        assert live.state is State.ENDED
        thread.join(30)
        subscriber.subscribe(SELECT)
        assert fake.subscriptions == 1


def test_closing_ends_the_thread_and_the_connection(fake):
    """Also while it waits to connect again."""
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


def test_a_callback_may_close(fake):
    """It does not wait for itself."""
    subscriber = Subscriber(fake.ws, settings=QUICK)

    thread = find_callback_thread(subscriber)

    subscriber.subscribe(SELECT, on_first_results=lambda _: subscriber.close())

    thread.join(30)
    assert not thread.is_alive()


def test_closing_lets_go_whoever_waits(fake):
    """With an error."""
    fake.silent = True
    subscriber = Subscriber(fake.ws, settings=QUICK).open()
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


def test_threads_may_share_one(fake, subscriber):
    """Each gets its own answer."""
    fake.update(insert(1))
    lives = []

    def many():
        for _ in range(20):
            live = subscriber.subscribe(SELECT)
            lives.append(live.answer)
            subscriber.unsubscribe(live)

    threads = [threading.Thread(target=many) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(30)

    assert lives == [ns(1)] * 80
    assert fake.subscriptions == 0


def test_the_token_goes_into_each_message(fake):
    """Where SEPA's clients put it."""
    with Subscriber(fake.ws, settings=QUICK, authorization=lambda: "secret") as subscriber:
        subscriber.unsubscribe(subscriber.subscribe(SELECT))

    assert [message.authorization for message in fake.said] == ["secret", "secret"]


def test_close_on_the_shared_loop_does_not_deadlock(fake):
    """The garbage collector may finalize a forgotten live graph on any thread."""
    subscriber = Subscriber(fake.ws, settings=QUICK)
    thread = find_callback_thread(subscriber)

    async def collect():
        subscriber.close()

    LOOP.begin(collect()).result(30)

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

    assert [rows for _, rows in calls] == [[], *(ns(number) for number in range(20))]
    assert len({thread for thread, _ in calls} - {threading.current_thread()}) == 1


def test_blocked_callback_stops_reading_but_not_other_subscribers(fake, subscriber, heard):
    release = threading.Event()
    live = subscriber.subscribe(SELECT, on_added=lambda _: release.wait(30))
    with Subscriber(fake.ws) as other:
        other.subscribe(SELECT, on_added=heard.on_added)
        for number in range(5):
            fake.update(insert(number))
            assert heard.next() == ("on_added", ns(number))

    assert live.sequence == 1
    release.set()
    fake.until(lambda: live.sequence == 5)


def test_callback_can_use_other_blocking_clients(fake, subscriber, heard):
    def use_other_clients(_):
        with Subscriber(fake.ws) as other, connect(fake.http) as app:
            app.update(insert(1))
            other.unsubscribe(other.subscribe(SELECT, on_first_results=heard.other))

    subscriber.subscribe(SELECT, on_first_results=use_other_clients, on_error=heard.on_error)

    assert heard.next() == ("other", ns(1))
    assert heard.nothing_more


def test_callback_can_unsubscribe_while_disconnected(fake, subscriber, heard):
    """`on_unsubscribe` is then called from within the callback."""
    live = subscriber.subscribe(
        SELECT, on_disconnect=lambda _: subscriber.unsubscribe(live), on_unsubscribe=heard.on_unsubscribe
    )
    fake.drop()

    assert [heard.next()[0] for _ in range(3)] == ["on_disconnect", "on_unsubscribe", "on_reconnect"]


@pytest.mark.filterwarnings("ignore::pytest.PytestUnhandledThreadExceptionWarning")
def test_sys_exit_in_a_callback_ends_only_its_own_connection(fake, subscriber):
    live = subscriber.subscribe(SELECT, on_added=sys.exit)
    fake.update(insert(1))
    fake.until(lambda: live.state is State.ENDED)

    with Subscriber(fake.ws) as other:
        assert other.subscribe(SELECT).answer == ns(1)


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_close_in_a_forked_child_leaves_the_parent_connected(fake, subscriber, heard):
    subscriber.subscribe(SELECT, on_added=heard.on_added)
    child = multiprocessing.get_context("fork").Process(target=subscriber.close)
    child.start()
    child.join(30)
    fake.update(insert(1))

    assert child.exitcode == 0
    assert heard.next() == ("on_added", ns(1))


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
