"""Forwarding of writes that have a precondition or refusals, or whose clients have rights to only some graphs.

Only the broker that plans a write can check those, so they travel with the write. They have a route of their own,
because a broker of an earlier version would ignore a header, and apply the write unconditionally and with the
forwarder's rights. The body is one line of JSON, followed by the text of the update or by the triples.

For the same reason, an update with refusals goes to a second path, which the same gate serves.
"""

from __future__ import annotations

import json
from typing import Any

from triplewire.broker.errors import Forbidden, MalformedRequest, MethodNotAllowed
from triplewire.broker.model import GraphPrecondition, GraphStoreOperation, GraphStoreWrite, Refusal, Update
from triplewire.broker.rights import Rights, Scope
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import HttpResponse
from triplewire.gates.sparql.authors import attach_author
from triplewire.gates.sparql.conditional import DigestReader
from triplewire.gates.sparql.idempotency import read_idempotency_key
from triplewire.gates.sparql.update import WriteExecutor, build_write_response_headers

SUBPATH = "/restricted"
REFUSABLE_SUBPATH = "/refusable"
METHODS = ("POST", "OPTIONS")


def is_restricted(rights: Rights) -> bool:
    """Return whether there is a graph that a client may not read or write. The right to write includes appending."""
    return rights.readable_graphs is not None or rights.writable_graphs is not None


def needs_restricted_route(write: Update | GraphStoreWrite) -> bool:
    """Return whether a write must be forwarded on this module's route."""
    if is_restricted(write.rights):
        return True
    return bool(write.refusals) if isinstance(write, Update) else write.precondition is not None


def encode_rights(rights: Rights) -> dict[str, Any]:
    """Return a client's rights to graphs as members of a JSON object."""
    graph_sets = {"read": rights.readable_graphs, "append": rights.appendable_graphs, "write": rights.writable_graphs}
    return {name: None if graphs is None else sorted(graphs) for name, graphs in graph_sets.items()}


def decode_rights(head: dict[str, Any]) -> Rights:
    """Decode the result of `encode_rights`. Raise KeyError or TypeError for any other object."""
    return Rights(*(None if head[name] is None else frozenset(head[name]) for name in ("read", "append", "write")))


def encode_restricted_write(write: Update | GraphStoreWrite) -> bytes:
    """Encode a write and its client's rights as a request body. The idempotency key goes into the headers."""
    head = encode_rights(write.rights)
    if isinstance(write, Update):
        head |= {"using": write.using_graphs, "using_named": write.using_named_graphs}
        if write.refusals:
            head["refusals"] = write.refusals
        if write.is_trusted:
            # The nesting makes an earlier version refuse the update, instead of hiding graphs from its conditions.
            head = {"trusted": head}
        text = write.sparql
    else:
        target = {"method": write.operation.value, "graph": write.graph, "dataset": write.is_whole_dataset}
        # The nesting makes a broker that knows no preconditions refuse the write.
        head |= target if write.precondition is None else {"if": write.precondition, "then": target}
        text = write.triples
    return f"{json.dumps(head)}\n{text}".encode()


def decode_restricted_write(body: str) -> Update | GraphStoreWrite:
    """Decode the result of `encode_restricted_write`. Raise `MalformedRequest` for any other text."""
    line, _, text = body.partition("\n")
    try:
        head = json.loads(line)
        is_trusted = "trusted" in head
        if is_trusted:
            head = head["trusted"]
        rights = decode_rights(head)
        precondition = None
        if "if" in head:
            precondition = GraphPrecondition(*head["if"])
            head = head["then"]
        if "method" in head:
            operation = GraphStoreOperation(head["method"])
            return GraphStoreWrite(operation, head["graph"], text, rights, head["dataset"], precondition=precondition)
        using, using_named = tuple(head["using"]), tuple(head["using_named"])
        refusals = tuple(Refusal(str(reason), str(sparql)) for reason, sparql in head.get("refusals", ()))
        return Update(text, using, using_named, rights, is_trusted=is_trusted, refusals=refusals)
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise MalformedRequest(f"the body is not a forwarded write: {error!r:.200}") from error


def require_post(request: HttpRequest) -> None:
    """Raise `MethodNotAllowed` unless the request's method is POST."""
    if request.method != "POST":
        raise MethodNotAllowed(f"{request.method} is not allowed; use POST", allowed_methods=METHODS)


def require_forwarder(request: HttpRequest) -> None:
    """Raise `RequestError` unless the request is a POST from a client that may read and update all graphs."""
    require_post(request)
    request.client_access.require_scope(Scope.UPDATE)
    if is_restricted(request.client_access.rights):
        raise Forbidden("a broker that forwards updates needs the rights to read and write all graphs")


class RestrictedWriteGate:
    """The HTTP handler that applies a forwarded write with the rights of its original client."""

    def __init__(self, write_executor: WriteExecutor, digests: DigestReader) -> None:
        self._write_executor = write_executor
        self._digests = digests

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Apply the write, and respond as the Graph Store does. The forwarder hides what its client may not learn."""
        require_forwarder(request)
        write: Any = decode_restricted_write(await request.read_text())
        write = attach_author(write, request)
        if (key := read_idempotency_key(request)) is not None:
            write = key.attach_to_write_request(write, request.client_access, "")
        if isinstance(write, GraphStoreWrite):
            write = await self._digests.prepare_write(write)
        result = await self._write_executor.submit(write, bulk=request.is_low_priority)
        assert result is not None
        headers = build_write_response_headers(result)
        if result.created_graph_iri:
            headers.append(("Location", result.created_graph_iri))
        status = 201 if result.was_graph_created else 204
        await response.send(status, None, b"", headers, result.journal_sequence_number)
