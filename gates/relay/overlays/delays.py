"""The tracker's estimates of the delay between nodes, from their region labels and their reported round-trip times.

A delay is one-way, in ms, symmetric, and never less than the delay within a region. The estimate for a pair
of nodes comes from the first of these sources that applies:

1. *Their link is measured.* The larger of the two reported round trips counts. A node can delay a ping but
   not speed it up, so a node that falsely claims to be near is contradicted by its peer. **One node alone can
   make a link look longer, but never shorter**: until the peer has reported, the estimate without the report
   is a lower bound.
2. *An earlier link between them was measured* by both nodes.
3. *Links between their regions were measured.* The median counts once there are three links without a common
   node, so that no single node decides the delay between two regions. Samples outlive their links and nodes,
   because regions do not move; new samples replace old ones.
4. *Their region labels.* The same region is near, another region is far, and a node without a region is far from all.

In a large network, labels alone are nearly as good as the true delays. Network coordinates computed from the
few links that each node measures were tried, and did not help.

A region label is only a claim. A node that names its victim's region counts as near until a link between them
is measured, and attackers who really are in that region cannot be distinguished from other nodes. Two colluding nodes
can make their own link look as short as they like. The degree bounds the harm, because no node gets more links than
that.

The caller reports only existing links, passes on both nodes' measurements together if it has both, and removes links
that have ended. That bounds the memory used for links.
"""

from __future__ import annotations

import math
from statistics import median

# A median of fewer links would say more about the nodes than about their regions.
MIN_LINKS_FOR_REGION_MEDIAN = 3
# The oldest samples are evicted first.
MAX_SAMPLES_PER_REGION_PAIR = 24
# Enough for all pairs of 140 regions.
MAX_REGION_PAIRS = 10_000
# Both ends of a link should measure about the same, apart from a relative error and a moment in which one was busy.
RTT_MISMATCH_TOLERANCE_FACTOR = 1.25
RTT_MISMATCH_TOLERANCE_MS = 2.0
# A region pair's median is recomputed when this fraction of its samples has changed.
MEDIAN_RECOMPUTE_SAMPLE_FRACTION = 0.25


class _RegionPairDelaySamples:
    """The latest delay measurements of links between two regions, and their median."""

    __slots__ = ("changes_since_median", "median_ms", "samples_ms")

    def __init__(self) -> None:
        self.samples_ms: dict[tuple[str, str], float] = {}  # by link, newest last
        self.changes_since_median = 0
        self.median_ms: float | None = None

    def add_sample(self, link: tuple[str, str], measured_ms: float) -> None:
        """Add a delay that both ends of a link have measured, and recompute the median if enough has changed."""
        self.samples_ms.pop(link, None)
        self.samples_ms[link] = measured_ms
        if len(self.samples_ms) > MAX_SAMPLES_PER_REGION_PAIR:
            del self.samples_ms[next(iter(self.samples_ms))]
        self.changes_since_median += 1
        if self.changes_since_median >= MEDIAN_RECOMPUTE_SAMPLE_FRACTION * len(self.samples_ms):
            self.changes_since_median = 0
            self.median_ms = self._compute_median()

    def _compute_median(self) -> float | None:
        used_nodes: set[str] = set()
        independent_samples: list[float] = []
        for link, measured_ms in reversed(self.samples_ms.items()):
            if used_nodes.isdisjoint(link):
                used_nodes.update(link)
                independent_samples.append(measured_ms)
        return median(independent_samples) if len(independent_samples) >= MIN_LINKS_FOR_REGION_MEDIAN else None


class NodeDelayEstimator:
    """Estimates the one-way delay between any two nodes from their reports. A lookup takes about a microsecond."""

    def __init__(self, *, same_region_delay_ms: float = 0.1, cross_region_delay_ms: float = 70.0) -> None:
        if not 0 < same_region_delay_ms <= cross_region_delay_ms < math.inf:
            raise ValueError("expected 0 < same_region_ms <= other_region_ms, both finite")
        self._same_region_delay_ms = same_region_delay_ms
        self._cross_region_delay_ms = cross_region_delay_ms
        self._region_by_node: dict[str, str] = {}
        # Each link is stored under both of its nodes. None means that this end has not reported yet.
        self._reported_rtts: dict[str, dict[str, float | None]] = {}
        self._samples_by_region_pair: dict[tuple[str, str], _RegionPairDelaySamples] = {}

    def set_region(self, node: str, region: str) -> None:
        """Add a node or change its region. An empty region is unknown."""
        self._reported_rtts.setdefault(node, {})
        self._region_by_node[node] = region

    def remove_node(self, node: str) -> None:
        """Forget a node's region, and the round-trip times reported for its links."""
        for peer in list(self._reported_rtts.get(node, ())):
            self.remove_link(node, peer)
        self._reported_rtts.pop(node, None)
        self._region_by_node.pop(node, None)

    def report_rtt(self, node: str, peer: str, rtt_ms: float) -> None:
        """Record a node's round-trip time to a neighbor. The report is ignored unless both nodes have been added.

        Raises:
            ValueError: `rtt_ms` is negative or not finite.
        """
        if not 0 <= rtt_ms < math.inf:
            raise ValueError(f"a round-trip time must be finite and at least 0 ms, not {rtt_ms}")
        if node == peer or node not in self._reported_rtts or peer not in self._reported_rtts:
            return
        self._reported_rtts[node][peer] = rtt_ms
        self._reported_rtts[peer].setdefault(node, None)
        self._add_region_sample(node, peer)

    def remove_link(self, a: str, b: str) -> None:
        """Drop the round-trip times that two nodes have reported for the link between them."""
        if b in self._reported_rtts.get(a, ()):
            del self._reported_rtts[a][b], self._reported_rtts[b][a]

    def get_measured_delay_ms(self, a: str, b: str) -> float | None:
        """Return a link's one-way delay from the larger of its reported round trips, or None without a report."""
        rtt_at_a, rtt_at_b = self._get_reported_rtts(a, b)
        if rtt_at_a is None and rtt_at_b is None:
            return None
        return max(rtt_at_a or 0.0, rtt_at_b or 0.0, 2 * self._same_region_delay_ms) / 2

    def is_overstating_rtt(self, node: str, peer: str) -> bool:
        """Return whether `node` reports a clearly longer round trip for the link than `peer` does."""
        node_rtt, peer_rtt = self._get_reported_rtts(node, peer)
        return (
            node_rtt is not None
            and node_rtt > RTT_MISMATCH_TOLERANCE_FACTOR * (peer_rtt or 0.0) + RTT_MISMATCH_TOLERANCE_MS
        )

    def estimate_delay_ms(self, a: str, b: str) -> float:
        """Return the best estimate of the one-way delay between two nodes."""
        links = self._reported_rtts.get(a)
        if links is None or b not in links:
            return self._estimate_from_regions(a, b)
        rtt_at_a = links[b]
        rtt_at_b = self._reported_rtts[b][a]
        if rtt_at_a is None or rtt_at_b is None:
            return max((rtt_at_a or rtt_at_b or 0.0) / 2, self._estimate_from_regions(a, b))
        return max(rtt_at_a, rtt_at_b, 2 * self._same_region_delay_ms) / 2

    def _estimate_from_regions(self, a: str, b: str) -> float:
        region_a = self._region_by_node.get(a, "")
        region_b = self._region_by_node.get(b, "")
        if not region_a or not region_b:
            return self._cross_region_delay_ms
        samples = self._samples_by_region_pair.get(
            (region_a, region_b) if region_a < region_b else (region_b, region_a)
        )
        if samples is not None:
            sample_ms = samples.samples_ms.get((a, b) if a < b else (b, a), samples.median_ms)
            if sample_ms is not None:
                return sample_ms
        return self._same_region_delay_ms if region_a == region_b else self._cross_region_delay_ms

    def _get_reported_rtts(self, a: str, b: str) -> tuple[float | None, float | None]:
        return self._reported_rtts.get(a, {}).get(b), self._reported_rtts.get(b, {}).get(a)

    def _add_region_sample(self, a: str, b: str) -> None:
        """Use a link that both ends have measured as a sample of the delay between their regions."""
        region_a, region_b = self._region_by_node[a], self._region_by_node[b]
        if not region_a or not region_b or None in self._get_reported_rtts(a, b):
            return
        measured_ms = self.get_measured_delay_ms(a, b)
        assert measured_ms is not None  # Both ends have reported.
        key = (region_a, region_b) if region_a < region_b else (region_b, region_a)
        samples = self._samples_by_region_pair.pop(key, None) or _RegionPairDelaySamples()
        self._samples_by_region_pair[key] = samples
        if len(self._samples_by_region_pair) > MAX_REGION_PAIRS:
            del self._samples_by_region_pair[next(iter(self._samples_by_region_pair))]
        samples.add_sample((a, b) if a < b else (b, a), measured_ms)
