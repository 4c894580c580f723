"""Property tests of a session against a model of a broker, with the real codec and connections that break."""

from collections import Counter, deque

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule
from pyoxigraph import BlankNode, Literal
from support.examples import examples

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.model import Bindings, BindingsDelta, Failure, Notification, Query, Unsubscribed
from triplewire.broker.wire.subscribe import SubscribeMessage, decode_client_message, encode_broker_message
from triplewire.clients.callbacks import (
    Callbacks,
    InitialResultsReceived,
    ResultsChanged,
    SubscriptionEnded,
    SubscriptionFailed,
)
from triplewire.clients.live_query import SubscriptionState
from triplewire.clients.protocol.session import SubscriberSession

QUERIES = ("one", "two", "three")
terms = st.one_of(st.none(), st.integers(0, 2).map(Literal), st.sampled_from("ab").map(BlankNode))
bags = st.lists(st.tuples(terms, terms), max_size=5).map(Counter)
queries = st.sampled_from(QUERIES)


class ModelBroker:
    """A model of a broker: the results of each query, and the subscriptions of one connection.

    Messages wait in a queue.
    """

    def __init__(self):
        self.results = {query: Counter() for query in QUERIES}
        self.subscriptions = {}
        self.lost = {}  # subscriptions of lost connections: the query, and the results at each sequence number
        self.to_client = deque()
        self.busy = 0
        self.created_count = 0

    def receive(self, text):
        message = decode_client_message(text)
        if not isinstance(message, SubscribeMessage):
            self.subscriptions.pop(message.spuid)
            self.send(Unsubscribed(message.spuid))
        elif self.busy:
            self.busy -= 1
            self.send(Failure("too_many_requests", 500, "later", message.alias))
        elif message.resume_point is not None and message.resume_point.spuid in self.lost:
            self.resume(message.resume_point, message.alias)
        else:
            self.created_count += 1
            spuid, query = f"spuid:{self.created_count}", message.query.sparql
            self.subscriptions[spuid] = [query, [self.results[query]]]
            rows = tuple(self.results[query].elements())
            self.send(Notification(spuid, message.alias, 0, BindingsDelta.first(Bindings(("x", "y"), rows))))

    def resume(self, resume, alias):
        query, past_results = self.lost.pop(resume.spuid)
        assert 0 <= resume.last_sequence_number < len(past_results)
        missed = BindingsDelta.between(("x", "y"), past_results[resume.last_sequence_number], self.results[query])
        self.subscriptions[resume.spuid] = [
            query,
            [*past_results[: resume.last_sequence_number + 1], self.results[query]],
        ]
        self.send(Notification(resume.spuid, alias, resume.last_sequence_number + 1, missed))

    def change(self, query, after):
        delta = BindingsDelta.between(("x", "y"), self.results[query], after)
        self.results[query] = after
        for spuid, record in self.subscriptions.items():
            if record[0] == query and delta:
                record[1].append(after)
                self.send(Notification(spuid, None, len(record[1]) - 1, delta))

    def send(self, message):
        self.to_client.append(encode_broker_message(message))

    def hang_up(self, keeps):
        self.lost = self.subscriptions | self.lost if keeps else {}
        self.subscriptions = {}
        self.to_client.clear()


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
                delta = notification.delta
                assert self.first == 1, "a change before the first results"
                assert delta, "an empty change"
                assert not delta.added & delta.removed
                assert delta.removed <= self.rows, "rows left that were never there"
                self.rows = delta.apply(self.rows)
            case SubscriptionEnded() | SubscriptionFailed():
                self.ended = True


class ReconnectionMachine(RuleBasedStateMachine):
    """A state machine in which the events add up to the broker's results, despite updates and lost connections."""

    @initialize(window=st.integers(1, 3))
    def begin(self, window):
        self.broker = ModelBroker()
        self.session = SubscriberSession(max_in_flight=window)
        self.to_broker = deque()
        self.observers = {}
        self.leaving = set()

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
        self.broker.change(query, after)

    @rule(times=st.integers(1, 2))
    def be_busy(self, times):
        self.broker.busy = times

    @precondition(lambda self: not self.session.is_connected)
    @rule()
    def connect(self):
        self.session.handle_connected()
        self.handle([])

    @precondition(lambda self: self.session.is_connected)
    @rule(keeps=st.booleans())
    def disconnect(self, keeps):
        """Break the connection. The broker may or may not keep the subscriptions for resuming."""
        self.broker.hang_up(keeps)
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
        for _ in range(100):
            while self.to_broker:
                self.deliver_one_to_broker()
            while self.broker.to_client:
                self.deliver_one_to_client()
            if self.session.has_subscribes_to_retry:
                self.session.retry_subscribe_requests()
                self.handle([])
            if not self.to_broker and not self.broker.to_client and not self.session.has_subscribes_to_retry:
                break
        self.compare()

    def compare(self):
        """Check that the users have the broker's results, once every message has been delivered."""
        for live, observer in self.observers.items():
            assert observer.ended == (live.state is SubscriptionState.ENDED)
            if live in self.leaving:
                assert live.state is SubscriptionState.ENDED
            elif not observer.ended:
                assert live.state is SubscriptionState.LIVE
                assert observer.first == 1
                assert observer.rows == self.broker.results[live.query.sparql]
        assert len(self.broker.subscriptions) == sum(live.state is SubscriptionState.LIVE for live in self.observers)

    @invariant()
    def session_results_match_events(self):
        """Check that the session's results equal those reconstructed from events, even with messages in flight."""
        for live, observer in getattr(self, "observers", {}).items():
            assert observer.first <= 1
            if live.state is SubscriptionState.LIVE:
                assert live.results.rows == observer.rows

    def teardown(self):
        if hasattr(self, "session") and not self.session.is_connected:
            self.connect()
        if hasattr(self, "session"):
            self.deliver_all()


TestReconnections = ReconnectionMachine.TestCase
TestReconnections.settings = settings(max_examples=examples(150), stateful_step_count=40, deadline=None)
