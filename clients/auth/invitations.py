"""The requests that create, list and revoke invitations, as flows without I/O."""

from __future__ import annotations

import json
from typing import Any
from urllib.parse import urlencode

from triplewire.broker.errors import BrokerMisbehaved
from triplewire.clients.protocol.authorization import Authorization
from triplewire.clients.protocol.flows import HttpFlow, HttpRequestAction, HttpRequestFlows
from triplewire.clients.settings import ClientSettings

_JSON = "application/json"


class InvitationFlows:
    """A factory of flows for the invitations of the broker at `base_url`. A flow raises `BrokerRefused` if it fails."""

    def __init__(self, base_url: str, settings: ClientSettings, authorization: Authorization) -> None:
        self._url = f"{base_url}oauth/invitations"
        self._requests = HttpRequestFlows(settings, authorization)

    def invite(self, name: str, role: str, expires_in_s: int) -> HttpFlow[dict[str, Any]]:
        """Invite a person, and return the broker's response with the code for the link."""
        form = urlencode({"name": name, "role": role, "expires_in": expires_in_s}, errors="replace").encode()
        headers = {"content-type": "application/x-www-form-urlencoded"}
        return (yield from self._request_json(HttpRequestAction("POST", self._url, (), headers, form), "code"))

    def list_invitations(self) -> HttpFlow[list[dict[str, Any]]]:
        """Return all invitations."""
        document = yield from self._request_json(
            HttpRequestAction("GET", self._url, is_safe_to_retry=True), "invitations"
        )
        return list(document["invitations"])

    def revoke(self, name: str) -> HttpFlow[None]:
        """Revoke a person's invitation."""
        yield from self._requests.request_or_raise(HttpRequestAction("DELETE", self._url, (("name", name),)), _JSON)

    def _request_json(self, call: HttpRequestAction, required_key: str) -> HttpFlow[dict[str, Any]]:
        reply = yield from self._requests.request_or_raise(call, _JSON)
        try:
            document = json.loads(reply.body)
        except ValueError:
            document = None
        if not isinstance(document, dict) or required_key not in document:
            raise BrokerMisbehaved(f"the response of {self._url} is not that of a Triplewire broker")
        return document
