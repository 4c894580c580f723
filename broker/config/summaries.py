"""The settings of summaries. Their queries are checked where they are read."""

from dataclasses import dataclass
from typing import Annotated

from .schema import SettingConstraint


@dataclass(frozen=True, slots=True, kw_only=True)
class SummaryConfig:
    """Settings of a summary: a CONSTRUCT query whose results replace a graph at an interval."""

    query: str = ""
    every_s: Annotated[float, SettingConstraint("be at least 0.1", lambda seconds: seconds >= 0.1)] = 60.0
    reveals: tuple[str, ...] = ()

    @property
    def is_enabled(self) -> bool:
        """Whether any of the section's settings is given."""
        return self != SummaryConfig()
