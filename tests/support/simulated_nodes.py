"""Nodes without sockets that apply instructions instantly, for testing a tracker's decisions."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from triplewire.broker.config.overlay import TrackerConfig
from triplewire.broker.rights import UNRESTRICTED_ACCESS, Access
from triplewire.gates.relay.protocol.signed_batches import create_key_possession_proof
from triplewire.gates.relay.protocol.statuses import (
    NodeStatus,
    NodeStreamStatus,
    TrackerInstructions,
    TrackerMessageLimits,
)
from triplewire.gates.relay.protocol.tickets import TrackerSigningKey, TrustedTrackerKeys, encode_base64url
from triplewire.gates.relay.tracker.state import TrackerState

if TYPE_CHECKING:
    from collections.abc import Callable

_PRIVATE = Ed25519PrivateKey.generate()
KEY = encode_base64url(_PRIVATE.public_key().public_bytes_raw())
WALL_CLOCK_START = 1_800_000_000.0
DEGREE = 4  # the tracker's default number of neighbors


def publisher_statuses(node: str, *streams: str, **fields: Any) -> dict[str, NodeStreamStatus]:
    """Return the stream statuses of a node that publishes in `streams`, all with the same key."""
    return {
        stream: NodeStreamStatus(
            publishes=True,
            key=KEY,
            proof=encode_base64url(create_key_possession_proof(stream, node, _PRIVATE)),
            **fields,
        )
        for stream in streams
    }


def make_node_status(node: str, instance: str = "i", region: str = "", **fields: Any) -> NodeStatus:
    """Return a valid node status, with defaults for all fields that are not given."""
    streams = fields.pop("streams", {"S": NodeStreamStatus()})
    return NodeStatus(
        node=node,
        instance=instance,
        region=region,
        links_at=fields.pop("links_at", f"ws://{node}.example:8002/links"),
        streams_at=fields.pop("streams_at", f"http://{node}.example:8001"),
        capacity=fields.pop("capacity", 10_000),
        streams=streams,
        **fields,
    )


@dataclass
class SimulatedNode:
    """A simulated node: its links in each stream, and the epoch and counter of its newest instructions."""

    name: str
    region: str = ""
    instance: str = "1"
    links: dict[str, set[str]] = field(default_factory=dict)
    taken: dict[str, tuple[str, int]] = field(default_factory=dict)
    rtt_ms: Callable[[str, str], float] = lambda _, __: 1.0
    reaches: Callable[[str, str], bool] = lambda _, __: True
    applied_instruction_count: int = 0
    more: dict[str, Any] = field(default_factory=dict)

    def build_status_report(self) -> NodeStatus:
        """Build the node's current status."""
        streams = {}
        for stream, peers in self.links.items():
            epoch, counter = self.taken.get(stream, ("", 0))
            rtt_by_peer = {
                peer: self.rtt_ms(self.name, peer) if self.reaches(self.name, peer) else None for peer in sorted(peers)
            }
            streams[stream] = NodeStreamStatus(epoch, counter, rtt_by_peer, **self.more)
        return make_node_status(self.name, self.instance, self.region, streams=streams)

    def take(self, instructions: TrackerInstructions) -> None:
        """Apply instructions, after a round trip through their JSON encoding."""
        parsed = TrackerInstructions.parse(instructions.encode(), TrackerMessageLimits())
        for stream, stream_instructions in parsed.streams.items():
            epoch, counter = self.taken.get(stream, ("", 0))
            if stream_instructions.refused:
                self.links.pop(stream, None)
            elif epoch != parsed.epoch or stream_instructions.counter >= counter:
                self.applied_instruction_count += epoch != parsed.epoch or stream_instructions.counter > counter
                self.links[stream] = {neighbour.node for neighbour in stream_instructions.neighbours}
                self.taken[stream] = (parsed.epoch, stream_instructions.counter)


class AllowAllPolicy:
    """Access policy that lets every client join and publish in every stream."""

    is_registry_loaded = True

    @staticmethod
    def is_stream_registered(stream: str) -> bool:  # noqa: ARG004 - required by the interface
        """Return False, because this policy has no registry."""
        return False

    @staticmethod
    def get_join_refusal_reason(stream: str, access: Access) -> str:  # noqa: ARG004 - required by the interface
        """Return "", because every node may join every stream."""
        return ""

    @staticmethod
    def get_publisher_client_id(stream: str, access: Access) -> str | None:  # noqa: ARG004 - required by the interface
        """Return "", because every node may publish anonymously."""
        return ""


class TrackerSimulation:
    """A tracker's state and its simulated nodes, on one manual clock."""

    def __init__(
        self,
        *,
        seed: int = 1,
        judge: Any = None,
        degree: Callable[[str], int] = lambda _: 0,
        **settings: Any,
    ) -> None:
        self.config = replace(TrackerConfig(collect_s=0.0, improve_s=0.0), **settings)
        self.now = 1000.0
        self.nodes: dict[str, SimulatedNode] = {}
        self.key = TrackerSigningKey.load_or_create(None, lambda: WALL_CLOCK_START + self.now)
        self.judge = judge
        self.degree = degree
        self.tracking = self.started(seed)

    def started(self, seed: int) -> TrackerState:
        """Start or restart the tracker with an empty state, and return it."""
        self.tracking = TrackerState(
            self.config,
            self.key,
            now=self.now,
            policy=self.judge or AllowAllPolicy(),
            get_degree=self.degree,
            seed=seed,
            wall_clock=lambda: WALL_CLOCK_START + self.now,
        )
        return self.tracking

    def join(self, name: str, *streams: str, **more: Any) -> SimulatedNode:
        """Add a node to `streams`, or to S by default, and send its first status."""
        node = self.nodes[name] = SimulatedNode(name, **more)
        node.links = {stream: set() for stream in streams or ("S",)}
        self.speak(name)
        return node

    def speak(self, name: str) -> None:
        """Send a node's status, and apply the reply."""
        node = self.nodes[name]
        node.take(self.tracking.handle_node_status(node.build_status_report(), UNRESTRICTED_ACCESS, self.now))

    def die(self, name: str) -> None:
        """Remove a node without telling the tracker."""
        del self.nodes[name]

    def step(self, seconds: float = 0.05) -> list[str]:
        """Advance the clock, push the instructions that are due, and return the notified nodes."""
        self.now += seconds
        self.tracking.run_periodic_work(self.now)
        notified = [name for name in self.tracking.pop_nodes_due_for_instructions(self.now) if name in self.nodes]
        for name in notified:
            instructions = self.tracking.get_instructions_for_node(name)
            if instructions is not None:
                self.nodes[name].take(instructions)
        return notified

    def run(self, seconds: float, *, step_s: float = 0.25, heartbeat_s: float = 3.0) -> None:
        """Advance the clock while each node sends a status every `heartbeat_s`, staggered."""
        end = self.now + seconds
        while self.now < end:
            self.step(step_s)
            for number, name in enumerate(list(self.nodes)):
                phase = (self.now + number * heartbeat_s / max(len(self.nodes), 1)) % heartbeat_s
                if phase < step_s:
                    self.speak(name)

    def settle(self) -> None:
        """Advance the clock until no notifications are pending."""
        for _ in range(100):
            self.step()
            if not self.tracking.has_unsent_instructions:
                return
        raise AssertionError("the tracker never runs out of notifications")

    def links(self, stream: str = "S") -> set[frozenset[str]]:
        """Return the links that both of their ends have."""
        return {
            frozenset((name, peer))
            for name, node in self.nodes.items()
            for peer in node.links.get(stream, ())
            if peer in self.nodes and name in self.nodes[peer].links.get(stream, ())
        }

    def degrees(self, stream: str = "S") -> dict[str, int]:
        """Return each node's number of links in a stream."""
        links = self.links(stream)
        return {name: sum(name in link for link in links) for name, node in self.nodes.items() if stream in node.links}


def make_overlay(count, *, regions=4, **settings):
    world = TrackerSimulation(**settings)
    for number in range(count):
        world.join(f"n{number:03}", region=f"r{number % regions}")
        world.step(0.02)
    world.settle()
    return world


def build_trusted_keys(world):
    """Return the keys with which a node verifies the tracker's tickets and certificates."""
    keys = TrustedTrackerKeys()
    keys.add_tracker_keys(world.key.export_jwks(), "http://t")
    return keys


def get_stream_instructions(world, name, stream="S"):
    """Return the tracker's current instructions for a node in one stream."""
    return world.tracking.get_instructions_for_node(name).streams[stream]


def isolate_tracker(world, seconds):
    """Let time pass without any contact between the tracker and its nodes."""
    for _ in range(int(seconds * 4)):
        world.now += 0.25
        world.tracking.run_periodic_work(world.now)
        world.tracking.pop_nodes_due_for_instructions(world.now)


class OnlyAnnPolicy(AllowAllPolicy):
    """A policy under which any client may join S, but only ann may join T or publish."""

    allowed = frozenset({"ann"})

    def get_join_refusal_reason(self, stream, who):
        return "not for you" if stream == "T" and who.client_id not in self.allowed else ""

    def get_publisher_client_id(self, _, who):
        return who.client_id if who.client_id in self.allowed else None
