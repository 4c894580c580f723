"""The changes that disconnected subscribers share, against a model in which each subscriber knows all past results."""

from __future__ import annotations

import asyncio
import random
import sys
from collections import Counter

import pytest
from pyoxigraph import Literal

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine.resumable import LostConnectionRegistry
from triplewire.broker.model import BindingsDelta, Notification, Unsubscribed
from triplewire.gates.subscribers.delivery_state import ESTIMATED_ROW_BYTES
from triplewire.gates.subscribers.missed_changes import count_changed_rows
from triplewire.gates.subscribers.send_queue import BoundedSendQueue

VARS = ("x",)
QUERIES = ("a", "b")


def bag(*values):
    return Counter((Literal(value),) for value in values)


def between(before, after):
    return BindingsDelta.between(VARS, before, after)


class Subscriber:
    """A send queue with resumable subscriptions, whose IDs are the names of their queries."""

    def __init__(self, results_by_query, **limits):
        self.queue = BoundedSendQueue(LimitsConfig(**limits))
        self.results = {query: [results] for query, results in results_by_query.items()}  # by sequence number
        self.last_sent = {}
        self.is_lost = False
        for query, results in results_by_query.items():
            self.queue.start_resumable(Notification(query, None, 0, between(Counter(), results)))

    def notify(self, query, delta):
        self.results[query].append(delta.apply(self.results[query][-1]))
        self.queue.put(Notification(query, None, len(self.results[query]) - 1, delta))

    async def read(self):
        def send(batch):
            self.last_sent.update((message.spuid, message.sequence) for message, _ in batch)

        sending = asyncio.create_task(self.queue.run_send_loop(send))
        while len(self.queue):
            await asyncio.sleep(0)
        sending.cancel()
        await asyncio.wait([sending])

    def leave(self):
        self.queue.mark_lost()
        self.is_lost = True

    def compute_missed_changes(self, query, sequence):
        return between(self.results[query][sequence], self.results[query][-1])

    def count_missed_rows(self):
        return sum(count_changed_rows(self.compute_missed_changes(name, self.last_sent[name])) for name in self.results)


async def connect(results_by_query, **limits):
    subscriber = Subscriber(results_by_query, **limits)
    await subscriber.read()
    return subscriber


class Feed:
    """A query with one value, which each update replaces. It tells which values something else still refers to."""

    def __init__(self):
        self.rows = [(Literal(0),)]
        self.subscribers = []

    async def add_absent_subscriber(self, **limits):
        subscriber = await connect({"a": Counter(self.rows[-1:])}, **limits)
        subscriber.leave()
        self.subscribers.insert(0, subscriber.queue)  # it is notified before those that left earlier
        return subscriber.queue

    def replace_value(self, times):
        for _ in range(times):
            self.rows.append((Literal(len(self.rows)),))
            delta = BindingsDelta(VARS, Counter(self.rows[-1:]), Counter(self.rows[-2:-1]))
            for queue in self.subscribers:
                queue.put(Notification("a", None, len(self.rows), delta))

    def list_retained_values(self):
        unused, *reference_counts = map(sys.getrefcount, [(Literal(-1),), *self.rows])
        return [value for value, count in enumerate(reference_counts) if count > unused + 1]


class Simulation:
    """Random subscribers of two queries. Each action compares their send queues with the results that they know."""

    def __init__(self, seed, max_rows):
        self.rng = random.Random(seed)
        self.max_rows = max_rows
        self.results = {query: bag() for query in QUERIES}
        self.subscribers = []
        self.resumed_count = 0

    def sample_subscribers(self, *, is_lost):
        subscribers = [each for each in self.subscribers if each.is_lost == is_lost and each.results]
        return self.rng.sample(subscribers, min(len(subscribers), self.rng.randint(1, 2)))

    async def join(self):
        if sum(bool(subscriber.results) for subscriber in self.subscribers) < 12:
            results = {query: self.results[query] for query in self.rng.sample(QUERIES, self.rng.randint(1, 2))}
            subscriber = await connect(results, send_queue_coalesced_bytes=self.max_rows * ESTIMATED_ROW_BYTES)
            self.subscribers.insert(self.rng.randint(0, len(self.subscribers)), subscriber)

    async def update(self):
        query = self.rng.choice(QUERIES)
        before = self.results[query]
        kept_rows = self.rng.sample(list(before.elements()), min(before.total(), self.rng.randint(1, 2)))
        after = self.results[query] = Counter(kept_rows) + bag(*self.rng.choices(range(12), k=2))
        delta = between(before, after)
        has_copies = self.rng.random() < 0.05  # as after a rollback
        for subscriber in [each for each in self.subscribers if query in each.results]:
            subscriber.notify(query, between(before, after) if has_copies else delta)
            if not subscriber.is_lost and self.rng.random() < 0.05:
                subscriber.leave()  # with an unsent notification
            if not subscriber.is_lost:
                await subscriber.read()
            elif subscriber.count_missed_rows() > self.max_rows:
                subscriber.results.clear()
            assert subscriber.queue.resumable_subscription_ids == subscriber.results.keys()

    async def leave(self):
        for subscriber in self.sample_subscribers(is_lost=False):
            subscriber.leave()

    async def resume(self):
        for subscriber in self.sample_subscribers(is_lost=True):
            query = self.rng.choice(list(subscriber.results))
            sequence = max(0, subscriber.last_sent[query] - self.rng.randrange(3))
            expected = subscriber.compute_missed_changes(query, sequence)
            assert subscriber.queue.pop_missed_changes(query, sequence) == expected
            del subscriber.results[query]
            self.resumed_count += 1

    async def end(self):
        for subscriber in self.sample_subscribers(is_lost=True):
            query, _ = subscriber.results.popitem()
            subscriber.queue.put(Unsubscribed(query))


@pytest.mark.slow
@pytest.mark.parametrize("max_rows", [10, 13, 30, 10_000])
@pytest.mark.parametrize("seed", range(3))
async def test_missed_changes_and_their_limit_equal_those_of_the_model(seed, max_rows):
    simulation = Simulation(seed, max_rows)
    actions = [simulation.join, simulation.update, simulation.leave, simulation.resume, simulation.end]
    for action in simulation.rng.choices(actions, [4, 6, 4, 2, 0.3], k=500):
        await action()

    assert simulation.resumed_count > 10


async def test_subscribers_that_return_together_get_the_same_object_for_each_sequence_number():
    subscribers = [await connect({"a": bag(0)}) for _ in range(4)]
    for value in range(1, 6):
        delta = between(bag(value - 1), bag(value))
        for subscriber in subscribers:
            subscriber.notify("a", delta)
            if value == 1:
                await subscriber.read()
                subscriber.leave()
    changes = [subscriber.queue.pop_missed_changes("a", index % 2) for index, subscriber in enumerate(subscribers)]

    assert changes[:2] == [between(bag(0), bag(5)), between(bag(1), bag(5))]
    assert changes[0] is changes[2]
    assert changes[1] is changes[3]


async def test_replaced_values_neither_count_against_the_limit_nor_end_the_sharing():
    feed = Feed()
    queues = [await feed.add_absent_subscriber(send_queue_coalesced_bytes=10 * ESTIMATED_ROW_BYTES) for _ in range(2)]
    feed.replace_value(1000)

    assert feed.list_retained_values() == [0, 999, 1000]
    first, second = (queue.pop_missed_changes("a", 0) for queue in queues)
    assert first == between(bag(0), bag(1000))
    assert first is second


async def test_only_the_values_at_which_absent_subscribers_left_are_retained():
    feed = Feed()
    queues = []
    for _ in range(4):
        queues.append(await feed.add_absent_subscriber())
        feed.replace_value(100)
    assert feed.list_retained_values() == [0, 100, 200, 300, 399, 400]

    for index, retained_values in [(1, [0, 200, 300, 399, 400]), (0, [200, 300, 399, 400]), (3, [200, 399, 400])]:
        assert queues[index].pop_missed_changes("a", 0) == between(bag(100 * index), bag(400))
        assert feed.list_retained_values() == retained_values
    queues[2].put(Unsubscribed("a"))
    assert feed.list_retained_values() == []


async def test_dropped_connection_releases_its_missed_changes():
    registry = LostConnectionRegistry(LimitsConfig(resumable=1), asyncio.get_running_loop(), lambda _: None)
    feed = Feed()
    first = await feed.add_absent_subscriber()
    registry.set_subscription_owner("a", 1)
    registry.retain_for_resume(1, first, frozenset("a"))
    feed.replace_value(10)
    await feed.add_absent_subscriber()
    feed.replace_value(10)
    registry.remove_subscriber(1)
    registry.close()

    assert feed.list_retained_values() == [10, 19, 20]
