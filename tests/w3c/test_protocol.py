"""Every test of the SPARQL 1.1 Protocol, at one path for both operations and at one path for each."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from w3c.endpoints import QUERY, UPDATE
from w3c.exchanges import dialogues

if TYPE_CHECKING:
    from w3c.exchanges import Dialogue, Exchange


PREFIX = "/sparql/"  # the manifest's path prefix, which is replaced by the endpoint's path


@pytest.mark.needs_data("w3c")
@pytest.mark.parametrize("dialogue", dialogues("sparql11/protocol/manifest.ttl"), ids=lambda dialogue: dialogue.name)
@pytest.mark.parametrize("paths", ["one-path", "two-paths"])
def test_protocol_requests_get_the_expected_responses(endpoint, dialogue, paths):

    def target(exchange: Exchange) -> str:
        if paths == "one-path":
            path = endpoint.both_path
        else:
            path = endpoint.update_path if is_update(dialogue, exchange) else endpoint.query_path
        return path + exchange.target.removeprefix(PREFIX)

    dialogue.play(endpoint, target, {})


def is_update(dialogue: Dialogue, exchange: Exchange) -> bool:
    """Return whether a request is meant as an update, even if its media type is wrong or missing."""
    content_type = dict(exchange.headers).get("content-type", "")
    if content_type.startswith((QUERY, UPDATE)):
        return content_type.startswith(UPDATE)
    return "update" in dialogue.name.rpartition("/")[2]
