"""Forwarding of posted messages to the broker that runs their input, and thus has its counters and set-aside messages.

The broker that receives a post authenticates the sender, and forwards the message under its own identity. The body is
one line of JSON with the sender's name, rights and idempotency key, followed by the message.
"""

from __future__ import annotations

import json
import uuid
from typing import TYPE_CHECKING

from triplewire.broker.errors import EndpointError, MalformedRequest
from triplewire.broker.model.key_owners import format_key_owner, split_key_owner
from triplewire.gates.connectors.connectors import Connectors
from triplewire.gates.connectors.post import OWNER_OF_GENERATED_KEYS, Post, PostOutcome
from triplewire.gates.connectors.post_gate import send_outcome
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import HttpResponse

from .restricted_writes import decode_rights, encode_rights, require_forwarder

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
            return await _forward(self._leader, post, is_for_writer=False)
        return await self._connectors.apply_post(post)

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Apply a forwarded post. One that is meant for the elected writer is not forwarded again."""
        require_forwarder(request)
        line, _, body = (await request.read_body()).partition(b"\n")
        try:
            head = json.loads(line)
            sender = format_key_owner(str(head["sender"]), str(head.get("user_tag", "")))
            post = Post(str(head["input"]), body, decode_rights(head), sender, str(head["key"]))
            deliver = self._connectors.apply_post if head["for_writer"] else self.deliver
        except (ValueError, KeyError, TypeError, RecursionError) as error:
            raise MalformedRequest(f"the body is not a forwarded post: {error!r:.200}") from error
        await send_outcome(response, await deliver(post))

    async def _deliver_to_writer(self, writer: ElectedWriterRouter, post: Post) -> PostOutcome:
        return await writer.call_writer(
            lambda _: self._connectors.apply_post(post),
            lambda forwarder: _forward(forwarder, post, is_for_writer=True),
        )


async def _forward(forwarder: UpdateForwarder, post: Post, *, is_for_writer: bool) -> PostOutcome:
    client_id, user_tag = split_key_owner(post.sender)
    head = {
        "input": post.input_name,
        "sender": client_id,
        "user_tag": user_tag,
        "key": post.idempotency_key,
        "for_writer": is_for_writer,
    }
    line = json.dumps(head | encode_rights(post.rights))
    response_body = await forwarder.post_to_journal_route(SUBPATH, b"%b\n%b" % (line.encode(), post.body))
    try:
        document = json.loads(response_body)
        return PostOutcome(**{name: document[name] for name in PostOutcome._fields if name in document})
    except (ValueError, KeyError, TypeError):  # a proxy may send a page of its own with status 200
        raise EndpointError(f"the leader answered {response_body[:200]!r}") from None
