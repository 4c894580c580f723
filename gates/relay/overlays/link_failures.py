"""Detection of assigned neighbors that cannot establish their link, from the statuses of both.

If both nodes report the link as missing, the pair is blocked: at once if one could not reach the other, and otherwise
after a delay, because links break and recover. A report from only one node takes longer to count.

Each node may have a few pairs blocked, and after that only one now and then. Otherwise a node could refuse links until
it is paired with its victim, and an unreachable node would make all other nodes change their links. If both nodes
report the failure, it counts against both, since neither is known to be at fault. Beyond the limit, the pair stays
assigned.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from triplewire.broker.runtime.rate_limits import KeyedRateLimiter

_MIN_MISSING_LINK_REPORTS = 2  # statuses without the link before the pair is blocked
_PAIR_BLOCK_RATE_INTERVAL_S = 30.0  # A node may have one more pair blocked after this time.


@dataclass(slots=True)
class _MissingLink:
    """A node's reports that it has no link to an assigned neighbor: since when, and in how many statuses."""

    missing_since: float
    report_count: int = 0
    is_peer_unreachable: bool = False


class LinkFailureDetector:
    """A detector of assigned neighbors that cannot link, which keeps such pairs of nodes apart for a while.

    Each detector serves one stream. Times are in seconds.
    """

    def __init__(self, missing_link_timeout_s: float, pair_block_duration_s: float, burst: int) -> None:
        """Keep two nodes apart for `pair_block_duration_s` once their link is missing for `missing_link_timeout_s`.

        At most `burst` pairs of one node can be blocked at once.
        """
        self._missing_link_timeout_s = missing_link_timeout_s
        self._pair_block_duration_s = pair_block_duration_s
        self._pair_block_rate_limiter = KeyedRateLimiter(_PAIR_BLOCK_RATE_INTERVAL_S, burst)
        self._missing_links: dict[str, dict[str, _MissingLink]] = {}
        self._blocked_node_pairs: deque[tuple[float, str, str]] = deque()

    def block_peers_with_failed_links(
        self,
        node: str,
        assigned_neighbors: Iterable[str],
        reported_rtts: Mapping[str, float | None],
        now: float,
    ) -> list[str]:
        """Return the assigned neighbors to which a node has reported no link for too long, and block those pairs.

        The tracker does not assign the nodes of a blocked pair to each other until the block expires.
        """
        previous = self._missing_links.get(node, {})
        missing_links: dict[str, _MissingLink] = {}
        for peer in assigned_neighbors:
            if reported_rtts.get(peer) is None:
                missing_link = missing_links[peer] = previous.get(peer) or _MissingLink(now)
                missing_link.report_count += 1
                missing_link.is_peer_unreachable = peer in reported_rtts
        if missing_links:
            self._missing_links[node] = missing_links
        else:
            self._missing_links.pop(node, None)
        blocked_peers = [
            peer
            for peer, missing_link in missing_links.items()
            if self._should_block_node_pair(node, peer, missing_link, now)
        ]
        for peer in blocked_peers:
            self._block_node_pair(node, peer, now)
        return blocked_peers

    def remove_node(self, node: str) -> None:
        """Forget the reports of missing links by and about a node.

        Its count of blocked pairs stays, because the node could otherwise rejoin to get new neighbors.
        """
        self._missing_links.pop(node, None)
        for missing_links in self._missing_links.values():
            missing_links.pop(node, None)

    def pop_unblocked_node_pairs(self, now: float) -> list[tuple[str, str]]:
        """Remove and return the pairs of nodes that were kept apart after a failed link, and may now link again."""
        pairs: list[tuple[str, str]] = []
        while self._blocked_node_pairs and self._blocked_node_pairs[0][0] <= now:
            _, node, peer = self._blocked_node_pairs.popleft()
            pairs.append((node, peer))
        return pairs

    def _should_block_node_pair(self, node: str, peer: str, missing_link: _MissingLink, now: float) -> bool:
        if missing_link.report_count < _MIN_MISSING_LINK_REPORTS:
            return False
        is_agreed = node in self._missing_links.get(peer, ())
        if is_agreed:
            wait_s = 0.0 if missing_link.is_peer_unreachable else self._missing_link_timeout_s
        else:
            wait_s = (
                self._missing_link_timeout_s if missing_link.is_peer_unreachable else 2 * self._missing_link_timeout_s
            )
        charged_nodes = (node, peer) if is_agreed else (node,)
        if now - missing_link.missing_since < wait_s or any(
            self._pair_block_rate_limiter.is_exhausted(charged_node, now) for charged_node in charged_nodes
        ):
            return False
        for charged_node in charged_nodes:
            self._pair_block_rate_limiter.consume_allowance(charged_node, 1.0, now)
        return True

    def _block_node_pair(self, node: str, peer: str, now: float) -> None:
        for end, other_end in ((node, peer), (peer, node)):
            missing_links = self._missing_links.get(end, {})
            missing_links.pop(other_end, None)
            if not missing_links:
                self._missing_links.pop(end, None)
        self._blocked_node_pairs.append((now + self._pair_block_duration_s, node, peer))
