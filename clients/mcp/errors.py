"""Error messages for a language model: what went wrong, where, and what would help."""

from __future__ import annotations

from triplewire.broker.errors import BrokerMisbehaved, BrokerRefused, ConnectionLost, ProfileError
from triplewire.clients.protocol.failures import classify_failure

# A server's error text can be as long as a web page, so it is truncated.
_MAX_ERROR_DESCRIPTION_CHARS = 2_000


class ToolRefused(Exception):
    """The error that an MCP tool cannot perform a request. Its message is shown to the MCP client."""


def describe_error(error: Exception) -> str | None:
    """Return the message to show the caller for an error, or None for an internal error, whose details are hidden."""
    match error:
        case ToolRefused():
            return str(error)
        case BrokerRefused():
            return _describe_broker_refusal(error)
        case ProfileError():
            return f"The profile does not allow that: {error}"
        case ConnectionLost():
            return f"The broker can't be reached: {error}. Try again later; an update may still have been applied."
        case BrokerMisbehaved():
            return f"The broker's response is invalid: {error}"
        case TimeoutError():
            return (
                "There was no response in time. A query may have to read too much of the dataset: name a subject or a "
                "property, or put LIMIT into a subquery. An update may still have been applied: check with a query "
                "before repeating it."
            )
        case _:
            return None


def _describe_broker_refusal(error: BrokerRefused) -> str:
    description = error.description[:_MAX_ERROR_DESCRIPTION_CHARS]
    kind = classify_failure(error)
    match error.status:
        case 401:
            return f"The broker requires a token, or the given token is invalid: {description} ({error.code}, 401)"
        case 403:
            return f"Not permitted: the token does not allow this. The broker says: {description} ({error.code}, 403)"
        case _ if kind.is_outcome_unknown:
            return (
                f"The broker or its store has failed: {description} ({error.code}, {error.status}). An update may "
                "still have been applied."
            )
        case _ if kind.is_deferral:
            return f"The broker is too busy; try again later: {description} ({error.code}, {error.status})"
        case _:
            return f"The broker refused the request: {description} ({error.code}, {error.status})"
