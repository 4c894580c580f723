"""Tests that shared compression gives every consumer a valid zlib stream across joins and merges."""

from __future__ import annotations

import random
import zlib

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.examples import examples

from triplewire.gates.stream.fanout.deflate import (
    DEFLATE_WINDOW_BYTES,
    MAX_COMPRESSION_GROUPS,
    ZLIB_HEADER,
    SharedCompressorPool,
    compress_self_contained_blocks,
)


class DecompressingConsumer:
    """A consumer that decompresses the blocks that it is sent."""

    def __init__(self):
        self.expected = b""
        self.text = b""
        self.blocks = []
        self._zlib = zlib.decompressobj()
        self.read(ZLIB_HEADER)

    def read(self, data):
        self.blocks.append(data)
        self.text += self._zlib.decompress(data)


class ConsumerSet(set):
    """The members of a compression group."""

    def move_consumers_from(self, others):
        self |= others
        others.clear()


class CompressedStream:
    """A compressed stream and its consumers."""

    def __init__(self, level=6):
        self.groups = SharedCompressorPool(level, ConsumerSet)
        self.followers = []

    def join(self, history=b""):
        consumer = DecompressingConsumer()
        if history:
            consumer.read(compress_self_contained_blocks(history, 6))
            consumer.expected += history
        self.groups.choose_set_for_new_consumer().add(consumer)
        self.followers.append(consumer)
        return consumer

    def leave(self, index):
        consumer = self.followers.pop(index % len(self.followers))
        for members in self.groups.list_consumer_sets():
            members.discard(consumer)

    def send(self, plain):
        for members, block in self.groups.compress(plain):
            for consumer in members:
                consumer.read(block)
        for consumer in self.followers:
            consumer.expected += plain


def text(seed, size):
    """Return random bytes with near and distant repetitions, like real events."""
    rng = random.Random(seed)
    words = [rng.randbytes(rng.randrange(3, 400)) for _ in range(30)]
    created = b""
    while len(created) < size:
        created += rng.choice(words)
    return created[:size]


CORPUS = text(1, 200_000)

steps = st.one_of(
    st.tuples(st.just("join"), st.sampled_from([0, 0, 1, 500, 40_000])),
    st.tuples(st.just("leave"), st.integers(0, 50)),
    st.tuples(st.just("send"), st.sampled_from([0, 1, 100, 3000, 9000, 32_767, 32_768, 32_769, 40_000, 70_000])),
)


@settings(deadline=None, max_examples=examples(150))
@given(st.lists(steps, max_size=60), st.integers(1, 9), st.integers(0, 100_000))
def test_each_consumer_decodes_everything_sent_since_it_joined(walk, level, start):
    world = CompressedStream(level)
    place = start
    for what, number in walk:
        if what == "join":
            world.join(CORPUS[start : start + number])
        elif what == "leave" and world.followers:
            world.leave(number)
        elif what == "send":
            world.send(CORPUS[place : place + number])
            place = (place + number) % 100_000
    for consumer in world.followers:
        assert consumer.text == consumer.expected
    assert len(world.groups) <= MAX_COMPRESSION_GROUPS
    assert sum(map(len, world.groups.list_consumer_sets())) == len(world.followers)


def test_late_consumer_shares_the_main_compressor_after_one_deflate_window_of_data():
    world = CompressedStream()
    first = world.join()
    for index in range(30):
        world.send(CORPUS[index * 2000 : index * 2000 + 2000])
    second = world.join()
    for index in range(30, 30 + DEFLATE_WINDOW_BYTES // 2000 + 1):
        assert len(world.groups) == 2
        world.send(CORPUS[index * 2000 : index * 2000 + 2000])
        assert first.blocks[-1] is not second.blocks[-1]
    world.send(CORPUS[100_000:102_000])
    assert len(world.groups) == world.groups.group_merge_count == 1
    assert first.blocks[-1] is second.blocks[-1]
    assert first.text == first.expected
    assert second.text == second.expected


def test_consumers_joining_between_two_batches_share_a_compressor():
    world = CompressedStream()
    world.join()
    world.send(b"one")
    newcomers = [world.join() for _ in range(1000)]
    world.send(b"two")
    assert len(world.groups) == 2
    assert len({id(newcomer.blocks[-1]) for newcomer in newcomers}) == 1


@pytest.mark.slow
def test_number_of_compressors_is_bounded():
    world = CompressedStream()
    for index in range(200):
        world.join()
        world.send(CORPUS[index * 700 : index * 700 + 700])
        assert len(world.groups) <= MAX_COMPRESSION_GROUPS
    assert world.groups.compressor_restart_count > 0
    assert world.groups.group_merge_count > 0
    assert all(consumer.text == consumer.expected for consumer in world.followers)


def test_next_oldest_compressor_becomes_the_shared_one_when_the_oldest_loses_its_consumers():
    world = CompressedStream()
    world.join()
    world.send(CORPUS[:5000])
    second = world.join()
    world.send(CORPUS[5000:10_000])
    world.leave(0)
    world.send(CORPUS[10_000:60_000])
    assert len(world.groups) == 1
    world.join()
    world.send(CORPUS[60_000:100_000])
    world.send(CORPUS[60_000:100_000])
    assert len(world.groups) == 1
    assert second.text == second.expected


def test_compressing_small_batches_as_one_stream_halves_their_size_versus_separately():
    world = CompressedStream()
    consumer = world.join()
    item = b'@prefix dc: <http://purl.org/dc/elements/1.1/> .\n<http://example.org/%d> dc:content "%d" .\n' * 5
    batches = [item % tuple(range(n * 10, n * 10 + 10)) for n in range(100)]
    for batch in batches:
        world.send(batch)
    assert sum(map(len, consumer.blocks)) * 2 < sum(len(compress_self_contained_blocks(batch, 6)) for batch in batches)
