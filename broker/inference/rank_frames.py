"""The changes of the ranks as frames of bytes, for the rank cache.

A frame has some facts of one graph with their new ranks. It lists each of their terms once, as JSON, and then has
arrays of numbers in the machine's byte order: three positions in that list for each fact, and the ranks.
"""

from __future__ import annotations

import json
import struct
import sys
from array import array
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from itertools import chain, count, islice
from typing import NamedTuple

from .facts import Fact

FRAME_FORMAT = f"1 {sys.byteorder}"  # part of the cache's digest
_FACTS_PER_FRAME = 16_000  # so that two bytes can number the terms, and no call holds the GIL for long
_SIZES = struct.Struct("<II")  # of the JSON in bytes, and of the frame in facts


class RankChange(NamedTuple):
    """New ranks for distinct facts of a graph. With `is_reset`, the graph first loses all its ranks."""

    graph_name: str
    facts: Collection[Fact] = ()
    ranks: Iterable[int] = ()
    is_reset: bool = False


def encode_frames(changes: Iterable[RankChange]) -> Iterator[bytes]:
    """Yield the frames for some changes."""
    for change in changes:
        if change.is_reset:
            yield _encode_frame(RankChange(change.graph_name, is_reset=True))
        facts = iter(change.facts)
        ranks = iter(change.ranks)
        while batch := list(islice(facts, _FACTS_PER_FRAME)):
            yield _encode_frame(RankChange(change.graph_name, batch, islice(ranks, len(batch))))


def _encode_frame(change: RankChange) -> bytes:
    numbers: dict[str, int] = defaultdict(count().__next__)
    positions = array("H", map(numbers.__getitem__, chain.from_iterable(change.facts)))
    text = json.dumps([change.graph_name, change.is_reset, list(numbers)]).encode()
    return b"".join([_SIZES.pack(len(text), len(change.facts)), text, positions, array("q", change.ranks)])


def decode_frames(frames: Iterable[bytes]) -> Iterator[RankChange]:
    """Yield the change of each frame. Equal terms become one object, which saves most of the memory of the facts."""
    known_terms: dict[str, str] = {}
    for frame in frames:
        text_size, fact_count = _SIZES.unpack_from(frame)
        text_end = _SIZES.size + text_size
        graph_name, is_reset, texts = json.loads(frame[_SIZES.size : text_end])
        own_terms = list(map(known_terms.setdefault, texts, texts))
        ranks = array("q")
        ranks_start = len(frame) - fact_count * ranks.itemsize
        ranks.frombytes(frame[ranks_start:])
        terms = map(own_terms.__getitem__, array("H", frame[text_end:ranks_start]))
        yield RankChange(graph_name, list(zip(terms, terms, terms, strict=True)), ranks, is_reset)
