"""Choice of the node to which a consumer is redirected: one that is near and not full.

A node's cost is the delay between the regions plus a queueing penalty for its load. The penalty is small for a
half-empty node, and exceeds any distance for a full one. Redirected consumers count toward a node's load until its next
status, and for a while afterwards whatever it reports. Otherwise a crowd that arrives within a second would all go to
one node. Near ties are broken at random.

A node without links has no events to deliver, and therefore looks attractively empty. It is chosen last if
other nodes of the stream have links.

A node that has just joined has fetched the recent events all at once, one publisher after the other. It cannot tell
which of them a resuming consumer has passed, and would replay old ones. Such a consumer therefore goes to a node that
was already in the stream at the consumer's position, if one has room.
"""

from __future__ import annotations

import math
import random
from collections.abc import Callable, Iterable, Sequence

from triplewire.gates.relay.overlays.counts import TrackerCounters
from triplewire.gates.relay.overlays.overlays import StreamOverlayManager

from .access import TrackerAccessControl
from .nodes import NodeRecord, NodeTable

_MAX_CANDIDATE_NODES = 256  # The best of a sample of this size is about as good as the best of all nodes.
# A half-full node is as good as an empty one that is this much farther away.
_DELAY_PENALTY_AT_HALF_LOAD_MS = 20.0
_TIE_BREAK_JITTER_MS = 1.0


class ConsumerRedirector:
    """Chooses the node for each consumer, among a stream's members and the nodes that offer to join it."""

    def __init__(
        self,
        node_table: NodeTable,
        overlay_manager: StreamOverlayManager,
        access_policy: TrackerAccessControl,
        rng: random.Random,
        counters: TrackerCounters,
    ) -> None:
        self._node_table = node_table
        self._overlay_manager = overlay_manager
        self._access_policy = access_policy
        self._rng = rng
        self._counters = counters

    def choose_node(
        self,
        stream: str,
        region: str = "",
        avoid: Iterable[str] = (),
        *,
        count_as_load: bool = True,
        resumes_from: float = math.inf,
    ) -> tuple[str, str] | None:
        """Return the ID and stream URL of the best node for a consumer, or None if no node is available.

        `avoid` lists node IDs or stream URLs. With `count_as_load`, the consumer is added to the node's load.
        `resumes_from` is the time from which a resuming consumer needs the events.
        """
        avoided = {*avoid}
        candidate = self._choose_node_by_priority(stream, region, avoided, resumes_from)
        if candidate is None:
            self._counters.not_sent += 1
            return None
        name, node = candidate
        node.redirect_count_since_last_status += count_as_load
        self._counters.sent += 1
        return name, node.last_reported_status.streams_at

    def _choose_node_by_priority(
        self, stream: str, region: str, avoided: set[str], resumes_from: float
    ) -> tuple[str, NodeRecord] | None:
        """Choose a consumer's node, preferring one that has links and spare capacity, and joined before `resumes_from`.

        Next come a newer member, a node that offers to join the stream, the least overloaded node, and a member
        without links.
        """
        members = self._overlay_manager.list_node_ids_in_stream(stream)
        offering_nodes = self._node_table.list_nodes_offering_stream(stream)
        overlay = self._overlay_manager.get_overlay(stream)
        has_links = overlay.node_has_open_links if overlay is not None else _accept_any_node
        if not any(map(has_links, members)):  # The members have just joined, or there is only one.
            has_links = _accept_any_node

        def is_established(name: str) -> bool:
            node = self._node_table.get(name)
            joined_at = node.joined_at_by_stream.get(stream, math.inf) if node is not None else math.inf
            return joined_at <= resumes_from and has_links(name)

        groups: list[tuple[list[str], Callable[[str], bool]]] = [
            (members, has_links),
            (offering_nodes, _accept_any_node),
        ]
        if resumes_from < math.inf:
            groups.insert(0, (members, is_established))
        full_candidates: list[tuple[str, NodeRecord]] = []
        for node_ids, is_eligible in groups:
            candidate = self._choose_node_from_sample(stream, region, node_ids, avoided, is_eligible)
            if candidate is not None and candidate[1].consumer_load_fraction < 1.0:
                return candidate
            full_candidates += [candidate] if candidate is not None else []
        if full_candidates:
            return min(full_candidates, key=lambda candidate: candidate[1].consumer_load_fraction)
        return self._choose_node_from_sample(stream, region, members, avoided, lambda name: not has_links(name))

    def _choose_node_from_sample(
        self,
        stream: str,
        region: str,
        node_ids: Sequence[str],
        avoided: set[str],
        is_eligible: Callable[[str], bool],
    ) -> tuple[str, NodeRecord] | None:
        candidate = None
        if len(node_ids) > _MAX_CANDIDATE_NODES:
            sample = filter(is_eligible, self._rng.sample(node_ids, _MAX_CANDIDATE_NODES))
            candidate = self._choose_best_ranked_node(stream, region, sample, avoided)
        return candidate or self._choose_best_ranked_node(stream, region, filter(is_eligible, node_ids), avoided)

    def _choose_best_ranked_node(
        self, stream: str, region: str, node_ids: Iterable[str], avoided: set[str]
    ) -> tuple[str, NodeRecord] | None:
        serving_nodes = self._filter_nodes_serving_consumers(node_ids, avoided)
        for candidate in rank_nodes_by_delay_and_load(
            serving_nodes, lambda name: self._node_table.estimate_delay_ms(region, name), self._rng
        ):
            # A member may have lost its permission, and an offering node's permission may have changed.
            if not self._access_policy.get_join_refusal_reason(stream, candidate[1].client_access):
                return candidate
        return None

    def _filter_nodes_serving_consumers(
        self, node_ids: Iterable[str], avoided: set[str]
    ) -> list[tuple[str, NodeRecord]]:
        """Return the records of the nodes that have a stream port and are not avoided."""
        return [
            (name, node)
            for name in node_ids
            if name not in avoided
            and (node := self._node_table.get(name)) is not None
            and node.last_reported_status.streams_at
            and node.last_reported_status.streams_at not in avoided
        ]


def _accept_any_node(_: str) -> bool:
    return True


def rank_nodes_by_delay_and_load(
    nodes: Sequence[tuple[str, NodeRecord]], get_delay_ms: Callable[[str], float], rng: random.Random
) -> list[tuple[str, NodeRecord]]:
    """Sort nodes by their cost for a consumer, best first. `get_delay_ms` returns the consumer's delay to a node."""
    delays: dict[str, float] = {}  # by region, since all nodes of a region are equally far

    def compute_cost(candidate: tuple[str, NodeRecord]) -> tuple[float, float]:
        name, node = candidate
        region = node.last_reported_status.region
        if region not in delays:
            delays[region] = get_delay_ms(name)
        load = node.consumer_load_fraction
        if load >= 1.0:
            return float("inf"), load
        return delays[region] + _DELAY_PENALTY_AT_HALF_LOAD_MS * load / (
            1.0 - load
        ) + _TIE_BREAK_JITTER_MS * rng.random(), 0.0

    return sorted(nodes, key=compute_cost)
