"""Authentication and rate limiting of the requests to a tracker."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

from fastapi import Request
from fastapi.responses import Response

from triplewire.broker.config import Config
from triplewire.broker.config.stream_checks import is_stream_name
from triplewire.broker.errors import MalformedRequest
from triplewire.broker.rights import Access
from triplewire.broker.security.sites import rate_limit_key
from triplewire.gates.http.response import JSON_CONTENT_TYPE, NOSNIFF_HEADER
from triplewire.gates.http.starlette_body import read_starlette_body
from triplewire.gates.quotas import Quotas
from triplewire.gates.relay.protocol.documents import is_node_id
from triplewire.gates.relay.protocol.statuses import NodeStatus, TrackerMessageLimits

from .access import TrackerAccessControl
from .state import TrackerState

# For the rate limit, each of these amounts counts as one more status.
_STREAMS_PER_RATE_LIMIT_UNIT = 100  # streams listed in a status
_KEY_PROOFS_PER_RATE_LIMIT_UNIT = 10  # proofs verified


class TrackerRequestGuard:
    """Authenticates, authorizes and rate-limits each request before its route runs. `clock` returns seconds."""

    def __init__(
        self,
        config: Config,
        tracker_state: TrackerState,
        access_control: TrackerAccessControl,
        quotas: Quotas,
        clock: Callable[[], float],
    ) -> None:
        self._limits = TrackerMessageLimits(max_streams=config.tracker.streams)
        self._max_status_body_bytes = config.tracker.status_bytes
        self._body_timeout_s = config.http.body_timeout_s
        self._tracker_state = tracker_state
        self._access_control = access_control
        self._quotas = quotas
        self._clock = clock

    async def authenticate(self, request: Request) -> Access:
        """Authenticate a request, and count it against the client's quota.

        Raises:
            Unauthorized: A required token is missing or invalid.
            TooManyRequests: The client or its address sends too many requests.
        """
        access = await self._access_control.authenticate(request.headers.get("authorization"))
        self._quotas.count_request(access.client_id, request.client.host if request.client else None)
        return access

    async def authorize_stream_read(self, request: Request, stream: str) -> Access:
        """Authenticate a request for information about a stream, and check that the client may read the stream.

        Raises:
            MalformedRequest: The stream name is invalid.
            Forbidden: The client may not read the stream.
        """
        access = await self.authenticate(request)
        if not is_stream_name(stream):
            raise MalformedRequest(f"{stream!r:.80} is not a valid stream name: letters, digits, '_', '-', '.'")
        self._access_control.check_can_read_stream(stream, access)
        return access

    async def authorize_node_request(self, request: Request, node_id: str) -> Access:
        """Authenticate a request made on behalf of a node, other than a status.

        Raises:
            MalformedRequest: The node ID is invalid.
            Forbidden: The node belongs to another client, or the token lacks the scope.
            TooManyRequests: The node sends too many requests.
        """
        access = await self._authenticate_node(request, node_id)
        self._tracker_state.nodes.enforce_request_rate_limit(node_id, self._clock(), get_client_network(request))
        return access

    async def authorize_and_parse_node_status(self, request: Request, node_id: str) -> tuple[NodeStatus, Access]:
        """Authorize a status request, and return the parsed status with the client's access.

        A status with many streams counts as several against the rate limit.
        """
        access = await self._authenticate_node(request, node_id)
        self._tracker_state.nodes.enforce_status_rate_limit(node_id, access, self._clock(), get_client_network(request))
        body = await read_starlette_body(
            request, self._max_status_body_bytes, self._body_timeout_s, "tracker.status_bytes"
        )
        address = request.client.host if request.client else None
        self._quotas.count_received_bytes(access.client_id, address, len(body))
        status = NodeStatus.parse(node_id, body, self._limits)
        self._charge_status_rate_limit(
            request,
            node_id,
            access,
            (len(status.streams) + len(status.carries)) // _STREAMS_PER_RATE_LIMIT_UNIT,
        )
        # Another client may have taken the node ID during the upload.
        self._check_node_owner(node_id, access)
        return status, access

    def charge_rate_limit_for_key_proofs(self, request: Request, node_id: str, access: Access, proofs: int) -> None:
        """Count the signatures that the tracker verified for a status report against the node's rate limit."""
        self._charge_status_rate_limit(request, node_id, access, proofs // _KEY_PROOFS_PER_RATE_LIMIT_UNIT)

    def _charge_status_rate_limit(self, request: Request, node_id: str, access: Access, statuses: int) -> None:
        self._tracker_state.nodes.charge_status_rate_limit(
            node_id, access, statuses, self._clock(), get_client_network(request)
        )

    async def _authenticate_node(self, request: Request, node_id: str) -> Access:
        access = await self.authenticate(request)
        if not is_node_id(node_id):
            raise MalformedRequest(f"{node_id!r:.80} is not a valid node ID: 1 to 64 letters, digits, '_', '-', '.'")
        self._check_node_owner(node_id, access)
        return access

    def _check_node_owner(self, node_id: str, access: Access) -> None:
        record = self._tracker_state.nodes.get(node_id)
        self._access_control.check_node_owner(node_id, access, record.client_access if record is not None else None)


def get_client_network(request: Request) -> str:
    """Return the network that a request comes from, for rate limits, or "" if it is unknown."""
    return rate_limit_key(request.client.host) if request.client else ""


def require_query_parameter(request: Request, name: str) -> str:
    """Return a query parameter. Raise MalformedRequest unless it occurs exactly once."""
    values = request.query_params.getlist(name)
    if len(values) != 1:
        raise MalformedRequest(f"the URL needs the parameter {name} exactly once")
    return values[0]


def build_json_response(document: dict[str, Any] | bytes) -> Response:
    """Build an uncacheable response from a JSON document or its encoded bytes."""
    body = document if isinstance(document, bytes) else json.dumps(document, separators=(",", ":")).encode()
    name, value = NOSNIFF_HEADER
    return Response(body, headers={"Content-Type": JSON_CONTENT_TYPE, "Cache-Control": "no-store", name: value})
