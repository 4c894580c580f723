"""The comparison of new settings with those in force: what a reload can apply, and what it would delete."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING, Any

from triplewire.broker.config import Config

from .checking import CheckedSettings

if TYPE_CHECKING:
    from triplewire.broker.automation.expiry_rule import ExpiryRule

RELOADABLE_SECTIONS = ("inference", "validation", "triggers", "retention", "history", "inputs", "outputs")


@dataclass(frozen=True, slots=True)
class SectionChanges:
    """The enabled sections of two versions of the settings, by their full names such as `triggers.alarm`."""

    added: list[str]
    changed: list[str]
    removed: list[str]
    unchanged: frozenset[str]

    @classmethod
    def between(cls, old: CheckedSettings, new: CheckedSettings) -> SectionChanges:
        """Compare the sections, with the contents of the files that they name."""
        unchanged = frozenset(name for name, digest in new.digests.items() if old.digests.get(name) == digest)
        return cls(
            added=[name for name in new.digests if name not in old.digests],
            changed=[name for name in new.digests if name in old.digests and name not in unchanged],
            removed=[name for name in old.digests if name not in new.digests],
            unchanged=unchanged,
        )

    def affect(self, *sections: str) -> bool:
        """Return whether anything is added, changed or removed under any of `sections`, such as `triggers`."""
        return any(name.partition(".")[0] in sections for name in (*self.added, *self.changed, *self.removed))


def take_reloadable_sections(running: Config, loaded: Config) -> Config:
    """Return the `running` settings with their `RELOADABLE_SECTIONS` replaced by those of `loaded`."""
    return replace(running, **{section: getattr(loaded, section) for section in RELOADABLE_SECTIONS})


def list_differences(first: Config, second: Config) -> list[str]:
    """Return the names of the settings that differ. A table that only one side has is named as a whole."""
    return list(_find_differences("", asdict(first), asdict(second)))


def _find_differences(path: str, first: Any, second: Any) -> Iterator[str]:
    if isinstance(first, dict) and isinstance(second, dict):
        for key in first | second:
            yield from _find_differences(f"{path}.{key}" if path else key, first.get(key), second.get(key))
    elif first != second:
        yield path


def describe_expiries(old: CheckedSettings, new: CheckedSettings, has_history_file: Callable[[str], bool]) -> list[str]:
    """Describe each maximum age in the new settings that may delete what the old settings would keep."""
    deletions = [
        f"retention.{name} deletes each subject whose {policy.time_property} is older than {policy.max_age}"
        for name, rule in new.expiry_rules.items()
        if not new.config.follow.url  # a follower ignores retention
        and not any(_deletes_as_much(earlier, rule) for earlier in old.expiry_rules.values())
        and (policy := new.config.retention[name])
    ]
    for name, definition in new.history_definitions.items():
        earlier = old.history_definitions.get(name)
        earlier_age_us = None if earlier is None else earlier.max_age_us
        is_shorter = definition.max_age_us and (earlier_age_us is None or definition.max_age_us < earlier_age_us)
        if is_shorter and has_history_file(name):
            deletions.append(f"history.{name} deletes the points that are older than {definition.settings.max_age}")
    return deletions


def _deletes_as_much(rule: ExpiryRule, other: ExpiryRule) -> bool:
    """Return whether `rule` is certain to delete everything that `other` deletes."""
    covers_graphs = all(map(rule.covers_graph, other.graphs)) if other.graphs else not rule.graphs
    return covers_graphs and rule.time_property == other.time_property and rule.max_age_ns <= other.max_age_ns
