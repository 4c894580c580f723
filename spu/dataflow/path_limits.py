"""The limit on the rows that the searches of a plan's path indexes store."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from triplewire.spu.units.unit import StateUnavailable

from .network import Network

TOO_LARGE_REASON = "what its paths reach is too large to store (limits.state_rows, limits.state_rows_per_query)"


@contextmanager
def limit_growth(network: Network, measure: Callable[[], int], max_size: float) -> Iterator[None]:
    """Bound the memory of the searches in the block. Raise StateUnavailable if they store more than `max_size` rows."""
    budget = network.budget
    outer_check = budget.on_check

    def check() -> None:
        if outer_check is not None:
            outer_check()
        network.trim_caches()
        if measure() > max_size:
            raise StateUnavailable(TOO_LARGE_REASON)

    budget.on_check = check
    try:
        yield
        check()
    finally:
        budget.on_check = outer_check
