"""The settings of a history. Its query and its duration are checked where they are read."""

from dataclasses import dataclass

from .schema import BoolOrAuto


@dataclass(frozen=True, slots=True, kw_only=True)
class HistoryConfig:
    """Settings of a history, which records the `value` of each row that `query` gains, by `key` and `time`."""

    query: str = ""
    key: tuple[str, ...] = ()
    value: str = ""
    time: str = ""
    max_age: str = ""
    max_hold: str = ""
    restarts: BoolOrAuto = "auto"
    filters: bool = False

    @property
    def is_enabled(self) -> bool:
        """Whether any of the section's settings is given."""
        return bool(self.query or self.key or self.value or self.time or self.max_age or self.max_hold)
