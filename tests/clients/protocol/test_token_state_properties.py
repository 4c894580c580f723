"""Property tests of a session against a model of a secure broker, with expiring tokens and broken connections."""

from collections import Counter, deque

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule
from pyoxigraph import Literal
from support.examples import examples

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.model import Bindings, BindingsDelta, Failure, Notification, Query, Unsubscribed
from triplewire.broker.wire.subscribe import (
    RenewTokenMessage,
    SubscribeMessage,
    TokenRenewedMessage,
    decode_client_message,
    encode_broker_message,
)
from triplewire.clients.callbacks import (
    Callbacks,
    InitialResultsReceived,
    ResultsChanged,
    SubscriptionEnded,
    SubscriptionFailed,
)
from triplewire.clients.live_query import SubscriptionState
from triplewire.clients.protocol.authorization import BearerToken
from triplewire.clients.protocol.session import STALE_UNSUBSCRIBE_REQUEST_ALIAS, SubscriberSession

QUERIES = ("one", "two", "three")
bags = st.lists(st.tuples(st.integers(0, 3).map(Literal)), max_size=4).map(Counter)
queries = st.sampled_from(QUERIES)


class NumberedTokenSource:
    """A source of numbered tokens. `stale` means that the client's clock considers the last token expired."""

    def __init__(self):
        self.number = 0
        self.stale = True

    def known(self, refused=None):
        text = f"token {self.number}"
        return None if self.stale or text == refused else BearerToken(text)

    def fetch(self, refused):
        known = self.known(refused)
        if known is None:
            self.number += 1
            self.stale = False
            known = BearerToken(f"token {self.number}")
        return known


class SecureBroker:
    """A model of a broker that may suspend subscriptions with expired tokens (`mutes`), and may support renewals."""

    def __init__(self, *, mutes, renews):
        self.mutes, self.renews = mutes, renews
        self.results = {query: Counter() for query in QUERIES}
        self.subscriptions = {}  # by spuid: query, alias, last results sent, sequence number
        self.muted = False
        self.min_valid_token = 1  # the lowest valid token number
        self.to_client = deque()
        self.created_count = 0
        self.refused_unsubscribes = 0  # refused unsubscribes, which the client does not repeat

    def send(self, message):
        self.to_client.append(encode_broker_message(message))

    def receive(self, text):
        try:
            message = decode_client_message(text)
        except ValueError:
            message = None
        if message is None or (isinstance(message, RenewTokenMessage) and not self.renews):
            self.send(Failure("unsupported", 400, "what?"))
        elif int(message.authorization.split()[1]) < self.min_valid_token:
            self.refused_unsubscribes += message.alias == STALE_UNSUBSCRIBE_REQUEST_ALIAS
            self.send(Failure("invalid_grant", 401, "no", message.alias))
        else:
            self.handle(message)

    def handle(self, message):
        if isinstance(message, SubscribeMessage):
            self.drop_duplicate(message)
        self.release()
        if isinstance(message, SubscribeMessage):
            self.created_count += 1
            spuid, query = f"spuid:{self.created_count}", message.query.sparql
            now = self.results[query]
            self.subscriptions[spuid] = [query, message.alias, now, 0]
            self.send(
                Notification(spuid, message.alias, 0, BindingsDelta.first(Bindings(("x",), tuple(now.elements()))))
            )
        elif isinstance(message, RenewTokenMessage):
            self.send(TokenRenewedMessage(5, message.alias))
        elif self.subscriptions.pop(message.spuid, None) is None:
            self.send(Failure("sid_not_found", 500, "no such", message.alias))
        else:
            self.send(Unsubscribed(message.spuid))

    def drop_duplicate(self, message):
        if self.muted:
            for spuid, (query, alias, *_) in tuple(self.subscriptions.items()):
                if (query, alias) == (message.query.sparql, message.alias):
                    del self.subscriptions[spuid]

    def release(self):
        self.muted = False
        for spuid in self.subscriptions:
            self.change(spuid)

    def change(self, spuid):
        query, _, last_results, number = record = self.subscriptions[spuid]
        delta = BindingsDelta.between(("x",), last_results, self.results[query])
        if delta and not self.muted:
            record[2:] = self.results[query], number + 1
            self.send(Notification(spuid, None, number + 1, delta))

    def update(self, query, after):
        self.results[query] = after
        for spuid, record in self.subscriptions.items():
            if record[0] == query:
                self.change(spuid)

    def expire_token(self, number):
        self.min_valid_token = number + 1
        if self.mutes and self.subscriptions and not self.muted:
            self.muted = True
            for spuid, (_, alias, *_) in self.subscriptions.items():
                self.send(Failure("invalid_grant", 401, "run out", alias, spuid))

    def drop_subscriptions(self):
        for spuid, (_, alias, *_) in self.subscriptions.items():
            self.send(Failure("subscription_failed", 401, "not renewed in time", alias, spuid))
        self.subscriptions.clear()
        self.muted = False


class EventObserver:
    """The results of a subscription as a user would reconstruct them from its events."""

    def __init__(self):
        self.first = 0
        self.rows = Counter()
        self.ended = False

    def receive(self, event):
        assert not self.ended
        match event:
            case InitialResultsReceived(_, notification):
                self.first += 1
                self.rows = notification.delta.added.copy()
            case ResultsChanged(_, notification):
                assert self.first == 1
                assert notification.delta
                assert notification.delta.removed <= self.rows
                self.rows = notification.delta.apply(self.rows)
            case SubscriptionFailed(_, error):
                raise AssertionError(error)
            case SubscriptionEnded():
                self.ended = True


class RenewalMachine(RuleBasedStateMachine):
    """A state machine that checks that the events add up to the broker's results, and that no subscription fails."""

    @initialize(window=st.integers(1, 3), kind=st.sampled_from(["ours", "ours", "lax", "SEPA"]))
    def begin(self, window, kind):
        self.tokens = NumberedTokenSource()
        self.broker = SecureBroker(mutes=kind == "ours", renews=kind != "SEPA")
        self.session = SubscriberSession(max_in_flight=window, authorization=self.tokens)
        self.to_broker = deque()
        self.observers = {}
        self.leaving = set()
        self.connect()
        for query in QUERIES:
            self.subscribe(query, None)
        self.deliver_all()

    def handle(self, events):
        for event in events:
            self.observers[event.subscription].receive(event)
        self.to_broker.extend(self.session.pop_outgoing_messages())

    @rule(query=queries, alias=st.sampled_from([None, "a", "b"]))
    def subscribe(self, query, alias):
        live = self.session.subscribe(Query(query), alias, Callbacks())
        self.observers[live] = EventObserver()
        self.handle([])

    @precondition(lambda self: self.observers)
    @rule(data=st.data())
    def unsubscribe(self, data):
        live = data.draw(st.sampled_from(list(self.observers)))
        self.leaving.add(live)
        self.handle(self.session.unsubscribe(live))

    @rule(query=queries, after=bags)
    def update(self, query, after):
        self.broker.update(query, after)

    def settled(self):
        """Return whether no message with an old token is in flight. The client gives up after two refusals in a row."""
        present = f"Bearer token {self.tokens.number}"
        return (
            not self.session._aliases_retried_with_new_token
            and not self.session._token_state._refused_renewal_count
            and all(present in text for text in self.to_broker)
            and not any('"status_code": 401' in text for text in self.broker.to_client)
        )

    @precondition(lambda self: self.settled())
    @rule(clocks_agree=st.booleans())
    def expire_token(self, clocks_agree):
        """Expire the token at the broker. The client's clock may or may not agree."""
        self.broker.expire_token(self.tokens.number)
        self.tokens.stale = self.tokens.stale or clocks_agree

    @precondition(lambda self: self.session.is_connected)
    @rule(clocks_agree=st.booleans(), query=queries, after=bags, too_long=st.booleans())
    def expire_token_unnoticed(self, clocks_agree, query, after, too_long):
        """Expire the token while no message is in flight, apply an update, and possibly drop the subscriptions."""
        self.deliver_all()
        self.expire_token(clocks_agree)
        self.broker.update(query, after)
        if too_long and self.broker.muted:
            self.broker.drop_subscriptions()

    @precondition(lambda self: self.broker.muted)
    @rule()
    def wait_too_long(self):
        self.broker.drop_subscriptions()

    @precondition(lambda self: self.session.is_connected)
    @rule()
    def renew_early(self):
        """Renew the token before it expires."""
        self.tokens.stale = True
        self.session.request_new_token()

    @precondition(lambda self: self.session.needs_token)
    @rule()
    def fetch(self):
        self.handle(self.session.handle_fetched_token(self.tokens.fetch(self.session.refused_token)))

    @precondition(lambda self: self.session.is_renewing_token)
    @rule()
    def time_out_renewal(self):
        self.session.handle_token_renewal_unsupported()
        self.handle([])

    @precondition(lambda self: not self.session.is_connected)
    @rule()
    def connect(self):
        self.session.handle_connected()
        self.handle([])

    @precondition(lambda self: self.session.is_connected)
    @rule(really=st.sampled_from([True, False, False]))
    def disconnect(self, really):
        if not really:
            return
        self.broker.subscriptions.clear()
        self.broker.muted = False
        self.broker.to_client.clear()
        self.to_broker.clear()
        self.handle(self.session.handle_disconnected(ConnectionLost("gone")))

    @precondition(lambda self: self.session.is_connected and self.to_broker)
    @rule()
    def deliver_one_to_broker(self):
        self.broker.receive(self.to_broker.popleft())

    @precondition(lambda self: self.session.is_connected and self.broker.to_client)
    @rule()
    def deliver_one_to_client(self):
        self.handle(self.session.handle_broker_message(self.broker.to_client.popleft()))

    @precondition(lambda self: self.session.is_connected)
    @rule()
    def deliver_all(self):
        for _ in range(200):
            while self.to_broker:
                self.deliver_one_to_broker()
            while self.broker.to_client:
                self.deliver_one_to_client()
            if self.session.needs_token:
                self.fetch()
            elif not self.to_broker and not self.broker.to_client:
                break
        assert not self.session.needs_token
        assert not self.session.is_renewing_token
        self.compare()

    def compare(self):
        """Check that the users have the broker's results, once every message has been delivered."""
        for live, observer in self.observers.items():
            assert observer.ended == (live in self.leaving) == (live.state is SubscriptionState.ENDED)
            if not observer.ended:
                assert live.state is SubscriptionState.LIVE
                assert observer.rows == self.broker.results[live.query.sparql]
        surplus = len(self.broker.subscriptions) - sum(live.state is SubscriptionState.LIVE for live in self.observers)
        assert 0 <= surplus <= self.broker.refused_unsubscribes

    @invariant()
    def session_results_match_events(self):
        for live, observer in getattr(self, "observers", {}).items():
            assert observer.first <= 1
            if live.state is SubscriptionState.LIVE:
                assert live.results.rows == observer.rows

    def teardown(self):
        if hasattr(self, "session"):
            if not self.session.is_connected:
                self.connect()
            self.deliver_all()


TestRenewals = RenewalMachine.TestCase
TestRenewals.settings = settings(max_examples=examples(150), stateful_step_count=40, deadline=None)
