"""Measurement of how much this process's metrics increase."""

from __future__ import annotations

from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterator


@contextmanager
def measure_metric_increases(**meters: Any) -> Iterator[dict[str, float]]:
    """Yield a dict that, after the block, maps each metric name to its increase during the block."""

    def now() -> dict[str, float]:
        return {
            name: sum(
                sample.value for sample in meter.collect()[0].samples if sample.name.endswith(("_total", "_count"))
            )
            for name, meter in meters.items()
        }

    before = now()
    found: dict[str, float] = {}
    yield found
    found.update({name: value - before[name] for name, value in now().items()})
