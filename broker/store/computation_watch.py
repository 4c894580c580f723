"""Seeing and canceling a long computation of derived graphs from other threads."""

from __future__ import annotations

import contextlib
import mmap
from collections.abc import Callable, Iterator

from triplewire.broker.errors import ShuttingDown

from .protocol import never_cancel

_MAX_DESCRIPTION_BYTES = 1024


class ComputationWatch:
    """The link to the computation that the core is running or waiting for. Any thread may use it."""

    def __init__(self) -> None:
        self._description = mmap.mmap(-1, _MAX_DESCRIPTION_BYTES)  # shared, so that a fork can write it too
        self._check_canceled: Callable[[], None] = never_cancel
        self._is_stopping = False

    def describe(self) -> str:
        """Say what is being computed, such as the inference and its rule. The text is empty unless that takes long."""
        return self._description[:].partition(b"\0")[0].decode(errors="replace")

    def set_description(self, text: str) -> None:
        """Set the result of `describe`."""
        data = text.encode(errors="replace")[: _MAX_DESCRIPTION_BYTES - 1] + b"\0"
        self._description[: len(data)] = data

    @contextlib.contextmanager
    def canceled_by(self, check_canceled: Callable[[], None]) -> Iterator[None]:
        """Let a function end the computations of the block, by raising."""
        self._check_canceled = check_canceled
        try:
            yield
        finally:
            self._check_canceled = never_cancel

    def stop(self) -> None:
        """End all computations without a time limit, because the broker is stopping."""
        self._is_stopping = True

    def check_canceled(self) -> None:
        """Raise `BrokerError` if a computation without a time limit must end."""
        self._check_canceled()
        if self._is_stopping:
            raise ShuttingDown("the broker is stopping")
