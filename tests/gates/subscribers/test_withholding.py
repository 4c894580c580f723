"""Withholding, releasing and dropping the notifications of individual subscriptions."""

from __future__ import annotations

import asyncio
from collections import Counter

import pytest
from support.loop_control import run_ready_tasks
from support.outboxes import delta_of, drain_outbox, notification, step
from support.waiting import until

from triplewire.broker.config import LimitsConfig
from triplewire.broker.model import BindingsDelta, Failure, Notification, Unsubscribed
from triplewire.broker.wire.subscribe import TokenRenewedMessage
from triplewire.gates.subscribers.delivery_state import ESTIMATED_ROW_BYTES
from triplewire.gates.subscribers.send_queue import SlowSubscriber
from triplewire.gates.subscribers.withholding import WithholdingSendQueue

A, B = "sepa://subscription/1", "sepa://subscription/2"


def make_expiry_notice(spuid):
    return Failure("invalid_grant", 401, "run out", None, spuid)


def make_queue(**limits):
    return WithholdingSendQueue(LimitsConfig(**limits))


def get_numbers(bag):
    return sorted(int(row[0].value) for row in bag.elements())


async def send_until_idle(queue):
    """Run the queue until it is idle, and return the messages that it sent."""
    batches = []
    running = asyncio.create_task(queue.run_send_loop(batches.extend))
    await run_ready_tasks()
    running.cancel()
    return [message for message, _ in batches]


async def test_withheld_changes_are_released_as_one_notification_without_delaying_others():
    queue = make_queue()
    queue.put(notification(0, spuid=A))
    queue.put(notification(0, spuid=B))
    await send_until_idle(queue)
    queue.withhold_notifications({A: make_expiry_notice(A)})
    for sequence in (1, 2, 3):
        queue.put(step(sequence, A))
    queue.put(step(1, B))
    assert await send_until_idle(queue) == [make_expiry_notice(A), step(1, B)]

    queue.release_withheld_notifications([A])
    (released,) = await send_until_idle(queue)
    assert (released.spuid, released.sequence) == (A, 1)
    assert (get_numbers(released.delta.added), get_numbers(released.delta.removed)) == ([3], [0])
    queue.put(step(4, A))
    assert [released.sequence for released in await send_until_idle(queue)] == [2]
    assert queue._queued_bytes == 0


async def test_queued_initial_results_are_withheld_and_merged_with_later_changes():
    queue = make_queue()
    queue.put(notification(0, delta_of(1), A))
    queue.put(step(1, A))
    queue.withhold_notifications({A: make_expiry_notice(A)})
    queue.put(step(2, A))
    assert await send_until_idle(queue) == [make_expiry_notice(A)]

    queue.release_withheld_notifications([A])
    (released,) = await send_until_idle(queue)
    assert released.sequence == 0
    assert (get_numbers(released.delta.added), get_numbers(released.delta.removed)) == ([2], [])


async def test_empty_initial_results_are_released_but_an_empty_change_is_not():
    queue = make_queue()
    queue.put(notification(0, delta_of(1), A))
    queue.put(Notification(A, None, 1, BindingsDelta(("x",), Counter(), delta_of(1).added)))
    queue.withhold_notifications({A: make_expiry_notice(A)})
    queue.release_withheld_notifications([A])
    assert [(message.sequence, bool(message.delta)) for message in (await send_until_idle(queue))[1:]] == [(0, False)]

    queue.withhold_notifications({A: make_expiry_notice(A)})
    queue.put(notification(2, delta_of(1), A))
    queue.put(Notification(A, None, 3, BindingsDelta(("x",), Counter(), delta_of(1).added)))
    queue.release_withheld_notifications([A])
    assert await send_until_idle(queue) == [make_expiry_notice(A)]


async def test_sequence_numbers_stay_consecutive_after_coalescing_and_withholding():
    queue = make_queue(send_queue_messages=2)
    queue.put(notification(0, spuid=A))
    await send_until_idle(queue)
    for sequence in range(1, 6):
        queue.put(step(sequence, A))
    queue.withhold_notifications({A: make_expiry_notice(A)})
    queue.release_withheld_notifications([A])
    queue.put(step(6, A))

    notifications = [message for message in await send_until_idle(queue) if isinstance(message, Notification)]
    assert [released.sequence for released in notifications] == list(range(1, len(notifications) + 1))
    assert get_numbers(notifications[-1].delta.added) == [6]


async def test_later_changes_do_not_overtake_released_changes():
    queue = make_queue(send_queue_messages=3)
    queue.put(notification(0, spuid=A))
    await send_until_idle(queue)
    queue.withhold_notifications({A: make_expiry_notice(A)})
    queue.put(step(1, A))
    queue.release_withheld_notifications([A])
    for sequence in range(2, 9):
        queue.put(step(sequence, A))

    rows = delta_of(1).added.copy()
    for message in await send_until_idle(queue):
        if isinstance(message, Notification):
            assert message.delta.removed <= rows
            rows = message.delta.apply(rows)
    assert get_numbers(rows) == [8]


async def test_withheld_changes_over_the_limit_raise_slow_subscriber():
    queue = make_queue(send_queue_coalesced_bytes=ESTIMATED_ROW_BYTES * 50)
    queue.put(notification(0, spuid=A))
    await send_until_idle(queue)
    queue.withhold_notifications({A: make_expiry_notice(A)})
    queue.put(notification(1, delta_of(60), A))

    with pytest.raises(SlowSubscriber):
        await drain_outbox(queue)


async def test_end_of_a_withheld_subscription_is_sent_without_its_changes():
    queue = make_queue()
    queue.put(notification(0, spuid=A))
    await send_until_idle(queue)
    queue.withhold_notifications({A: make_expiry_notice(A)})
    queue.put(step(1, A))
    queue.put(Unsubscribed(A))
    queue.release_withheld_notifications([A])

    assert await send_until_idle(queue) == [make_expiry_notice(A), Unsubscribed(A)]
    assert queue._queued_bytes == 0


async def test_messages_for_a_dropped_subscription_are_discarded_until_it_is_unsubscribed():
    queue = make_queue()
    queue.put(notification(0, spuid=A))
    queue.put(step(1, A))
    queue.drop_subscriptions({A: make_expiry_notice(A)})
    queue.put(step(2, A))
    queue.put(Unsubscribed(A))
    queue.put(notification(0, spuid=B))
    assert await send_until_idle(queue) == [make_expiry_notice(A), notification(0, spuid=B)]

    queue.put(notification(0, spuid=A))
    assert await send_until_idle(queue) == [notification(0, spuid=A)]


async def test_changes_withheld_for_an_expired_token_are_included_when_the_subscription_resumes():
    queue = make_queue()
    queue.start_resumable(notification(0, spuid=A))
    await send_until_idle(queue)
    queue.withhold_notifications({A: make_expiry_notice(A)})
    queue.put(step(1, A))
    queue.finish()  # as an event stream ends
    queue.put(step(2, A))
    assert queue.mark_lost() == {A}
    queue.put(step(3, A))

    change = queue.pop_missed_changes(A, 0)
    assert (get_numbers(change.added), get_numbers(change.removed)) == ([3], [0])


async def test_notification_is_withheld_if_the_token_expires_while_it_is_being_serialized():
    queue = make_queue()
    queue_lengths = []

    def on_expiry():
        queue_lengths.append(len(queue))
        queue.token_expires_at = float("inf")
        queue.withhold_notifications({A: make_expiry_notice(A)})

    queue.on_token_expiry = on_expiry
    queue.put(notification(0, delta_of(5000), A))
    queue.put(notification(0, spuid=B))
    queue.token_expires_at, queue.wall_clock = 1.0, lambda: 0.0

    sent_messages = []
    running = asyncio.create_task(queue.run_send_loop(sent_messages.extend))
    await asyncio.sleep(0)  # the large notification is being encoded
    queue.wall_clock = lambda: 2.0
    await until(lambda: len(sent_messages) >= 2)
    running.cancel()
    assert [message for message, _ in sent_messages] == [notification(0, spuid=B), make_expiry_notice(A)]
    assert queue_lengths == [2]


async def test_token_renewed_message_is_sent_in_order_without_ending_a_subscription():
    queue = make_queue()
    queue.put(notification(0, spuid=A))
    queue.put_status_message(TokenRenewedMessage(5))
    queue.put(step(1, A))

    assert await send_until_idle(queue) == [notification(0, spuid=A), TokenRenewedMessage(5), step(1, A)]
