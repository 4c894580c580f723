"""Temporary copies of lines, and the external sort."""

from __future__ import annotations

import shutil
import tracemalloc
from contextlib import closing
from itertools import pairwise
from random import Random
from types import SimpleNamespace

import pytest

from triplewire.broker.rdf_files.line_spool import LineSpool


@pytest.fixture(params=[10**12, 5000], ids=["plain", "mostly compressed"])
def spool(request, monkeypatch):
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=request.param))
    with closing(LineSpool()) as spool:
        yield spool


def test_copies_can_be_read_repeatedly(spool):
    blocks = [b"%d\n" % number * 100 for number in range(10)]
    read_first, read_second = spool.add(blocks), spool.add(reversed(blocks))
    assert list(read_first()) == list(read_second())[::-1] == list(read_first()) == blocks


@pytest.mark.parametrize("count", [0, 1, 2000])
@pytest.mark.parametrize("run_bytes", [10, 1000, 100_000])
def test_sort_agrees_with_sorting_in_memory(spool, count, run_bytes):
    random = Random(count)
    lines = [bytes(random.choices(b"ab \t\r\xff", k=random.randrange(6))) for _ in range(count)]
    assert list(spool.sort(iter(lines), run_bytes)) == sorted(lines)


@pytest.mark.slow
def test_sort_keeps_only_a_part_of_the_lines_in_memory():
    line_bytes, count = 2000, 15_000
    random = Random(1)
    lines = (b"%*d" % (line_bytes, random.randrange(count)) for _ in range(count))
    tracemalloc.start()
    try:
        with closing(LineSpool()) as spool:
            assert sum(first <= second for first, second in pairwise(spool.sort(lines, 2_000_000))) == count - 1
        assert tracemalloc.get_traced_memory()[1] < line_bytes * count / 4
    finally:
        tracemalloc.stop()
