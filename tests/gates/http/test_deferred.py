"""The ASGI wrapper that creates its application on the first request."""

from __future__ import annotations

import asyncio

import pytest

from triplewire.gates.http.router import LazyApplication


def make_deferred(outcomes):
    """Return a Deferred whose factory raises or succeeds according to `outcomes`, and a list that counts its calls."""
    factory_calls = []

    async def application(scope, receive, send):
        send(scope)

    def make():
        factory_calls.append(1)
        outcome = outcomes.pop(0)
        if outcome is not None:
            raise outcome
        return application

    return LazyApplication(make), factory_calls


async def test_concurrent_first_requests_create_the_lazy_asgi_application_once():
    application, factory_calls = make_deferred([None])
    assert not factory_calls
    handled = []
    await asyncio.gather(*(application(number, None, handled.append) for number in range(5)))
    assert (sorted(handled), len(factory_calls)) == ([0, 1, 2, 3, 4], 1)


async def test_cancelled_request_does_not_cancel_creating_the_asgi_application_for_others():
    application, factory_calls = make_deferred([None])
    handled = []
    first = asyncio.create_task(application("first", None, handled.append))
    second = asyncio.create_task(application("second", None, handled.append))
    await asyncio.sleep(0)
    first.cancel()
    await second
    assert (handled, len(factory_calls)) == (["second"], 1)


async def test_failed_creation_of_the_asgi_application_is_retried_on_the_next_request():
    application, factory_calls = make_deferred([OSError("too many open files"), None])
    handled = []
    with pytest.raises(OSError, match="too many"):
        await application("first", None, handled.append)
    await application("second", None, handled.append)
    assert (handled, len(factory_calls)) == (["second"], 2)
