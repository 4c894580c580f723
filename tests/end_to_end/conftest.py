"""Fixtures for the tests that run whole brokers."""

from support.timeouts import long_httpx_timeout  # noqa: F401 - an autouse fixture
