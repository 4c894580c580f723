"""The client side of `GET /whoami`, as a flow (see `flows.py`)."""

from __future__ import annotations

import json
from dataclasses import dataclass
from urllib.parse import urljoin

from triplewire.broker.errors import BrokerMisbehaved
from triplewire.jsap.values import Iri

from .flows import HttpFlow, HttpRequestAction, HttpRequestFlows


@dataclass(frozen=True, slots=True)
class Identity:
    """The user as whom a broker knows a client.

    Attributes:
        name: The name of the login, or None without a login.
        caller: The IRI that named updates get as their `caller`, and the name of the user's own graph. None if the
            client has none.
        groups: The groups in an identity provider's token.
        scopes: The operations that the client may perform.
        readable_graphs: The graphs that the client may read, with "" for the default graph. None if it may read all.
    """

    name: str | None
    caller: Iri | None
    groups: tuple[str, ...]
    scopes: tuple[str, ...]
    readable_graphs: tuple[str, ...] | None = None


def fetch_identity(requests: HttpRequestFlows, query_url: str) -> HttpFlow[Identity]:
    """Fetch the client's own name and IRI."""
    call = HttpRequestAction("GET", urljoin(query_url, "whoami"), is_safe_to_retry=True)
    reply = yield from requests.request_or_raise(call, "application/json")
    try:
        members = json.loads(reply.body)
        name = members["name"]
        caller = Iri(members["caller"]) if members.get("caller") else None
        graphs = members["readable_graphs"]
        readable_graphs = None if graphs is None else tuple(graphs)
        return Identity(name, caller, tuple(members["groups"]), tuple(members["scopes"]), readable_graphs)
    except (ValueError, LookupError, TypeError) as error:
        raise BrokerMisbehaved(f"the response of {call.url} does not describe a client") from error
