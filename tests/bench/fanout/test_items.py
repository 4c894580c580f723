"""The generated events match the paper's size and compressibility, and are reproducible."""

from __future__ import annotations

import random
import zlib
from statistics import mean

from bench.fanout.items import MARK, MARK_BYTES, Posts, item

from triplewire.broker.wire.event_reader import EventReader


def test_generated_posts_average_about_880_bytes():
    posts = Posts(5)
    assert 860 < mean(len(posts.post()) for _ in range(2000)) < 900


def test_same_seed_gives_the_same_posts():
    once, again, other = Posts(1), Posts(1), Posts(2)
    first = [once.post() for _ in range(20)]
    assert first == [again.post() for _ in range(20)]
    assert first != [other.post() for _ in range(20)]
    assert len(set(first)) == 20


def test_batched_posts_compress_to_15_percent():
    posts, times, deflate = Posts(1), random.Random(2), zlib.compressobj(6)
    now, plain, compressed, batches = 0.0, 0, 0, {}
    for number in range(400):
        now += times.expovariate(4)
        batches.setdefault(int(now / 0.5), []).append(item(number, "abcdef01", posts.post(), now))
    for batch in batches.values():
        text = b"".join(batch)
        plain += len(text)
        compressed += len(deflate.compress(text) + deflate.flush(zlib.Z_SYNC_FLUSH))
    assert 0.14 < compressed / plain < 0.16


def test_number_and_send_time_can_be_read_back_from_a_generated_event():
    mark = MARK.search(item(-999, "abcdef01", b"body", 1732798000.25))
    assert (int(mark[2]), float(mark[1])) == (-999, 1732798000.25)
    assert len(mark[0]) <= MARK_BYTES


def test_broker_parser_accepts_generated_events():
    posts = Posts(1)
    encoded = item(1, "abcdef01", posts.post()) + item(2, "abcdef01", posts.post())
    assert len(list(EventReader().feed(encoded))) == 2
