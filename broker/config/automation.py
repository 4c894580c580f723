"""The settings of inference, alarms, triggers and retention.

Their rules, updates and durations are checked where they are read.
"""

from dataclasses import dataclass, field
from typing import Annotated

from .file_names import FileName, NamesFiles
from .schema import PositiveInt


@dataclass(frozen=True, slots=True, kw_only=True)
class InferenceConfig:
    """Settings of inference. Without `rules`, nothing is inferred."""

    rules: Annotated[tuple[str, ...], NamesFiles(keywords=("rdfs-plus", "owl-rl"))] = ()
    graphs: tuple[str, ...] = ()
    reveals: tuple[str, ...] = ()
    max_triples: PositiveInt = 1_000_000


@dataclass(frozen=True, slots=True, kw_only=True)
class AlarmConfig:
    """Settings of an alarm rule, which opens an alarm for each `key` of a query whose rows meet a condition."""

    query: str = ""
    key: str = ""
    when: str = ""
    until: str = ""
    for_: str = ""
    time: str = ""
    value: str = ""
    graph: str = ""
    max_age: str = "30d"
    late: str = ""
    missing: str = "keep"

    @property
    def is_enabled(self) -> bool:
        """Whether any of the section's settings is given."""
        return self != AlarmConfig()


@dataclass(frozen=True, slots=True, kw_only=True)
class TriggerConfig:
    """Settings of a trigger: an update that the broker applies whenever its WHERE clause has new solutions."""

    update: str = ""
    jsap: FileName = ""
    id: str = ""
    bindings: dict[str, str] = field(default_factory=dict)
    max_depth: PositiveInt = 100
    reveals: tuple[str, ...] = ()

    @property
    def is_enabled(self) -> bool:
        """Whether the section is meant to name an update."""
        return bool(self.update or self.jsap or self.id or self.bindings)


@dataclass(frozen=True, slots=True, kw_only=True)
class RetentionConfig:
    """Settings of a retention policy, which deletes the subjects whose `time_property` is older than `max_age`."""

    time_property: str = ""
    max_age: str = ""
    graphs: tuple[str, ...] = ()

    @property
    def is_enabled(self) -> bool:
        """Whether any of the section's settings is given."""
        return bool(self.time_property or self.max_age or self.graphs)
