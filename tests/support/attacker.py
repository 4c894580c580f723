"""A misbehaving member of a test overlay.

It registers with the tracker like any node, and has its own links and key.
"""

from __future__ import annotations

import asyncio
import secrets
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Self

import httpx
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosed, InvalidHandshake

from support.overlay import STREAM
from support.waiting import until
from triplewire.gates.relay.node.links import NODE_ID_HEADER, WEBSOCKET_SUBPROTOCOL
from triplewire.gates.relay.protocol.messages import (
    CertificateMessage,
    JoinStreamMessage,
    LinkMessage,
    decode_frame,
    encode_message,
)
from triplewire.gates.relay.protocol.signed_batches import (
    SignedBatch,
    create_key_possession_proof,
    derive_chain_id,
    sign_batch,
)
from triplewire.gates.relay.protocol.statuses import (
    NeighborContact,
    NodeStatus,
    NodeStreamStatus,
    TrackerInstructions,
    TrackerMessageLimits,
)
from triplewire.gates.relay.protocol.tickets import encode_base64url

if TYPE_CHECKING:
    from collections.abc import Callable

    from websockets.asyncio.client import ClientConnection

    from triplewire.gates.relay.protocol.statuses import StreamInstructions

_HEARTBEAT_S = 0.25


def connect_link(url: str, name: str, ticket: str | None) -> connect:
    """Open a link to `url` as the node `name`. Await the result, or use it with `async with`."""
    headers = {NODE_ID_HEADER: name} | ({"Authorization": f"Bearer {ticket}"} if ticket is not None else {})
    return connect(
        url,
        additional_headers=headers,
        subprotocols=[WEBSOCKET_SUBPROTOCOL],
        compression=None,
        max_size=None,
        ping_interval=None,
        close_timeout=0.5,
        proxy=None,
    )


class AttackerLink:
    """One link of an attacker. `heard` lists the messages that arrived."""

    def __init__(self, peer: str, socket: ClientConnection) -> None:
        self.peer = peer
        self.socket = socket
        self.heard: list[LinkMessage] = []
        self._task = asyncio.create_task(self._receive_messages())

    async def _receive_messages(self) -> None:
        with suppress(ConnectionClosed):
            async for frame in self.socket:
                self.heard += decode_frame(frame)

    @property
    def is_open(self) -> bool:
        """Whether the peer has not closed the link."""
        return not self._task.done()

    @property
    def parcels(self) -> list[SignedBatch]:
        """The flooded batches that have arrived."""
        return [message for message in self.heard if isinstance(message, SignedBatch)]

    @property
    def tokens(self) -> list[str]:
        """The tokens of the certificates that have arrived."""
        return [message.certificate_jwt for message in self.heard if isinstance(message, CertificateMessage)]

    async def say(self, *messages: LinkMessage) -> None:
        """Send messages in one frame, unless the link has closed."""
        await self.raw(b"".join(map(encode_message, messages)))

    async def raw(self, frame: bytes | str) -> None:
        """Send arbitrary bytes or text as one frame."""
        with suppress(ConnectionClosed):
            await self.socket.send(frame)

    async def ended(self, within_s: float = 30.0) -> int | None:
        """Wait until the peer has closed the link, and return the close code."""
        await until(lambda: not self.is_open, within_s, f"{self.peer} keeps the link")
        return self.socket.close_code

    async def close(self) -> None:
        """Close the link."""
        if self.is_open:
            await self.socket.close()
        await asyncio.gather(self._task, return_exceptions=True)


class Attacker:
    """A node that links with its assigned neighbors and joins the stream, but forwards nothing.

    The smaller ID of a pair dials, and no other test node's ID starts with `a`, so the attacker needs no port. `names`
    holds every neighbor that it was ever assigned, with the ticket. `says` overrides fields of its stream status.
    """

    def __init__(self, tracker: str, name: str = "a00", *, rtt_ms: float = 1.0, region: str = "", **says: Any) -> None:
        self.name = name
        self.key = Ed25519PrivateKey.generate()
        self.public = self.key.public_key().public_bytes_raw()
        self.chain = derive_chain_id(STREAM, name, self.public)
        self.token = ""
        self.wires: dict[str, AttackerLink] = {}
        self._opened: list[AttackerLink] = []
        self.names: dict[str, NeighborContact] = {}
        self.stream_instructions: StreamInstructions | None = None
        self.publishes = False
        self.dials: Callable[[str], bool] = lambda _: True
        self._says = says
        self._region = region
        self._rtt_ms = rtt_ms
        self._instance = secrets.token_hex(8)
        self._number = 0
        self._taken = ("", 0)
        self._http = httpx.AsyncClient(base_url=tracker, timeout=30)
        self._task: asyncio.Task[None] | None = None

    async def __aenter__(self) -> Self:
        self._task = asyncio.create_task(self._run_heartbeats())
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
        await asyncio.gather(*(wire.close() for wire in self._opened))
        await self._deregister()
        await self._http.aclose()

    async def linked(self, *peers: str, within_s: float = 30.0) -> None:
        """Wait until `peers`, or else all assigned neighbors, share the stream with the attacker."""

        def shared() -> bool:
            wanted = (
                peers or tuple(neighbor.node for neighbor in self.stream_instructions.neighbours)
                if self.stream_instructions
                else ()
            )
            return bool(wanted) and all(self._shares(peer) for peer in wanted)

        await until(
            shared,
            within_s,
            lambda: f"{self.name} has {[*self.wires]}, and the instructions {self.stream_instructions}",
        )

    def _shares(self, peer: str) -> bool:
        wire = self.wires.get(peer)
        return (
            wire is not None
            and wire.is_open
            and any(isinstance(neighbor, JoinStreamMessage) for neighbor in wire.heard)
        )

    async def certified(self) -> str:
        """Become a legitimate publisher, and return the certificate of the attacker's chain."""
        self.publishes = True
        await until(lambda: self.token, 30, "the tracker gives it no certificate")
        return self.token

    def parcel(self, first: int, items: list[Any], **overrides: Any) -> SignedBatch:
        """Sign a batch of the attacker's chain with its key, unless `chain` or `key` is overridden."""
        return sign_batch(overrides.get("chain", self.chain), first, items, overrides.get("key", self.key))

    async def dial(self, peer: str, ticket: str | None = None, *, as_name: str | None = None) -> AttackerLink:
        """Open another link to a node that the tracker has assigned."""
        neighbor = self.names[peer]
        socket = await connect_link(neighbor.links_at, as_name or self.name, ticket or neighbor.ticket)
        wire = AttackerLink(peer, socket)
        self._opened.append(wire)
        return wire

    async def share(self, peer: str) -> AttackerLink:
        """Open another link, and send JOIN over it with the newest ticket."""
        wire = await self.dial(peer)
        await wire.say(JoinStreamMessage(STREAM, self.names[peer].ticket))
        return wire

    def status(self, **says: Any) -> NodeStatus:
        """Build the attacker's next status for the tracker."""
        self._number += 1
        epoch, counter = self._taken
        linked = {peer: self._rtt_ms for peer, wire in self.wires.items() if wire.is_open}
        # Report links to other attackers too, since they do not contradict that.
        linked |= {peer: self._rtt_ms for peer in self.names if peer.startswith("a")}
        status_fields = {"neighbours": linked, "publishes": self.publishes, "consumers": 1} | self._says | says
        proven = {
            "key": encode_base64url(self.public),
            "proof": encode_base64url(create_key_possession_proof(STREAM, self.name, self.key)),
        }
        return NodeStatus(
            node=self.name,
            instance=self._instance,
            number=self._number,
            region=self._region,
            links_at="ws://127.0.0.1:9/links",
            streams_at="",
            capacity=1,
            streams={STREAM: NodeStreamStatus(epoch, counter, **((proven if self.publishes else {}) | status_fields))},
        )

    async def put(self, body: bytes | None = None) -> httpx.Response:
        """Send a status, or an arbitrary body in its place."""
        content = self.status().encode() if body is None else body
        headers = {"Content-Type": "application/json"}
        return await self._http.put(f"/nodes/{self.name}", content=content, headers=headers)

    async def _deregister(self) -> None:
        await self._http.delete(f"/nodes/{self.name}", params={"instance": self._instance})

    async def _run_heartbeats(self) -> None:
        while True:
            response = await self.put()
            if response.is_success:
                instructions = TrackerInstructions.parse(response.content, TrackerMessageLimits())
                if (stream_instructions := instructions.streams.get(STREAM)) is not None:
                    self.stream_instructions, self.token = (
                        stream_instructions,
                        stream_instructions.certificate,
                    )
                    self._taken = (instructions.epoch, stream_instructions.counter)
                    self.names |= {neighbor.node: neighbor for neighbor in stream_instructions.neighbours}
                    await self._link_with_neighbors(stream_instructions)
            await asyncio.sleep(_HEARTBEAT_S)

    async def _link_with_neighbors(self, instructions: StreamInstructions) -> None:
        for neighbor in instructions.neighbours:
            wire = self.wires.get(neighbor.node)
            if (wire is None or not wire.is_open) and self.dials(neighbor.node):
                with suppress(OSError, InvalidHandshake, TimeoutError):
                    self.wires[neighbor.node] = await self.share(neighbor.node)
