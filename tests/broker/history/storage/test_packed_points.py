"""A seeded comparison of packed points with a dictionary."""

from __future__ import annotations

from random import Random

from triplewire.broker.history.points import NO_VALUE
from triplewire.broker.history.storage.packed_points import NO_POINTS


def test_adding_a_point_leaves_all_earlier_lists_unchanged():
    rng = Random(0)
    versions = [(NO_POINTS, {})]
    for step in range(300):
        points, model = versions[-1] if rng.random() < 0.8 else rng.choice(versions[-5:])  # as after a rollback
        value = rng.choice([NO_VALUE, (3, rng.random(), None), (1, None, "true"), (1, 0.0, "0.00")])
        point = (step - rng.choice([0, 0, 1, 7]), *value)
        versions.append((points.with_point(point), model | {point[0]: point}))
    for points, model in versions:
        expected = sorted(model.values())
        start, end = rng.sample(range(-10, 310), 2)
        assert list(points) == expected
        assert list(points.list_range(start, end)) == [point for point in expected if start <= point[0] < end]
