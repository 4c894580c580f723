"""What can go wrong, as classes; each holds the code, the HTTP status and the sentence that the sender is told.

::

    BrokerError                      code, status, description
      RequestError                   the sender's doing: 4xx, logged without a traceback
        MalformedRequest         400
        SparqlSyntaxError        400  line and column, where they are known
        UnsupportedOperation     400  well-formed, but refused by a setting
        QueryTooComplex          400  would endanger the process: too deep, too long a chain, too many joins
        Unauthorized             401  no token, or one that is not good; `challenge` for WWW-Authenticate
        Forbidden                403  the token is good, but not for that
        GraphNotFound            404
        NotFound                 404
        MethodNotAllowed         405  allow
        NotAcceptable            406
        Conflict                 409
          KeyOutOfOrder               a numbered idempotency key is lower than the last one
        Gone                     410
        RequestTooLarge          413
          TermTooLong
        UnsupportedMediaType     415
        KeyReused                422  the idempotency key belongs to a different request
        UnknownSubscription      500  SEPA's own status for it
      Overloaded                     come back later: Retry-After
        TooManyRequests          429
        DeadlineExceeded         504
        ShuttingDown             503
        NotTheWriter             503  another broker writes: nothing has changed
        OutcomeUnknown           503  the writer has changed meanwhile: it may be done
      EngineError                500  ours: logged with a traceback
        StoreError               500  the disk's, or the memory's: logged without one
        EndpointError            502  the remote SPARQL endpoint refused
          EndpointAway                it can't answer now: the same may work later
        UnitFailed               500
      OverBudget                     it would take the core too long: it is done beside it
    NotAtOnce                        it is not surely short: it is done on the core thread
    AlreadyApplied                   a request with the same idempotency key was applied: the core repeats the reply
    StillWriting                     a remote endpoint takes long for a write: the core goes on meanwhile
    ProtocolError                    bytes that are not of the protocol; a gate makes it a MalformedRequest
    ConfigError                      a setting: path into the configuration and what was expected
    ProfileError                     a JSAP: path into the document and what was expected
    JournalDamaged                   a file of the journal: its path, the byte and what was expected there
    ClientError                      what our clients raise
      ConnectionLost
      BrokerRefused                  code, status, description as the broker sent them
      BrokerMisbehaved               the broker's bytes are not of the protocol
      OutboxFull                     too much waits for a broker that is away
"""

from __future__ import annotations

import traceback
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any


class BrokerError(Exception):
    """Something that a sender is told in the protocol's own error form (facts: SEPA's flat error object)."""

    code = "internal_error"
    status = 500

    def __init__(self, description: str, *, code: str | None = None) -> None:
        super().__init__(description)
        self.description = description
        if code is not None:
            self.code = code


class RequestError(BrokerError):
    """The sender's doing."""

    code = "bad_request"
    status = 400


class MalformedRequest(RequestError):
    """The request is not one of the protocol's."""


class SparqlSyntaxError(RequestError):
    """The query or update is not valid SPARQL. `line` and `column` count from 1, and are None if unknown.

    Errors of the broker's own parser also have the `offset` in the text, and the `reason` without the position.
    """

    code = "parsing failed"
    offset: int | None = None
    reason = ""

    def __init__(self, description: str, *, line: int | None = None, column: int | None = None) -> None:
        super().__init__(description)
        self.line = line
        self.column = column


class UnsupportedOperation(RequestError):
    """Well-formed, but refused by a setting (SERVICE, LOAD, a read-only store)."""

    code = "unsupported"


class QueryTooComplex(RequestError):
    """Evaluating it would endanger the process; the limits are settings under [limits]."""

    code = "too_complex"


class Unauthorized(RequestError):
    """No token, or one that is wrong, expired or revoked; the code is one of SEPA's, `challenge` that of RFC 6750."""

    code = "invalid_grant"
    status = 401

    def __init__(self, description: str, *, code: str | None = None, challenge: str = "Bearer") -> None:
        super().__init__(description, code=code)
        self.challenge = challenge


class Forbidden(RequestError):
    """Whoever asks is known, and may not do that."""

    code = "forbidden"
    status = 403


class GraphNotFound(RequestError):
    """The Graph Store Protocol names a graph that is not there."""

    code = "graph_not_found"
    status = 404


class NotFound(RequestError):
    """There is nothing at this path."""

    code = "not_found"
    status = 404


class MethodNotAllowed(RequestError):
    """The path is right, the method is not; `allow` lists those that are."""

    code = "method_not_allowed"
    status = 405

    def __init__(self, description: str, *, allow: tuple[str, ...]) -> None:
        super().__init__(description)
        self.allow = allow


class NotAcceptable(RequestError):
    """None of the media types asked for can be made of this answer."""

    code = "not_acceptable"
    status = 406


class Conflict(RequestError):
    """It does not go together with what is there now."""

    code = "conflict"
    status = 409


class KeyOutOfOrder(Conflict):
    """An idempotency key `NAME:NUMBER` has a lower number than a request that was already applied."""

    code = "idempotency_key_out_of_order"


class KeyReused(RequestError):
    """The client has already used the idempotency key for a different request."""

    code = "idempotency_key_reused"
    status = 422


class RequestTooLarge(RequestError):
    """The body or message is over its limit."""

    code = "too_large"
    status = 413


class TermTooLong(RequestTooLarge):
    """Oxigraph's readers take none so long, and what is stored must be read again: from the journal, by a copy."""

    LIMIT = 16 * 1024 * 1024

    def __init__(self) -> None:
        super().__init__(f"a term has {self.LIMIT} bytes or more: none so long can be stored")


class UnsupportedMediaType(RequestError):
    """The body's media type is not one that this path reads."""

    code = "unsupported_media_type"
    status = 415


class Gone(RequestError):
    """It was there, and is not kept any more: begin anew."""

    code = "gone"
    status = 410


class UnknownSubscription(RequestError):
    """No subscription of that id belongs to this connection."""

    code = "sid_not_found"
    status = 500  # as SEPA's engine; 404 would make SEPA's Java client retry it as a time-out


class Overloaded(BrokerError):
    """Nothing is wrong with the request; the broker can't take it now.  `retry_after_s` goes into Retry-After."""

    code = "overloaded"
    status = 503
    retry_after_s = 1


class TooManyRequests(Overloaded):
    """The queue, or a limit on subscriptions or sockets, is full."""

    code = "too_many_requests"
    status = 429


class DeadlineExceeded(Overloaded):
    """It waited, or ran, longer than the setting allows."""

    code = "timeout"
    status = 504


class ShuttingDown(Overloaded):
    """The broker is draining before it ends."""

    code = "shutting_down"
    status = 503


class NotTheWriter(Overloaded):
    """Of the brokers that share a dataset, another one writes, or none does now; nothing has changed."""

    code = "not_the_writer"


class OutcomeUnknown(Overloaded):
    """The update may be carried out, or not; with the same Idempotency-Key it can be sent again."""

    code = "outcome_unknown"


class EngineError(BrokerError):
    """Ours: logged with a traceback."""


class StoreError(EngineError):
    """Oxigraph failed for a reason that is not the request's syntax."""

    code = "store_error"


class EndpointError(EngineError):
    """The remote SPARQL endpoint refused the request, or could not be reached."""

    code = "sparql11_endpoint"
    status = 502


class EndpointAway(EndpointError):
    """The remote SPARQL endpoint can't answer now, or can't be reached: then it is not `there`.

    `retry_after_s` says when it wants to be asked again, where it does.
    """

    def __init__(self, description: str, *, there: bool = False, retry_after_s: float | None = None) -> None:
        super().__init__(description)
        self.there = there
        self.retry_after_s = retry_after_s


class UnitFailed(EngineError):
    """A subscription's query could no longer be evaluated; the subscription has ended."""

    code = "subscription_failed"


class OverBudget(BrokerError):
    """An evaluation would take longer than the core may spend on it.  Nobody is told: it is done beside the core."""


class NotAtOnce(Exception):
    """It is not surely short, and was not done: it belongs on the core thread."""


class AlreadyApplied(Exception):
    """The request repeats one with the same idempotency key. The attributes are those of `model.Updated`."""

    def __init__(self, sequence: int | None, created: bool, graph: str) -> None:
        super().__init__()
        self.sequence = sequence
        self.created = created
        self.graph = graph


class StillWriting(Exception):
    """A write goes on in the store; when `writing` is done, `finish` does what is left, as the write would have."""

    def __init__(self, writing: Future[bool], finish: Callable[[Any], bool]) -> None:
        super().__init__()
        self.writing = writing
        self.finish = finish


class ProtocolError(ValueError):
    """Bytes that are not a message of the protocol; says what was expected."""


class ConfigError(Exception):
    """A setting is unknown or of the wrong kind; the message starts with its path."""


class ProfileError(Exception):
    """A JSAP can't be used; `path` leads into the document."""

    def __init__(self, path: str, description: str) -> None:
        super().__init__(f"{path}: {description}" if path else description)
        self.path = path
        self.description = description


class JournalDamaged(Exception):
    """What the journal keeps can't be trusted: `path`, the byte `offset` in it, and what was `expected` there.

    No part of the journal is skipped because of it: the start stops.
    """

    def __init__(self, path: str, offset: int, expected: str) -> None:
        super().__init__(f"{path} is damaged at byte {offset}: expected {expected}")
        self.path = path
        self.offset = offset
        self.expected = expected


class ClientError(Exception):
    """Raised by the clients."""


class ConnectionLost(ClientError):
    """The broker can't be reached, or the connection broke."""


class BrokerRefused(ClientError):
    """The broker answered with an error."""

    def __init__(self, code: str, status: int, description: str) -> None:
        super().__init__(f"{description} ({code}, {status})")
        self.code = code
        self.status = status
        self.description = description


class BrokerMisbehaved(ClientError):
    """The broker's bytes are not of the protocol."""


class OutboxFull(ClientError):
    """Too much waits for a broker that is away; the update was not taken."""


def without_frames(error: BrokerError) -> BrokerError:
    """The error, let go of what its tracebacks hold: a pyoxigraph result in a frame must die on its own thread."""
    link: BaseException | None = error
    seen: set[int] = set()  # one that is raised again while another is handled can lead back to itself
    while link is not None and id(link) not in seen:
        seen.add(id(link))
        traceback.clear_frames(link.__traceback__)
        link.__traceback__ = None
        link = link.__cause__ or link.__context__
    return error
