"""Each fuzz test runs twice: one seeded round in `make test-all`, and a random search in `make soak`."""

from __future__ import annotations

import pytest
from support.fuzzing import FUZZ_S


@pytest.fixture(
    params=[
        pytest.param(0, marks=pytest.mark.slow, id="seeded"),
        pytest.param(FUZZ_S, marks=[pytest.mark.soak, pytest.mark.timeout(FUZZ_S * 3 + 180)], id="search"),
    ]
)
def fuzz_s(request) -> float:
    """The `seconds` to pass to `fuzz`."""
    return request.param
