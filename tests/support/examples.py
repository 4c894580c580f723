"""Hypothesis profiles.

`quick` (the default) and `full` are seeded, so they try the same examples in every run. `soak` searches at random.
Set TRIPLEWIRE_EXAMPLES to give every test that uses `examples` that many.
"""

from __future__ import annotations

import os
from collections.abc import Iterable

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers

_FULL = 100
_QUICK_PERCENT = 5
# A busy machine is no fault of the code.
_NO_TIMING = {"deadline": None, "suppress_health_check": [HealthCheck.too_slow]}
settings.register_profile("quick", max_examples=_FULL // 10, derandomize=True, **_NO_TIMING)
settings.register_profile("full", max_examples=_FULL // 4, derandomize=True, **_NO_TIMING)
settings.register_profile("soak", max_examples=_FULL * 2, derandomize=False, print_blob=True, **_NO_TIMING)


def ignore_source_constants() -> None:
    """Stop Hypothesis from drawing the literals of imported modules, for which it has no setting.

    Seeded examples would otherwise change with unrelated edits, and with the tests that ran earlier in the process.
    """
    assert callable(providers._get_local_constants)
    providers._get_local_constants = providers.Constants


def examples(count: int) -> int:
    """Scale a number of examples by the profile: a twentieth for `quick`, a quarter for `full`, double for `soak`."""
    if "TRIPLEWIRE_EXAMPLES" in os.environ:
        return int(os.environ["TRIPLEWIRE_EXAMPLES"])
    percent = _QUICK_PERCENT if settings.get_current_profile_name() == "quick" else settings.default.max_examples
    return max(min(count, 10), count * percent // _FULL)


def slow_after(count: int, values: Iterable[object]) -> list[object]:
    """Return the values of a test's parameter, of which `make test-quick` runs only the first `count`."""
    return [
        value if index < count else pytest.param(value, marks=pytest.mark.slow) for index, value in enumerate(values)
    ]
