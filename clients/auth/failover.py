"""Sending an OAuth request to several brokers in turn, until one accepts it."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from dataclasses import replace
from typing import TypeVar

from triplewire.broker.errors import BrokerRefused, ClientError
from triplewire.clients.protocol.failures import classify_failure
from triplewire.clients.protocol.flows import ConnectFailed, HttpFlow
from triplewire.clients.settings import ClientSettings

T = TypeVar("T")
TargetT = TypeVar("TargetT", bound=Hashable)

# A token is renewed at least five seconds before it expires, which leaves time for a second broker.
_IMPATIENT_TIMEOUT_S = 4.0


def make_impatient(settings: ClientSettings) -> ClientSettings:
    """Return the settings for a request that another broker can answer too."""
    return replace(settings, retries=0, timeout_s=min(settings.timeout_s, _IMPATIENT_TIMEOUT_S))


def is_temporary(error: ClientError) -> bool:
    """Return whether an error says nothing about the request, because the server is unreachable, busy or broken."""
    return not isinstance(error, BrokerRefused) or classify_failure(error).is_temporary


def try_in_turn(
    targets: Sequence[TargetT],
    create_flow: Callable[[TargetT, ClientSettings], HttpFlow[T]],
    settings: ClientSettings,
    errors: dict[TargetT, ClientError],
    *,
    keeps_timeout: bool = False,
) -> HttpFlow[tuple[TargetT, T] | None]:
    """Run a flow for each target until one succeeds. Return that target and its result, or None if all fail.

    Each failure is added to `errors`, and targets that are already there are skipped. Of several targets, each first
    gets a short time and no retries, so that a broker that hangs does not delay the others. The slow and the busy ones
    then get a second attempt. With `keeps_timeout`, the first attempt has the full time too.
    """
    first_settings = settings
    if len(targets) > 1:
        first_settings = replace(settings, retries=0) if keeps_timeout else make_impatient(settings)
    attempts = [(target, first_settings) for target in targets if target not in errors]
    while attempts:
        target, attempt_settings = attempts.pop(0)
        try:
            return target, (yield from create_flow(target, attempt_settings))
        except ClientError as error:
            errors[target] = error
            if attempt_settings is not settings and is_temporary(error) and not isinstance(error, ConnectFailed):
                attempts.append((target, settings))
    return None
