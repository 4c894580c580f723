"""The bounded send queue of a subscriber, without a network."""

from __future__ import annotations

import asyncio
import json
from collections import Counter

import pytest
from pyoxigraph import Literal
from support.counting import measure_metric_increases
from support.loop_control import run_ready_tasks
from support.outboxes import SPUID, delta_of, drain_outbox, notification, step

from triplewire.broker.config import LimitsConfig
from triplewire.broker.model import BindingsDelta, Failure, Notification, Unsubscribed
from triplewire.broker.telemetry import metrics
from triplewire.broker.wire import results
from triplewire.gates.subscribers.delivery_state import ESTIMATED_ROW_BYTES
from triplewire.gates.subscribers.encoding import MAX_ROWS_ENCODED_ON_EVENT_LOOP
from triplewire.gates.subscribers.send_queue import (
    MAX_BATCH_BYTES,
    BoundedSendQueue,
    ResumedOnAnotherConnection,
    SlowSubscriber,
)


async def test_messages_are_sent_in_order_even_if_some_are_encoded_in_a_thread():
    queue = BoundedSendQueue(LimitsConfig())
    messages = [
        notification(0, delta_of(MAX_ROWS_ENCODED_ON_EVENT_LOOP + 1)),
        Unsubscribed("sepa://subscription/2"),
        notification(1),
        Failure("unsupported", 400, "no"),
        notification(2, delta_of(MAX_ROWS_ENCODED_ON_EVENT_LOOP + 1)),
    ]
    for message in messages:
        queue.put(message)
    queue.finish()

    assert [message for message, _ in await drain_outbox(queue)] == messages


async def test_messages_queued_while_the_send_loop_runs_are_sent_in_order():
    queue = BoundedSendQueue(LimitsConfig())
    running = asyncio.create_task(drain_outbox(queue))
    for sequence in range(3):
        queue.put(notification(sequence))
        await run_ready_tasks()
    queue.finish()

    assert [message.sequence for message, _ in await running] == [0, 1, 2]


async def test_finish_sends_queued_messages_and_accepts_no_more():
    queue = BoundedSendQueue(LimitsConfig())
    queue.put(notification(0))
    queue.finish()
    queue.put(notification(1))

    assert [message.sequence for message, _ in await drain_outbox(queue)] == [0]


async def test_queued_messages_are_sent_in_batches_of_bounded_size():
    queue, batch_lengths = BoundedSendQueue(LimitsConfig()), []
    for sequence in range(900):
        queue.put(notification(sequence))
    queue.finish()
    sent = await drain_outbox(queue, batch_lengths)

    longest = max(len(text) for _, text in sent)
    assert len(sent) == 900
    assert 1 < len(batch_lengths) < 20
    assert all(count * longest < MAX_BATCH_BYTES + 2 * longest for count in batch_lengths)


async def test_queue_yields_to_the_event_loop_even_if_send_never_waits():
    queue, sent, turns = BoundedSendQueue(LimitsConfig()), [], []
    for sequence in range(900):
        queue.put(notification(sequence))
    queue.finish()

    async def others():
        while True:
            turns.append(len(sent))
            await asyncio.sleep(0)

    task = asyncio.create_task(others())
    await queue.run_send_loop(sent.extend)
    task.cancel()
    assert len(sent) == 900
    assert len(set(turns)) > 2


async def test_changes_over_the_message_limit_are_coalesced_into_one_notification():
    queue = BoundedSendQueue(LimitsConfig(send_queue_messages=3))
    for sequence in range(100):
        queue.put(step(sequence))
    queue.finish()

    assert len(queue) == 4
    sent = [message for message, _ in await drain_outbox(queue)]
    assert [message.sequence for message in sent] == [0, 1, 2, 3]
    assert sent[3].delta == BindingsDelta(("x",), Counter([(Literal(99),)]), Counter([(Literal(2),)]))


async def test_changes_that_cancel_out_are_not_sent_and_use_no_sequence_number():
    queue = BoundedSendQueue(LimitsConfig(send_queue_messages=1))
    queue.put(notification(0, delta_of(0)))
    added = delta_of(1)
    queue.put(notification(1, added))
    queue.put(notification(2, BindingsDelta(added.vars, added.removed, added.added)))
    running = asyncio.create_task(drain_outbox(queue))
    await run_ready_tasks()
    queue.put(notification(3))
    queue.finish()

    assert [message.sequence for message, _ in await running] == [0, 1]


async def test_notifications_are_sent_individually_again_once_the_full_queue_has_drained():
    queue = BoundedSendQueue(LimitsConfig(send_queue_messages=2))
    gate = asyncio.Semaphore(0)
    sent = []

    async def send(batch):
        await gate.acquire()
        sent.extend(batch)

    running = asyncio.create_task(queue.run_send_loop(send))
    for sequence in range(1, 11):
        queue.put(step(sequence))
    await asyncio.sleep(0)
    for sequence in range(11, 21):
        queue.put(step(sequence))
        await asyncio.sleep(0)
    gate.release()
    gate.release()
    await run_ready_tasks()
    assert len(sent) == 4
    queue.put(step(21))
    queue.put(step(22))
    queue.finish()
    gate.release()
    await running

    assert [message.sequence for message, _ in sent] == [1, 2, 3, 4, 5, 6]
    assert [len(message.delta.added) for message, _ in sent] == [1] * 6
    assert [next(iter(message.delta.added))[0].value for message, _ in sent] == [
        "1",
        "2",
        "10",
        "20",
        "21",
        "22",
    ]


async def test_initial_results_are_never_coalesced_with_changes():
    queue = BoundedSendQueue(LimitsConfig(send_queue_messages=1))
    queue.put(step(1))
    for spuid in "ab":
        queue.put(notification(0, delta_of(1), spuid))
        queue.put(step(1, spuid))
        queue.put(step(2, spuid))
    queue.finish()

    sent = [(message.spuid, message.sequence) for message, _ in await drain_outbox(queue)]
    assert sent == [(SPUID, 1), ("a", 0), ("a", 1), ("b", 0), ("b", 1)]


async def test_unsubscribed_or_error_message_is_sent_after_the_subscriptions_merged_changes():
    queue = BoundedSendQueue(LimitsConfig(send_queue_messages=1))
    for sequence in range(3):
        for spuid in "ab":
            queue.put(step(sequence, spuid))
    queue.put(Unsubscribed("a"))
    queue.put(Failure("broken", 500, "no", spuid="b"))
    queue.finish()

    sent = [message for message, _ in await drain_outbox(queue)]
    assert sent.index(Unsubscribed("a")) > max(
        index for index, message in enumerate(sent) if isinstance(message, Notification) and message.spuid == "a"
    )
    assert sent[-1] == Failure("broken", 500, "no", spuid="b")


async def test_changes_with_different_variables_are_not_coalesced():
    """A remote endpoint may change the variables of `SELECT *`."""
    queue = BoundedSendQueue(LimitsConfig(send_queue_messages=1))
    queue.put(step(1))
    queue.put(step(2))
    queue.put(Notification(SPUID, None, 3, BindingsDelta(("y", "x"), Counter([(None, None)]), Counter())))
    queue.finish()

    assert [(message.sequence, message.delta.vars) for message, _ in await drain_outbox(queue)] == [
        (1, ("x",)),
        (2, ("x",)),
        (3, ("y", "x")),
    ]


async def test_changes_over_the_byte_limit_are_coalesced():
    """Encoded deltas count with their real size, and others with an estimate."""
    queue = BoundedSendQueue(LimitsConfig(send_queue_bytes=ESTIMATED_ROW_BYTES * 10))
    encoded = delta_of(1)
    encoded.encoded.append(b"x" * (ESTIMATED_ROW_BYTES * 5))
    queue.put(notification(0, delta_of(2)))
    queue.put(notification(1, encoded))
    queue.put(step(2))
    queue.put(step(3))
    queue.put(step(4))
    queue.finish()

    assert [message.sequence for message, _ in await drain_outbox(queue)] == [0, 1, 2]


async def test_queue_overflow_discards_all_messages_and_raises_a_slow_subscriber_error():
    queue = BoundedSendQueue(LimitsConfig(send_queue_messages=2, send_queue_coalesced_bytes=ESTIMATED_ROW_BYTES * 100))
    for sequence in range(1, 50):
        queue.put(notification(sequence, BindingsDelta(("x",), Counter([(Literal(sequence),)]), Counter())))
    assert len(queue) == 3
    for sequence in range(50, 150):
        queue.put(notification(sequence, BindingsDelta(("x",), Counter([(Literal(sequence),)]), Counter())))

    assert len(queue) == 0
    assert queue.mark_lost() == frozenset()
    with pytest.raises(SlowSubscriber, match=f"{ESTIMATED_ROW_BYTES * 100} bytes"):
        await drain_outbox(queue)


async def test_error_messages_that_cannot_be_coalesced_also_overflow_the_queue():
    queue = BoundedSendQueue(LimitsConfig(send_queue_messages=2, send_queue_coalesced_bytes=ESTIMATED_ROW_BYTES * 20))
    for _ in range(30):
        queue.put(Failure("unsupported", 400, "no"))

    assert len(queue) == 0
    with pytest.raises(SlowSubscriber):
        await drain_outbox(queue)


async def test_single_message_larger_than_the_limits_is_sent():
    queue = BoundedSendQueue(LimitsConfig(send_queue_bytes=1000, send_queue_coalesced_bytes=2000))
    queue.put(notification(0, delta_of(2000)))
    queue.finish()

    [(_, text)] = await drain_outbox(queue)
    assert text.count(b'"literal"') == 2000


async def test_sent_bytes_no_longer_count_against_the_limits():
    queue = BoundedSendQueue(
        LimitsConfig(send_queue_bytes=ESTIMATED_ROW_BYTES * 4, send_queue_coalesced_bytes=ESTIMATED_ROW_BYTES * 8)
    )
    sent = asyncio.Queue()

    async def send(batch):
        for message, _ in batch:
            await sent.put(message)

    running = asyncio.create_task(queue.run_send_loop(send))
    for sequence in range(20):
        queue.put(notification(sequence, delta_of(2)))
        assert (await sent.get()).sequence == sequence
    queue.finish()

    await running
    assert queue._queued_bytes == 0


async def test_queued_byte_count_returns_to_zero_after_merged_notifications_are_sent():
    queue = BoundedSendQueue(LimitsConfig(send_queue_messages=1))
    for sequence in range(30):
        queue.put(step(sequence))
        queue.put(notification(sequence + 1, delta_of(sequence % 7), "other"))
    queue.finish()
    await drain_outbox(queue)

    assert queue._queued_bytes == 0


async def test_send_that_exceeds_the_timeout_raises_slow_subscriber():
    queue = BoundedSendQueue(LimitsConfig(send_s=0.01))
    queue.put(notification(0))

    async def never(batch):
        await asyncio.Event().wait()

    with pytest.raises(SlowSubscriber, match=r"0\.01 s"):
        await queue.run_send_loop(never)


@pytest.fixture
def encodings(monkeypatch):
    """A list with one entry for each time that a delta is encoded."""
    calls = []
    find = results.find_sort_columns
    monkeypatch.setattr(results, "find_sort_columns", lambda variables: (calls.append(1), find(variables))[1])
    return calls


@pytest.mark.parametrize("rows", [3, 5 * MAX_ROWS_ENCODED_ON_EVENT_LOOP])
async def test_result_change_is_serialized_once_for_all_subscribers(encodings, rows):
    delta = delta_of(rows)
    queues = [BoundedSendQueue(LimitsConfig()) for _ in range(50)]
    for number, queue in enumerate(queues):
        queue.put(Notification(f"sepa://subscription/{number}", None, 7, delta))
        queue.finish()
    sent = await asyncio.gather(*map(drain_outbox, queues))

    assert len(encodings) == 1
    assert len(delta.encoded) == 1
    assert all(delta.encoded[0] in text for [(_, text)] in sent)
    assert len({text for [(_, text)] in sent}) == 50


async def test_result_change_shared_by_subscriptions_is_serialized_once_even_in_a_full_queue(encodings):
    queue, delta = BoundedSendQueue(LimitsConfig(send_queue_messages=1)), delta_of(1)
    for number in range(100):
        queue.put(notification(1, delta, f"sepa://subscription/{number}"))
    queue.finish()

    assert len(await drain_outbox(queue)) == 100
    assert len(encodings) == 1


# Resuming after a lost connection


async def send_until_idle(queue: BoundedSendQueue) -> list[Notification]:
    """Run the queue until it is idle, and return the messages that it sent."""
    sent = []
    running = asyncio.create_task(queue.run_send_loop(sent.extend))
    await run_ready_tasks()
    running.cancel()
    return [message for message, _ in sent]


def get_numbers(bag):
    return sorted(int(row[0].value) for row in bag.elements())


async def test_after_a_disconnect_all_changes_the_client_missed_are_returned_as_one_change():
    queue = BoundedSendQueue(LimitsConfig())
    queue.start_resumable(notification(0, delta_of(0)))
    queue.put(step(1))
    queue.put(step(2))
    await send_until_idle(queue)
    queue.put(step(3))

    assert queue.mark_lost() == {SPUID}
    queue.put(step(4))
    assert [queue.can_replay_from(SPUID, sequence) for sequence in range(-1, 4)] == [
        False,
        True,
        True,
        True,
        False,
    ]
    change = queue.pop_missed_changes(SPUID, 1)
    assert (get_numbers(change.added), get_numbers(change.removed)) == ([4], [1])
    assert queue.pop_missed_changes(SPUID, 1) is None


async def test_after_a_disconnect_an_empty_change_is_returned_if_the_client_missed_nothing():
    queue = BoundedSendQueue(LimitsConfig())
    queue.start_resumable(notification(0))
    await send_until_idle(queue)
    queue.mark_lost()

    assert queue.pop_missed_changes(SPUID, 0) == BindingsDelta(("x",), Counter(), Counter())


async def test_disconnect_keeps_only_active_resumable_subscriptions_already_confirmed_to_the_client():
    queue = BoundedSendQueue(LimitsConfig())
    queue.put(notification(0, spuid="plain"))
    queue.start_resumable(notification(0, spuid="ended"))
    queue.start_resumable(notification(0, spuid="mine"))
    queue.put(Unsubscribed("ended"))
    await send_until_idle(queue)
    queue.start_resumable(notification(0, spuid="unknown"))

    assert queue.mark_lost() == {"mine"}
    queue.put(step(1, "plain"))
    assert queue._queued_bytes == 0
    queue.put(Failure("broken", 500, "no", spuid="mine"))
    assert not queue.can_replay_from("mine", 0)


@pytest.mark.parametrize("bound", [{"resume_messages": 5}, {"resume_rows": 10}])
async def test_notifications_kept_for_resuming_are_limited_by_message_and_row_count(bound):
    queue = BoundedSendQueue(LimitsConfig(**bound))
    for spuid in "ab":
        queue.start_resumable(notification(0, delta_of(0), spuid))
    for sequence in range(1, 10):
        queue.put(step(sequence, "a"))
    queue.put(step(1, "b"))
    await send_until_idle(queue)
    queue.mark_lost()

    assert [queue.can_replay_from("a", sequence) for sequence in (4, 5, 9)] == [False, True, True]
    assert queue.can_replay_from("b", 0)


async def test_long_rows_count_as_several_among_the_notifications_kept_for_resuming():
    queue = BoundedSendQueue(LimitsConfig(resume_rows=50))
    queue.start_resumable(notification(0))
    for sequence in range(1, 10):
        queue.put(notification(sequence, BindingsDelta(("x",), Counter([(Literal("x" * 20_000),)]), Counter())))
    await send_until_idle(queue)
    queue.mark_lost()

    assert [queue.can_replay_from(SPUID, sequence) for sequence in (6, 7, 9)] == [False, True, True]


async def test_ended_subscription_is_removed_from_the_replay_history():
    queue = BoundedSendQueue(LimitsConfig())
    queue.start_resumable(notification(0))
    queue.put(step(1))
    await send_until_idle(queue)
    assert queue._row_count_retained_for_resume == 2
    queue.put(Unsubscribed(SPUID))

    assert queue._row_count_retained_for_resume == 0
    assert queue.mark_lost() == frozenset()


async def test_subscription_cannot_be_resumed_if_changes_missed_while_disconnected_exceed_the_limit():
    queue = BoundedSendQueue(LimitsConfig(send_queue_coalesced_bytes=ESTIMATED_ROW_BYTES * 50))
    queue.start_resumable(notification(0, delta_of(0)))
    await send_until_idle(queue)
    queue.mark_lost()
    queue.put(notification(1, delta_of(40)))
    assert queue.can_replay_from(SPUID, 0)
    queue.put(notification(2, BindingsDelta(("x",), Counter((Literal(-n),) for n in range(1, 20)), Counter())))

    assert not queue.can_replay_from(SPUID, 0)
    assert queue.pop_missed_changes(SPUID, 0) is None


async def test_missed_change_with_different_variables_prevents_resuming():
    queue = BoundedSendQueue(LimitsConfig())
    queue.start_resumable(notification(0))
    await send_until_idle(queue)
    queue.mark_lost()
    queue.put(Notification(SPUID, None, 1, BindingsDelta(("y",), Counter([(None,)]), Counter())))

    assert not queue.can_replay_from(SPUID, 0)


async def test_resuming_on_another_connection_interrupts_a_blocked_send_on_the_old_one():
    queue = BoundedSendQueue(LimitsConfig())
    queue.start_resumable(notification(0))

    async def never(batch):
        await asyncio.Event().wait()

    running = asyncio.create_task(queue.run_send_loop(never))
    await run_ready_tasks()
    queue.mark_lost()
    with pytest.raises(ResumedOnAnotherConnection):
        await asyncio.wait_for(running, 30)
    with pytest.raises(ResumedOnAnotherConnection):
        await queue.run_send_loop(never)


async def test_resumed_subscription_continues_its_own_sequence_numbers():
    queue = BoundedSendQueue(LimitsConfig())
    queue.start_resumable(notification(8, delta_of(0)))
    queue.put(step(40))
    queue.put(step(41))
    queue.finish()

    sent = await drain_outbox(queue)
    assert [message.sequence for message, _ in sent] == [8, 9, 10]
    assert [json.loads(text)["notification"]["sequence"] for _, text in sent] == [8, 9, 10]


async def test_metrics_count_a_slow_subscriber_once_when_throttled_and_once_when_disconnected():
    queue = BoundedSendQueue(LimitsConfig(send_queue_messages=2, send_queue_coalesced_bytes=10 * ESTIMATED_ROW_BYTES))
    with measure_metric_increases(
        composed=metrics.SLOW_SUBSCRIBERS_COALESCED, closed=metrics.SLOW_SUBSCRIBERS_DISCONNECTED
    ) as counted:
        for sequence in range(1, 6):
            queue.put(step(sequence))
    assert counted == {"composed": 1, "closed": 0}
    with measure_metric_increases(
        composed=metrics.SLOW_SUBSCRIBERS_COALESCED, closed=metrics.SLOW_SUBSCRIBERS_DISCONNECTED
    ) as counted:
        queue.put(notification(6, delta_of(100)))
        with pytest.raises(SlowSubscriber):
            await drain_outbox(queue)
    assert counted == {"composed": 0, "closed": 1}
