"""Mergeable histogram of delays, with buckets of 0.1 ms."""

from __future__ import annotations

from collections import Counter

BUCKET_S = 1e-4


class Delays:
    """Histogram of delivery delays."""

    def __init__(self, counts: dict[int, int] | None = None) -> None:
        self.counts: Counter[int] = Counter(counts)

    def add(self, delay_s: float, count: int = 1) -> None:
        """Record `count` deliveries. A negative delay, caused by the order of clock reads, counts as zero."""
        self.counts[max(0, int(delay_s / BUCKET_S))] += count

    def merge(self, other: Delays) -> None:
        """Add the counts of another histogram."""
        self.counts.update(other.counts)

    def __len__(self) -> int:
        return self.counts.total()

    def quantile_ms(self, share: float) -> float | None:
        """Return the upper bound of the bucket that holds the quantile, or None if the histogram is empty."""
        rank, cumulative = share * len(self), 0
        for bucket in sorted(self.counts):
            cumulative += self.counts[bucket]
            if cumulative >= rank:
                return round((bucket + 1) * BUCKET_S * 1000, 1)
        return None

    def encode(self) -> list[list[int]]:
        """Return the buckets as JSON-compatible pairs."""
        return sorted([bucket, count] for bucket, count in self.counts.items())

    @classmethod
    def decode(cls, pairs: list[list[int]]) -> Delays:
        """Build a histogram from the output of `encode`."""
        return cls(dict(map(tuple, pairs)))
