"""A fixture that raises httpx's default timeout. Import it in a folder's conftest.py."""

from __future__ import annotations

import pytest
from httpx._config import DEFAULT_TIMEOUT_CONFIG


@pytest.fixture(scope="module", autouse=True)
def long_httpx_timeout():
    """Let requests without a timeout of their own wait 30 s. A busy machine can overrun httpx's 5 s."""
    with pytest.MonkeyPatch.context() as patch:
        for phase in ("connect", "read", "write", "pool"):
            patch.setattr(DEFAULT_TIMEOUT_CONFIG, phase, 30.0)
        yield
