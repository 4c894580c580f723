"""The header Retry-After."""

import time
from email.utils import formatdate

import pytest

from triplewire.broker.outbound.retry_after import parse_retry_after


def test_seconds_and_dates_are_understood():
    assert parse_retry_after({"retry-after": "0"}, 7) == 0
    assert parse_retry_after({"retry-after": "120"}) == 120
    assert 3000 < parse_retry_after({"retry-after": formatdate(time.time() + 3600, usegmt=True)}) <= 3600


@pytest.mark.parametrize("header", ["", "soon", "-1", "1.5", "\u0663", "Fri, 31 Dec 1999 23:59:59 GMT"])
def test_anything_else_gives_the_default(header):
    assert parse_retry_after({"retry-after": header}, 7) == 7


def test_date_without_a_zone_is_in_utc(monkeypatch):
    header = time.asctime(time.gmtime(time.time() + 86_400))
    try:
        with monkeypatch.context() as patch:
            patch.setenv("TZ", "JST-9")
            time.tzset()
            assert parse_retry_after({"retry-after": header}) > 20 * 3600
    finally:
        time.tzset()
