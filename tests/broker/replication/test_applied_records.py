"""The results that a follower keeps for the updates that it has forwarded."""

from __future__ import annotations

import pytest
from pyoxigraph import Literal, NamedNode, Quad

from triplewire.broker.model import QuadDelta, UpdateResult
from triplewire.broker.replication.applied_records import AppliedRecordTracker


@pytest.mark.parametrize(("size", "keeps_first"), [(10, True), (100_000, False)])
async def test_follower_keeps_fewer_results_with_long_values(size, keeps_first):
    quad = Quad(NamedNode("urn:s"), NamedNode("urn:p"), Literal("x" * size))
    result = UpdateResult(delta=QuadDelta(frozenset({quad}), frozenset()))
    tracker = AppliedRecordTracker()
    for sequence in range(1, 251):
        tracker.mark_applied(sequence, result)
    assert (await tracker.wait_until_applied(1, 30) is result) is keeps_first
    assert await tracker.wait_until_applied(240, 30) is result
