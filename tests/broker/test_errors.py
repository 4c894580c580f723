"""The hierarchy, codes and statuses of the errors."""

from __future__ import annotations

import inspect
import re

import pytest

from triplewire.broker import errors
from triplewire.broker.errors import BrokerError, CannotRunOnCore, EngineError, Overloaded, RequestError

LINE = re.compile(r"^( +)(\w+)(?: +(\d{3}))?(?:  (.*))?$")


def documented_errors():
    """Yield the name, parent, status and description of each error in the module's docstring."""
    block = errors.__doc__.split("::\n", 1)[1]
    ancestors: list[tuple[int, str]] = []
    for line in filter(str.strip, block.splitlines()):
        indent, name, status, description = LINE.match(line).groups()
        while ancestors and ancestors[-1][0] >= len(indent):
            ancestors.pop()
        yield (
            name,
            ancestors[-1][1] if ancestors else None,
            int(status) if status else None,
            description or "",
        )
        ancestors.append((len(indent), name))


CLASSES = {
    name: found
    for name, found in inspect.getmembers(errors, inspect.isclass)
    if issubclass(found, Exception) and found.__module__ == errors.__name__ and found.__name__ == name
}
TREE = {name: (parent, status) for name, parent, status, _ in documented_errors()}


def test_docstring_lists_every_error_class():
    assert set(TREE) == set(CLASSES)


@pytest.mark.parametrize("name", TREE)
def test_error_has_its_documented_base_class_and_status(name):
    parent, status = TREE[name]
    base = CLASSES[name].__bases__[0]
    assert base is (CLASSES[parent] if parent else (ValueError if name == "ProtocolError" else Exception))
    if status is not None:
        assert CLASSES[name].status == status


CODES = {
    "BrokerError": ("internal_error", 500),
    "RequestError": ("bad_request", 400),
    "MalformedRequest": ("bad_request", 400),
    "SparqlSyntaxError": ("parsing failed", 400),
    "UnsupportedOperation": ("unsupported", 400),
    "HistoryNotLive": ("history_not_live", 400),
    "QueryTooComplex": ("too_complex", 400),
    "UnsupportedPattern": ("too_complex", 400),
    "Unauthorized": ("invalid_grant", 401),
    "Forbidden": ("forbidden", 403),
    "GraphNotFound": ("graph_not_found", 404),
    "NotFound": ("not_found", 404),
    "MethodNotAllowed": ("method_not_allowed", 405),
    "NotAcceptable": ("not_acceptable", 406),
    "Conflict": ("conflict", 409),
    "Gone": ("gone", 410),
    "IncompleteRange": ("history_incomplete", 409),
    "KeysChanged": ("conflict", 409),
    "IdempotencyKeyOutOfOrder": ("idempotency_key_out_of_order", 409),
    "UpdateRefused": ("refused", 409),
    "RefusalUndecided": ("refusal_undecided", 409),
    "IdempotencyKeyReused": ("idempotency_key_reused", 422),
    "ValidationFailed": ("validation_failed", 422),
    "PreconditionFailed": ("precondition_failed", 412),
    "RequestTooLarge": ("too_large", 413),
    "UnsupportedMediaType": ("unsupported_media_type", 415),
    "SubscribeCancelled": ("cancelled", 499),
    "UnknownSubscription": ("sid_not_found", 500),
    "Overloaded": ("overloaded", 503),
    "TooManyRequests": ("too_many_requests", 429),
    "DeadlineExceeded": ("timeout", 504),
    "UpdateTimedOut": ("timeout", 504),
    "WaitTimedOut": ("timeout", 504),
    "ShuttingDown": ("shutting_down", 503),
    "NotTheJournalWriter": ("not_the_writer", 503),
    "ProtocolMismatch": ("protocol_mismatch", 503),
    "JournalTopicDamaged": ("journal_damaged", 503),
    "UpdateOutcomeUnknown": ("outcome_unknown", 503),
    "EngineError": ("internal_error", 500),
    "StoreError": ("store_error", 500),
    "DirectoryInUse": ("store_error", 500),
    "EndpointError": ("sparql11_endpoint", 502),
    "EndpointUnavailable": ("sparql11_endpoint", 502),
    "EndpointTimedOut": ("sparql11_endpoint", 502),
    "EndpointRefusedUpdate": ("sparql11_endpoint", 502),
    "SubscriptionEvaluationFailed": ("subscription_failed", 500),
    "TermTooLong": ("too_large", 413),
    "NotEnoughMemory": ("not_enough_memory", 413),
}


def test_every_error_class_has_its_pinned_error_code_and_http_status():
    actual = {
        name: (found.code, found.status)
        for name, found in CLASSES.items()
        if issubclass(found, BrokerError) and not issubclass(found, CannotRunOnCore)  # never sent to clients
    }
    assert actual == CODES


@pytest.mark.parametrize("name", CODES)
def test_only_client_errors_are_4xx_and_only_overload_has_retry_after(name):
    """The exceptions are SEPA's 500 for an unknown subscription, and 429."""
    found = CLASSES[name]
    if issubclass(found, RequestError) and name != "UnknownSubscription":
        assert 400 <= found.status < 500
    elif name != "TooManyRequests":
        assert found.status >= 500
    assert hasattr(found, "retry_after_s") == issubclass(found, Overloaded)
    assert not issubclass(found, EngineError) or found.status >= 500


def test_former_name_catches_every_reason_for_background_evaluation():
    reasons = [CLASSES[name] for name, (parent, _) in TREE.items() if parent == "CannotRunOnCore"]
    assert reasons
    assert all(issubclass(reason, errors.CannotRunOnCore) for reason in reasons)


def test_error_code_can_be_overridden_for_one_instance_without_changing_the_class():
    error = RequestError("why", code="parsing failed")
    assert (error.code, error.description, str(error)) == ("parsing failed", "why", "why")
    assert RequestError("why").code == "bad_request"


def test_errors_expose_their_constructor_arguments():
    syntax = errors.SparqlSyntaxError("x", line=2, column=3)
    assert (syntax.line, syntax.column, errors.SparqlSyntaxError("x").line) == (2, 3, None)
    assert errors.MethodNotAllowed("x", allowed_methods=("GET", "POST")).allowed_methods == ("GET", "POST")
    assert str(errors.ProfileError("queries.a", "is missing")) == "queries.a: is missing"
    assert str(errors.ProfileError("", "is empty")) == "is empty"
    refused = errors.BrokerRefused("timeout", 504, "late")
    assert (refused.code, refused.status, refused.description, str(refused)) == (
        "timeout",
        504,
        "late",
        "late (timeout, 504)",
    )


class Tracked:
    """An object that counts its live instances."""

    alive = 0

    def __init__(self):
        Tracked.alive += 1

    def __del__(self):
        Tracked.alive -= 1


def fail_with(cause):
    """Raise an error whose frames, and whose cause's frames, refer to `Tracked` objects."""
    first = Tracked()
    assert first
    try:
        second = Tracked()
        assert second
        raise cause
    except ValueError as error:
        raise RequestError("outer") from error


@pytest.mark.parametrize("chained", [True, False])
def test_stripping_tracebacks_frees_frame_locals(chained):
    try:
        fail_with(ValueError("inner") if chained else RequestError("outer"))
    except RequestError as caught:
        error = caught
    assert Tracked.alive == 2
    assert errors.strip_tracebacks(error) is error
    assert Tracked.alive == 0
    assert error.__traceback__ is None
    assert error.description == "outer"
    assert (error.__cause__ is not None) == chained


def test_stripping_tracebacks_ends_on_cyclic_exception_chain():
    kept = errors.StoreError("kept")
    later = errors.StoreError("later")
    later.__context__, kept.__context__ = kept, later
    assert errors.strip_tracebacks(later) is later
