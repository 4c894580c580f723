"""The client side of `GET /prefixes`, as a flow (see `flows.py`)."""

from __future__ import annotations

import json
from urllib.parse import urljoin

from triplewire.broker.errors import BrokerMisbehaved, BrokerRefused

from .flows import HttpFlow, HttpRequestAction, HttpRequestFlows


def fetch_prefixes(requests: HttpRequestFlows, query_url: str) -> HttpFlow[dict[str, str] | None]:
    """Fetch the prefixes that need no declaration. Return None if the server does not publish them."""
    call = HttpRequestAction("GET", urljoin(query_url, "prefixes"), is_safe_to_retry=True)
    try:
        reply = yield from requests.request_or_raise(call, "application/json")
    except BrokerRefused as error:
        if error.status in {403, 404}:  # an older broker with logins reserves unknown paths for administrators
            return None
        raise
    try:
        return dict(json.loads(reply.body)["prefixes"])
    except (ValueError, LookupError, TypeError) as error:
        raise BrokerMisbehaved(f"the response of {call.url} is not a table of prefixes") from error
