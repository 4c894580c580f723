"""Expiry and eviction of the receipts for idempotency keys."""

from __future__ import annotations

import hashlib
from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.config import IdempotencyConfig
from triplewire.broker.errors import IdempotencyKeyOutOfOrder
from triplewire.broker.journal.receipts import convert_legacy_key_counters
from triplewire.broker.model import IdempotencyReceipt
from triplewire.broker.model.key_owners import compute_user_tag, format_key_owner
from triplewire.broker.readings.portion_keys import PORTION_SENDER, derive_portion_name
from triplewire.broker.store.receipt_table import (
    MAX_BUSY_KEY_PREFIXES,
    MAX_NUMBERED_KEY_PREFIXES,
    MAX_RECEIPTS_PER_KEY_PREFIX,
    IdempotencyReceiptTable,
    PerSenderFairCache,
)
from triplewire.broker.wire.bundles import MAX_BUNDLE_UPDATES

ANN, BOB = (format_key_owner("app", compute_user_tag(name)) for name in ("ann", "bob"))


@pytest.mark.parametrize("key", ["vote", "vote:1"])
def test_users_of_one_client_do_not_share_keys(key):
    table = IdempotencyReceiptTable(IdempotencyConfig(), lambda: 0)
    table.add(IdempotencyReceipt(ANN, key, "f"))
    table.add(IdempotencyReceipt(ANN, "vote:2", "g"))
    assert table.find(ANN, key, "f")
    assert table.find(BOB, key, "f") is table.find(BOB, key, "other") is None


@pytest.mark.parametrize("key", ["vote", "vote:1"])
@pytest.mark.parametrize(("first", "second"), [("app", ANN), (ANN, "app")])
def test_retry_is_recognized_if_an_older_broker_has_named_only_the_client(key, first, second):
    table = IdempotencyReceiptTable(IdempotencyConfig(), lambda: 0)
    table.add(IdempotencyReceipt(first, key, "f"))
    assert table.find(second, key, "other") is None
    table.add(IdempotencyReceipt(second, "vote:2", "g", applied_at_ms=100_000))  # the rest of a bundle
    assert table.find(second, key, "f")


def test_number_below_those_that_an_older_broker_has_applied_is_refused():
    table = IdempotencyReceiptTable(IdempotencyConfig(), lambda: 0)
    table.add(IdempotencyReceipt("app", "load:50", "f"))
    with pytest.raises(IdempotencyKeyOutOfOrder):
        table.find(ANN, "load:3", "g")


def test_plain_idempotency_keys_expire_but_keys_of_the_form_name_colon_number_do_not():
    now = 0
    table = IdempotencyReceiptTable(IdempotencyConfig(keep_s=100), lambda: now)
    table.add(IdempotencyReceipt("ann", "key", "f"))
    table.add(IdempotencyReceipt("ann", "name:1", "f"))
    now = 100
    assert table.find("ann", "key", "f")
    now = 101
    assert table.find("ann", "key", "other") is None
    table.add(IdempotencyReceipt("bob", "key", "f", applied_at_ms=101_000))
    assert [(receipt.sender_client_id, receipt.key) for receipt in table.list_receipts()] == [
        ("ann", "name:1"),
        ("bob", "key"),
    ]


def test_busy_client_does_not_evict_the_idempotency_keys_of_other_clients():
    table = IdempotencyReceiptTable(IdempotencyConfig(keys=4), lambda: 0)
    table.add(IdempotencyReceipt("ann", "rare"))
    for number in range(100):
        table.add(IdempotencyReceipt("bob", f"key-{number}"))
    assert [receipt.key for receipt in table.list_receipts()] == ["rare", "key-97", "key-98", "key-99"]


def test_per_sender_cache_evicts_the_least_recently_written_entry():
    cache = PerSenderFairCache(2)
    for key in "aba":
        cache.put("", key, key)
    assert list(cache.values()) == ["b", "a"]
    cache.put("", "c", "c")
    assert list(cache.values()) == ["a", "c"]


def test_numbered_idempotency_key_older_than_those_retained_is_refused_as_out_of_order():
    table = IdempotencyReceiptTable(IdempotencyConfig())
    for number in range(100):
        table.add(IdempotencyReceipt("", f"name:{number}"))
    assert table.find("", f"name:{100 - MAX_BUNDLE_UPDATES}", "fingerprint")
    assert len(table.list_receipts()) == MAX_BUNDLE_UPDATES + 1
    for other in range(MAX_BUSY_KEY_PREFIXES):
        for number in range(MAX_RECEIPTS_PER_KEY_PREFIX + 1):
            table.add(IdempotencyReceipt("", f"other{other}:{number}"))
    assert table.find("", f"name:{100 - MAX_RECEIPTS_PER_KEY_PREFIX}", "")
    with pytest.raises(IdempotencyKeyOutOfOrder):
        table.find("", f"name:{99 - MAX_RECEIPTS_PER_KEY_PREFIX}", "fingerprint")


def test_lower_numbered_idempotency_key_without_a_request_digest_counts_as_already_applied():
    table = IdempotencyReceiptTable(IdempotencyConfig())
    table.add(IdempotencyReceipt("", "input:500"))
    assert table.find("", "input:1", "")
    assert table.find("", "input:501", "") is None


def test_idempotency_key_in_the_legacy_hashed_format_is_found_only_for_its_own_client():
    table = IdempotencyReceiptTable(IdempotencyConfig())
    (receipt,) = convert_legacy_key_counters({hashlib.blake2b(b"ann name", digest_size=16).hexdigest(): 7})
    table.add(receipt)
    assert table.find("ann", "name:7", "any") == receipt
    assert table.find("bob", "name:7", "any") is None


@given(st.lists(st.tuples(st.booleans(), st.sampled_from("abc"), st.sampled_from("uvwxyz")), max_size=60))
def test_fair_cache_evicts_only_from_a_largest_sender(operations):
    cache = PerSenderFairCache(5)
    for is_put, sender, key in operations:
        expected = set(cache.values())
        if is_put:
            cache.put(sender, key, (sender, key))
            expected.add((sender, key))
        else:
            cache.remove(sender, key)
            expected.discard((sender, key))
        sizes = Counter(owner for owner, _ in expected)
        evicted = expected - set(cache.values())
        assert len(evicted) == max(0, len(expected) - 5)
        assert all(sizes[owner] == max(sizes.values()) for owner, _ in evicted)


def test_portions_of_an_interrupted_message_outlast_any_number_of_finished_ones():
    table = IdempotencyReceiptTable(IdempotencyConfig(), lambda: 0)

    def apply_in_two_portions(key):
        portion = IdempotencyReceipt(PORTION_SENDER, f"{derive_portion_name('', key, '')}:1")
        table.add(portion)
        table.add(IdempotencyReceipt("", key))
        return portion

    interrupted = apply_in_two_portions("post")
    table.remove(IdempotencyReceipt("", "post"))  # as Kafka rolls the last portion back
    for number in range(MAX_NUMBERED_KEY_PREFIXES + 1):
        apply_in_two_portions(f"input:{number}")
    assert table.find_last_portion(derive_portion_name("", "post", "")) == interrupted
    assert [receipt for receipt in table.list_receipts() if receipt.sender_client_id] == [interrupted]
