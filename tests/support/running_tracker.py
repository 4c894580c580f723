"""Tracker subprocess, and fake nodes that report over HTTP that they have followed its instructions."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Self

import httpx

from triplewire.gates.relay.protocol.statuses import TrackerInstructions, TrackerMessageLimits

from .aws_delays import REGIONS, one_way_ms
from .running_program import RunningProgram, start_program
from .simulated_nodes import SimulatedNode
from .waiting import TIMEOUT_S

_WORLD = len(REGIONS)
_CONSUMERS = (3, 0, 120, 40, 1500, 12, 260)


@dataclass
class RunningTracker(RunningProgram):
    """`triplewire tracker` process on a free port; `http` is its base URL."""

    http: str

    @classmethod
    def start(cls, *arguments: str, env: dict[str, str] | None = None) -> RunningTracker:
        """Start the tracker and wait until it is ready. If it exits instead, raise RuntimeError with its output."""
        found = start_program("tracker", "--set", "tracker.port=0", *arguments, env=env)
        return cls(*found, next(m.group() for line in found.lines if (m := re.search(r"https?://[^/\s]+", line))))


class FakeNodes:
    """Group of simulated nodes of one stream, spread over the world's regions, without sockets of their own."""

    def __init__(
        self,
        at: str,
        stream: str,
        count: int,
        *,
        letters: str = "abcdefgh",
        headers: dict[str, str] | None = None,
    ) -> None:
        """Create the nodes.

        Use different `letters` for each stream, or the same nodes would switch between the streams.
        """
        self.http = httpx.Client(base_url=at, timeout=TIMEOUT_S, headers=headers)
        self.stream = stream
        self.regions = {f"{REGIONS[n % _WORLD]}-{letters[n // _WORLD]}": n % _WORLD for n in range(count)}
        self.nodes = {name: self._node(name, number) for number, name in enumerate(self.regions)}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.http.close()

    def _node(self, name: str, number: int) -> SimulatedNode:
        status_fields = {"consumers": _CONSUMERS[number % len(_CONSUMERS)], "publishes": number == 0}
        links: dict[str, set[str]] = {self.stream: set()}
        return SimulatedNode(name, REGIONS[self.regions[name]], links=links, rtt_ms=self.rtt_ms, more=status_fields)

    def rtt_ms(self, node: str, peer: str) -> float:
        """Return the round-trip time between the regions of two nodes."""
        here, there = self.regions[node], self.regions.get(peer, 0)
        return one_way_ms(here, there) + one_way_ms(there, here)

    def put(self, name: str) -> None:
        """Send a node's status to the tracker, and apply the instructions in the response."""
        headers = {"Content-Type": "application/json"}
        node = self.nodes[name]
        answer = self.http.put(f"/nodes/{name}", content=node.build_status_report().encode(), headers=headers)
        assert answer.status_code == 200, answer.text
        node.take(TrackerInstructions.parse(answer.content, TrackerMessageLimits()))

    def settle(self) -> None:
        """Exchange statuses until all nodes have confirmed their instructions, for at most five rounds."""
        for _ in range(5):
            before = self.links()
            for name in self.nodes:
                self.put(name)
            if before == self.links():
                return

    def links(self) -> dict[str, set[str]]:
        """Map each node to its linked neighbors."""
        return {name: set(node.links.get(self.stream, ())) for name, node in self.nodes.items()}

    def leave(self, name: str) -> None:
        """Deregister a node. The other nodes learn of it in the response to their next status."""
        answer = self.http.delete(f"/nodes/{name}", params={"instance": self.nodes[name].instance})
        assert answer.status_code == 204, answer.text
        del self.nodes[name]
        self.settle()
