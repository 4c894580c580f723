"""What few requests need is made when the first of them comes."""

from __future__ import annotations

import asyncio

import pytest

from triplewire.gates.http.router import Deferred


def deferred(outcomes):
    """Each making takes the next outcome; `made` has how many there were."""
    made = []

    async def application(scope, receive, send):
        send(scope)

    def make():
        made.append(1)
        outcome = outcomes.pop(0)
        if outcome is not None:
            raise outcome
        return application

    return Deferred(make), made


async def test_it_is_made_once_for_all_who_ask_at_the_same_time():
    """And not before."""
    application, made = deferred([None])
    assert not made
    seen = []
    await asyncio.gather(*(application(number, None, seen.append) for number in range(5)))
    assert (sorted(seen), len(made)) == ([0, 1, 2, 3, 4], 1)


async def test_one_who_hangs_up_does_not_end_it_for_others():
    """They wait for the same application."""
    application, made = deferred([None])
    seen = []
    first = asyncio.create_task(application("first", None, seen.append))
    second = asyncio.create_task(application("second", None, seen.append))
    await asyncio.sleep(0)
    first.cancel()
    await second
    assert (seen, len(made)) == (["second"], 1)


async def test_what_failed_is_tried_again():
    """As when there was no file descriptor left for a module."""
    application, made = deferred([OSError("too many open files"), None])
    seen = []
    with pytest.raises(OSError, match="too many"):
        await application("first", None, seen.append)
    await application("second", None, seen.append)
    assert (seen, len(made)) == (["second"], 2)
