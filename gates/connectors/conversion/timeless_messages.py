"""The warning about readings that an input skips only because they have no time."""

from __future__ import annotations

from .paths import MessagePathContext


class TimelessReadings:
    """A count of the skipped readings that have values but no time. Nothing else reports them if the input `filters`.

    `setting` is the one that has the `path` of the time, and `remedy` says how to do without that time.
    """

    def __init__(self, setting: str, path: str, remedy: str) -> None:
        self._setting = setting
        self._path = path
        self._remedy = remedy
        self._count = 0
        self._last_topic = ""

    def record(self, context: MessagePathContext) -> None:
        """Count a message, or one of its elements."""
        self._count += 1
        self._last_topic = context.message.topic

    @property
    def warning(self) -> str:
        """The warning, or an empty string."""
        if not self._count:
            return ""
        topic = self._last_topic and f", the last on {self._last_topic!r:.100}"
        return (
            f"{self._setting}: skipped messages with values but no time at {self._path} ({self._count} so far{topic}); "
            f"make the devices send it, or {self._remedy} to use the time of arrival"
        )
