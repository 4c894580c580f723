"""Forwarding of posted messages to the broker that runs their input, and thus has its counters and set-aside messages.

The broker that receives a post authenticates the sender, and forwards the message under its own identity, in the format
of `write_format.py`. The receiving broker never forwards it again.
"""

from __future__ import annotations

import json
import uuid
from typing import TYPE_CHECKING

from triplewire.gates.connectors.connectors import Connectors
from triplewire.gates.connectors.post import OWNER_OF_GENERATED_KEYS, Post, PostOutcome
from triplewire.gates.connectors.post_gate import send_outcome
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import HttpResponse

from .peer_gate import require_forwarder
from .write_format import decode_message, decode_rights, encode_message, encode_rights

if TYPE_CHECKING:
    from .forwarder import UpdateForwarder
    from .shared_writes import ElectedWriterRouter

SUBPATH = "/posts"


class PostRouter:
    """The router of posts to their inputs, and the HTTP handler for the posts that other brokers forward.

    A follower passes its `leader`, and a broker on Kafka passes `writer`.
    """

    def __init__(
        self, connectors: Connectors, leader: UpdateForwarder | None, writer: ElectedWriterRouter | None
    ) -> None:
        self._connectors = connectors
        self._leader = leader
        self._writer = writer

    async def deliver(self, post: Post) -> PostOutcome:
        """Apply a post at the broker that runs its input, and wait until the change has reached this broker.

        Raises:
            BrokerError: The message is refused, or that broker cannot apply it at the moment.
        """
        if self._writer is not None:
            if post.idempotency_key:
                return await self._deliver_to_writer(self._writer, post)
            # The post is repeated if the writer changes.
            post = post._replace(sender=OWNER_OF_GENERATED_KEYS, idempotency_key=uuid.uuid4().hex)
            return (await self._deliver_to_writer(self._writer, post))._replace(replayed=False)
        if self._leader is not None and self._connectors.runs_at_leader(post.input_name):
            return await _forward(self._leader, post)
        return await self._connectors.apply_post(post)

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Apply a forwarded post."""
        require_forwarder(request)
        with decode_message(await request.read_body()) as (head, body):
            post = Post(str(head["input"]), body, decode_rights(head), str(head["key_owner"]), str(head["key"]))
        await send_outcome(response, await self._connectors.apply_post(post))

    async def _deliver_to_writer(self, writer: ElectedWriterRouter, post: Post) -> PostOutcome:
        return await writer.call_writer(
            lambda _: self._connectors.apply_post(post),
            lambda forwarder: _forward(forwarder, post),
        )


async def _forward(forwarder: UpdateForwarder, post: Post) -> PostOutcome:
    head = encode_rights(post.rights) | {
        "input": post.input_name,
        "key": post.idempotency_key,
        "key_owner": post.sender,
    }
    return PostOutcome(**json.loads(await forwarder.ask_to_write(SUBPATH, encode_message(head, post.body))))
