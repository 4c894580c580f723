"""The HTTP handler of /inputs/NAME, at which an input receives posts."""

from __future__ import annotations

import hmac
import json
from collections.abc import Awaitable, Callable

from triplewire.broker.config.connectors import INPUTS_URL_PATH
from triplewire.broker.errors import BrokerError, MethodNotAllowed, RequestTooLarge, Unauthorized, ValidationFailed
from triplewire.broker.rights import Access, Scope, hash_token
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import IDEMPOTENT_REPLAYED_HEADER, JSON_CONTENT_TYPE, HttpResponse
from triplewire.gates.sparql.idempotency import read_idempotency_key

from .connectors import Connectors
from .post import Post, PostOutcome

METHODS = ("POST", "OPTIONS")
_SENDER_PREFIX = "input\N{NO-BREAK SPACE}"  # no client can register a name with a no-break space
_HIDDEN_REASON = "the broker's administrator can see the reason with `triplewire connectors`"


class PostGate:
    """The handler that reads a posted message, and passes it to `deliver`. Its route needs the scope `update`.

    `may_validate` returns whether shapes can be the reason why a message is set aside.
    """

    def __init__(
        self,
        connectors: Connectors,
        deliver: Callable[[Post], Awaitable[PostOutcome]],
        may_validate: Callable[[], bool],
    ) -> None:
        self._may_validate = may_validate
        self._connectors = connectors
        self._deliver = deliver

    def authenticate(self, request: HttpRequest) -> Access | None:
        """Return the sender's access to this one request, or None if the input has no secret.

        Raises:
            Unauthorized: The request lacks the input's secret.
        """
        name = _read_input_name(request)
        secret_hash = self._connectors.post_secret_hashes.get(name)
        if secret_hash is None:
            return None
        if not hmac.compare_digest(hash_token(request.bearer_token() or ""), secret_hash):
            raise Unauthorized(
                "send the input's secret as Authorization: Bearer SECRET",
                code="invalid_token",
                www_authenticate_challenge='Bearer realm="triplewire"',
            )
        state_name = self._connectors.get_post_settings(name).state_name or name
        return Access(f"{_SENDER_PREFIX}{state_name}", frozenset({Scope.UPDATE}))

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Respond after the message's update has been applied. Raise `BrokerError` if it has not."""
        name = _read_input_name(request)
        config = self._connectors.get_post_settings(name)  # fail before reading the body
        if request.method != "POST":
            raise MethodNotAllowed(f"{request.method} is not allowed for an input; use POST", allowed_methods=METHODS)
        key = read_idempotency_key(request)
        access = request.client_access
        try:
            body = await request.read_body((config.document_bytes, f"inputs.{name}.document_bytes"))
        except RequestTooLarge as error:
            self._connectors.count_unread_post(name, error)
            raise
        post = Post(name, body, access.rights, access.key_owner, key or "")
        has_only_secret = access.client_id.startswith(_SENDER_PREFIX)
        outcome = await (self._deliver_hiding_violations if has_only_secret else self._deliver)(post)
        await send_outcome(response, outcome, 202 if outcome.reason and config.accept_refused else 200)

    async def _deliver_hiding_violations(self, post: Post) -> PostOutcome:
        """Deliver the post of a sender that may read no graph. A violation of the shapes can quote stored values."""
        try:
            outcome = await self._deliver(post)
        except BrokerError as error:
            if error.code != ValidationFailed.code:  # an error of another broker has only the code
                raise
            raise ValidationFailed(f"the message would violate the shapes; {_HIDDEN_REASON}") from error
        if outcome.reason and self._may_validate():
            return outcome._replace(reason=_HIDDEN_REASON)
        return outcome


async def send_outcome(response: HttpResponse, outcome: PostOutcome, status: int = 200) -> None:
    """Respond to a post whose elements have been applied or set aside."""
    headers = [(IDEMPOTENT_REPLAYED_HEADER, "true")] if outcome.replayed else []
    await response.send(status, JSON_CONTENT_TYPE, json.dumps(outcome._asdict()).encode(), headers)


def _read_input_name(request: HttpRequest) -> str:
    return request.path.partition(INPUTS_URL_PATH)[2].strip("/")
