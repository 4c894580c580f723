"""Tests of `SubscriberSessionRunner`, stepped by hand without a socket, a clock or an event loop."""

import types
from collections import Counter
from dataclasses import dataclass
from random import Random

import pytest
from pyoxigraph import Literal

from triplewire.broker.errors import BrokerMisbehaved, BrokerRefused, ConnectionLost
from triplewire.broker.model import Bindings, BindingsDelta, Failure, Notification, Query
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.wire.subscribe import (
    RenewTokenMessage,
    TokenRenewedMessage,
    decode_client_message,
    encode_broker_message,
)
from triplewire.clients.callbacks import Callbacks
from triplewire.clients.protocol.authorization import RENEWAL_REQUEST_ALIAS, BearerToken, FetchTokenAction
from triplewire.clients.protocol.session import SubscriberSession
from triplewire.clients.protocol.session_runner import SubscriberSessionRunner

ONE, TWO = (Literal(1),), (Literal(2),)
LOST = ConnectionLost("gone")


@dataclass
class Connect:
    """The runner waits for a new socket."""


@dataclass
class Receive:
    """The runner waits for a message."""

    within_s: float | None


@dataclass
class Pause:
    """The runner sleeps."""

    seconds: float


@types.coroutine
def suspend(step):
    """Suspend the runner until the test sends the result of `step`, or throws an error."""
    return (yield step)


class RunnerDriver:
    """A fake socket and event loop for a `SubscriberSessionRunner`.

    `send` and `throw` return what the runner awaits next.
    """

    def __init__(self, *, is_connected=True, on_connection_change=None, **options):
        self.session = SubscriberSession(**options)
        self.recorded, self.sent, self.now = [], [], 0.0
        socket = types.SimpleNamespace(
            send=self._record_message, receive=lambda within_s: suspend(Receive(within_s)), close=self._close
        )

        async def open_socket():
            await suspend(Connect())
            return socket

        runner = SubscriberSessionRunner(
            self.session,
            Backoff(rng=Random(1)),
            open_socket=open_socket,
            run_callback=self._call,
            on_disconnect=on_connection_change or (lambda error: self.recorded.append(("disconnect", error))),
            on_reconnect=on_connection_change or (lambda _: self.recorded.append(("reconnect", None))),
            sleep=lambda seconds: suspend(Pause(seconds)),
            monotonic_clock=lambda: self.now,
        )
        runner.socket = socket if is_connected else None
        self._coroutine = runner.run()

    def subscribe(self, **callbacks):
        return self.session.subscribe(Query("SELECT"), "mine", Callbacks(**callbacks))

    def start(self):
        return self.send(None)

    def send(self, value):
        return self._coroutine.send(value)

    def throw(self, error):
        return self._coroutine.throw(error)

    async def _record_message(self, text):
        self.sent.append(decode_client_message(text))

    async def _close(self):
        pass

    async def _call(self, callback, argument):
        callback(argument)


def initial_results(spuid="spuid:1", *rows):
    return encode_broker_message(Notification(spuid, "mine", 0, BindingsDelta.first(Bindings(("x",), rows))))


def notification(sequence, added=(), removed=(), spuid="spuid:1"):
    return encode_broker_message(
        Notification(spuid, None, sequence, BindingsDelta(("x",), Counter(added), Counter(removed)))
    )


def test_runner_sends_pending_subscribe_and_waits_without_timeout():
    driver = RunnerDriver()
    driver.subscribe()

    assert driver.start() == Receive(None)
    assert [message.alias for message in driver.sent] == ["mine"]


def test_callbacks_are_called_in_message_order():
    driver = RunnerDriver()
    driver.subscribe(
        on_first_results=lambda rows: driver.recorded.append(("first", rows)),
        on_added=lambda rows: driver.recorded.append(("added", rows)),
    )
    driver.start()

    driver.send(initial_results("spuid:1", ONE))
    driver.send(notification(1, [TWO]))

    assert driver.recorded == [("first", [{"x": Literal(1)}]), ("added", [{"x": Literal(2)}])]


def test_lost_connection_is_retried_with_growing_delays():
    driver = RunnerDriver()
    driver.subscribe()
    driver.start()
    driver.send(initial_results())

    pauses = [driver.throw(LOST)]
    for _ in range(8):
        assert driver.send(None) == Connect()
        pauses.append(driver.throw(ConnectionLost("still away")))
    driver.send(None)
    step = driver.send(None)

    waits = [pause.seconds for pause in pauses]
    assert all(0.1 <= wait <= 30 for wait in waits)
    assert waits[-1] > 10 * waits[0]
    assert step == Receive(None)
    assert len(driver.sent) == 2
    assert driver.recorded == [("disconnect", LOST), ("reconnect", None)]


def test_subscription_callbacks_report_disconnect_and_reconnect():
    driver = RunnerDriver()
    driver.subscribe()
    driver.subscribe(on_disconnect=driver.recorded.append, on_reconnect=driver.recorded.append)
    driver.start()
    driver.throw(LOST)
    driver.send(None)
    driver.send(None)
    assert driver.recorded == [("disconnect", LOST), LOST, ("reconnect", None), None]


def test_reconnection_is_logged_at_the_level_of_the_loss(caplog):
    driver = RunnerDriver()
    driver.start()
    driver.throw(LOST)
    driver.send(None)
    driver.send(None)
    assert [record.levelname for record in caplog.records] == ["WARNING", "WARNING"]


def test_callbacks_receive_only_the_difference_after_reconnect():
    driver = RunnerDriver()
    driver.subscribe(
        on_first_results=lambda rows: driver.recorded.append(("first", rows)),
        on_added=lambda rows: driver.recorded.append(("added", rows)),
        on_removed=lambda rows: driver.recorded.append(("removed", rows)),
    )
    driver.start()
    driver.send(initial_results("spuid:1", ONE))
    driver.throw(LOST)
    driver.send(None)
    driver.send(None)
    driver.recorded.clear()

    driver.send(initial_results("spuid:2", TWO))

    assert driver.recorded == [("removed", [{"x": Literal(1)}]), ("added", [{"x": Literal(2)}])]


def test_failing_first_connection_is_retried_repeatedly_but_logged_only_once(caplog):
    driver = RunnerDriver(is_connected=False)
    assert driver.start() == Connect()
    assert isinstance(driver.throw(LOST), Pause)
    assert driver.send(None) == Connect()
    assert isinstance(driver.throw(LOST), Pause)
    assert driver.send(None) == Connect()
    assert driver.send(None) == Receive(None)
    assert caplog.text.count("trying again") == 1


def test_backoff_resets_only_after_a_lasting_connection():
    driver = RunnerDriver()
    driver.start()
    waits = []
    for lasted in [0.0] * 9 + [60.0, 0.0]:
        driver.now += lasted
        waits.append(driver.throw(LOST).seconds)
        driver.send(None)
        assert driver.send(None) == Receive(None)

    assert max(waits[:9]) > 5
    assert waits[9] <= 0.2


def test_invalid_message_causes_reconnect():
    driver = RunnerDriver()
    driver.subscribe()
    driver.start()

    assert isinstance(driver.send("{}"), Pause)
    ((name, error),) = driver.recorded
    assert name == "disconnect"
    assert isinstance(error.__cause__, BrokerMisbehaved)


def test_failing_token_function_causes_reconnect():
    answers = iter([BrokerRefused("unauthorized_client", 401, "no"), "token"])

    def authorization():
        answer = next(answers)
        if isinstance(answer, Exception):
            raise answer
        return answer

    driver = RunnerDriver(authorization=authorization)
    driver.subscribe()

    assert isinstance(driver.start(), Pause)
    driver.send(None)
    driver.send(None)
    assert [message.authorization for message in driver.sent] == ["token"]


def test_callback_exception_is_logged_and_passed_to_on_error(caplog):
    driver = RunnerDriver()

    def fail(rows):
        raise ZeroDivisionError("my own fault")

    driver.subscribe(on_added=fail, on_error=driver.recorded.append, on_removed=driver.recorded.append)
    driver.start()
    driver.send(initial_results())

    step = driver.send(notification(1, [ONE], [TWO]))

    rows, error = driver.recorded
    assert isinstance(error, ZeroDivisionError)
    assert rows == [{"x": Literal(2)}]
    assert step == Receive(None)
    assert "my own fault" in caplog.text


def test_exception_in_on_error_callback_is_logged_and_receiving_continues(caplog):
    driver = RunnerDriver()

    def fail(argument):
        raise ZeroDivisionError(f"about {type(argument).__name__}")

    driver.subscribe(on_added=fail, on_error=fail)
    driver.start()
    driver.send(initial_results())

    assert driver.send(notification(1, [ONE])) == Receive(None)
    assert "about list" in caplog.text
    assert "about ZeroDivisionError" in caplog.text


def test_client_error_in_callback_does_not_end_connection():
    """A callback may use another client, whose errors are of the same classes."""
    driver = RunnerDriver()

    def fail(_):
        raise ConnectionLost("another broker is away")

    driver.subscribe(on_first_results=fail, on_error=driver.recorded.append)
    driver.start()

    assert driver.send(initial_results()) == Receive(None)
    assert [str(error) for error in driver.recorded] == ["another broker is away"]


def test_exception_in_on_disconnect_does_not_prevent_reconnect():
    driver = RunnerDriver(on_connection_change=lambda _: 1 / 0)
    driver.start()

    assert isinstance(driver.throw(LOST), Pause)
    driver.send(None)
    assert driver.send(None) == Receive(None)


def test_resubscribe_at_busy_broker_is_retried_after_delay():
    driver = RunnerDriver()
    driver.subscribe(on_added=driver.recorded.append)
    driver.start()
    driver.send(initial_results())
    driver.throw(LOST)
    driver.send(None)
    driver.send(None)
    busy = encode_broker_message(Failure("too_many_requests", 500, "later", "mine"))

    wait = driver.send(busy)
    driver.now += wait.within_s / 2
    shorter = driver.send(encode_broker_message(Failure("odd", 500, "for nobody", "nobody")))
    sent_count = len(driver.sent)
    after = driver.send(None)

    assert 0.1 <= wait.within_s <= 30
    assert shorter.within_s == pytest.approx(wait.within_s / 2)
    assert (sent_count, len(driver.sent)) == (2, 3)
    assert after == Receive(None)


def test_runner_calls_on_error_and_returns_if_reconnect_is_disabled():
    driver = RunnerDriver(should_reconnect=False)
    driver.subscribe(on_error=driver.recorded.append)
    driver.start()
    driver.send(initial_results())

    with pytest.raises(StopIteration):
        driver.throw(LOST)

    assert driver.recorded == [("disconnect", LOST), LOST]


class FakeTokenSource:
    """A token source that suspends the runner when it fetches a token."""

    def __init__(self, token=None):
        self.cached = token

    def known(self, refused=None):
        return self.cached if self.cached is not None and self.cached.text != refused else None

    async def token_async(self, refused=None):
        return await suspend(FetchTokenAction(self, refused))

    def issue(self, text, renew_at=100.0):
        self.cached = BearerToken(text, renew_at, renew_at + 5)
        return self.cached


def token_expired(alias="mine", spuid="spuid:1", code="invalid_grant"):
    return encode_broker_message(Failure(code, 401, "run out", alias, spuid))


@pytest.fixture
def tokens():
    return FakeTokenSource()


@pytest.fixture
def driver(tokens):
    """Provide a driver with one subscription and the token "one", which is due for renewal at time 100."""
    driver = RunnerDriver(authorization=tokens)
    driver.subscribe(
        on_added=lambda rows: driver.recorded.append(("added", rows)),
        on_error=lambda error: driver.recorded.append(("error", error)),
    )
    assert driver.start() == FetchTokenAction(tokens, None)
    driver.send(tokens.issue("one"))
    driver.step = driver.send(initial_results())
    return driver


def test_token_is_fetched_before_first_subscribe(driver):
    assert [(message.alias, message.authorization) for message in driver.sent] == [("mine", "one")]
    assert driver.step == Receive(100.0)


def test_expiring_token_is_renewed_on_same_connection(driver, tokens):
    tokens.cached, driver.now = None, 100.0
    assert driver.send(None) == FetchTokenAction(tokens, None)

    step = driver.send(tokens.issue("two", 200.0))

    assert driver.sent[1:] == [RenewTokenMessage("two", RENEWAL_REQUEST_ALIAS)]
    assert step == Receive(10.0)
    assert driver.send(encode_broker_message(TokenRenewedMessage(100, RENEWAL_REQUEST_ALIAS))) == Receive(100.0)
    driver.send(notification(1, [TWO]))
    assert driver.recorded == [("added", [{"x": Literal(2)}])]


def test_continuous_notifications_do_not_delay_token_renewal(driver, tokens):
    tokens.cached, driver.now = None, 101.0

    assert driver.send(notification(1, [TWO])) == FetchTokenAction(tokens, None)
    assert driver.recorded == [("added", [{"x": Literal(2)}])]


def test_token_renewed_by_another_client_is_sent_without_fetching(driver, tokens):
    tokens.issue("two", 200.0)
    driver.now = 100.0

    assert driver.send(None) == Receive(10.0)
    assert driver.sent[1:] == [RenewTokenMessage("two", RENEWAL_REQUEST_ALIAS)]


def test_subscription_paused_for_expired_token_continues_after_token_renewal(driver, tokens):
    tokens.cached = None
    assert driver.send(token_expired()) == FetchTokenAction(tokens, None)
    driver.send(tokens.issue("two"))
    driver.send(encode_broker_message(TokenRenewedMessage(100, RENEWAL_REQUEST_ALIAS)))
    driver.send(notification(1, [ONE, TWO]))

    assert [type(message).__name__ for message in driver.sent] == ["SubscribeMessage", "RenewTokenMessage"]
    assert driver.recorded == [("added", [{"x": Literal(1)}, {"x": Literal(2)}])]


def test_repeated_token_expiry_sends_token_renewals_without_resubscribing(driver, tokens):
    for text in ("two", "three", "four"):
        tokens.cached = None
        assert driver.send(token_expired()) == FetchTokenAction(tokens, None)
        driver.send(tokens.issue(text))
        driver.send(encode_broker_message(TokenRenewedMessage(100, RENEWAL_REQUEST_ALIAS)))

    assert driver.sent[1:] == [RenewTokenMessage(text, RENEWAL_REQUEST_ALIAS) for text in ("two", "three", "four")]
    assert driver.recorded == []


def test_late_error_reply_to_token_renewal_does_not_fail_a_pending_resubscribe(driver, tokens):
    tokens.cached, driver.now = None, 100.0
    driver.send(None)
    driver.send(tokens.issue("two", 200.0))
    driver.send(None)

    driver.send(encode_broker_message(Failure("unsupported", 400, "what?")))
    driver.send(initial_results("spuid:2", TWO))

    assert driver.recorded == [("added", [{"x": Literal(2)}])]


def test_subscription_dropped_for_expired_token_is_resubscribed_with_new_token(driver, tokens):
    driver.send(notification(1, [ONE]))
    tokens.cached = None
    driver.send(token_expired())
    assert isinstance(driver.throw(ConnectionLost("no token server")), Receive)
    driver.send(token_expired(code="subscription_failed"))
    assert driver.send(None) == FetchTokenAction(tokens, None)
    driver.send(tokens.issue("two"))

    assert driver.sent[-1].authorization == "two"
    assert driver.sent[-1].query == Query("SELECT")
    driver.send(initial_results("spuid:2", ONE, TWO))
    assert driver.recorded == [("added", [{"x": Literal(1)}]), ("added", [{"x": Literal(2)}])]


@pytest.mark.parametrize("answered", [True, False])
def test_client_resubscribes_with_new_token_if_broker_does_not_support_token_renewal(driver, tokens, answered):
    tokens.cached, driver.now = None, 100.0
    driver.send(None)
    driver.send(tokens.issue("two", 200.0))
    driver.send(encode_broker_message(Failure("unsupported", 400, "what?")) if answered else None)

    _, _, subscribe, unsubscribe = driver.sent
    assert (subscribe.query, subscribe.alias, subscribe.authorization) == (Query("SELECT"), "mine", "two")
    assert (unsubscribe.spuid, unsubscribe.authorization) == ("spuid:1", "two")
    driver.send(notification(1, [ONE]))
    assert driver.send(initial_results("spuid:2", ONE)) == Receive(100.0)
    assert driver.recorded == [("added", [{"x": Literal(1)}])]
    tokens.cached, driver.now = None, 200.0
    driver.send(None)
    driver.send(tokens.issue("three", 300.0))
    assert driver.sent[-1].spuid == "spuid:2"


def test_subscribe_with_refused_token_is_retried_once(tokens):
    driver = RunnerDriver(authorization=tokens)
    tokens.issue("one")
    driver.subscribe(on_error=driver.recorded.append)
    driver.start()

    assert driver.send(token_expired(spuid=None)) == FetchTokenAction(tokens, "one")
    driver.send(tokens.issue("two"))
    assert [message.authorization for message in driver.sent] == ["one", "two"]
    driver.send(token_expired(spuid=None))

    (error,) = driver.recorded
    assert (error.code, error.status) == ("invalid_grant", 401)


def test_refused_token_is_not_sent_again(tokens):
    driver = RunnerDriver(authorization=lambda: "only")
    driver.subscribe(on_error=driver.recorded.append)
    driver.start()
    driver.send(token_expired(spuid=None))

    assert [message.authorization for message in driver.sent] == ["only"]
    assert str(driver.recorded[0]).startswith("run out")


def test_token_fetch_is_retried_while_notifications_continue(driver, tokens):
    tokens.cached, driver.now = None, 100.0
    driver.send(None)
    wait = driver.throw(ConnectionLost("away"))
    assert 0.1 <= wait.within_s <= 30
    driver.send(notification(1, [TWO]))
    assert driver.recorded == [("added", [{"x": Literal(2)}])]

    assert driver.send(None) == FetchTokenAction(tokens, None)
    driver.throw(BrokerRefused("overloaded", 503, "later"))
    assert driver.send(None) == FetchTokenAction(tokens, None)
    driver.send(tokens.issue("two", 200.0))

    assert driver.sent[1:] == [RenewTokenMessage("two", RENEWAL_REQUEST_ALIAS)]


def test_refused_token_request_fails_subscriptions_but_keeps_the_connection(driver, tokens):
    tokens.cached, driver.now = None, 100.0
    driver.send(None)
    refusal = BrokerRefused("invalid_client", 401, "revoked")

    assert driver.throw(refusal) == Receive(None)
    assert driver.recorded == [("error", refusal)]


def test_subscriptions_fail_after_three_refused_renewals(driver, tokens):
    tokens.cached, driver.now = None, 100.0
    driver.send(None)
    for number in range(3):
        step = driver.send(tokens.issue(f"token {number}"))
        assert isinstance(step, Receive)
        step = driver.send(encode_broker_message(Failure("invalid_grant", 401, "no", RENEWAL_REQUEST_ALIAS)))
        if number < 2:
            assert step == FetchTokenAction(tokens, f"token {number}")

    ((name, error),) = driver.recorded
    assert (name, error.status) == ("error", 401)


def test_resubscribe_after_reconnect_uses_fresh_token(driver, tokens):
    tokens.cached = None
    driver.throw(LOST)
    driver.send(None)
    assert driver.send(None) == FetchTokenAction(tokens, None)
    driver.send(tokens.issue("two"))

    assert driver.sent[-1].authorization == "two"
    assert driver.sent[-1].resume_point is not None


def test_debug_log_contains_no_token(driver, tokens, caplog):
    caplog.set_level("DEBUG", "triplewire.clients")
    driver.subscribe()
    tokens.cached, driver.now = None, 100.0
    driver.send(notification(1, [TWO]))
    driver.send(tokens.issue("t0ken"))

    assert "renew" in caplog.text
    assert "t0ken" not in caplog.text
