"""The result of a reload of the settings, as the command, the log and the health report show it."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import asdict, dataclass, field
from datetime import UTC, datetime
from typing import Any

from triplewire.broker.model.lifecycle import Change
from triplewire.broker.server.parts.section_digests import SectionChanges

_MAX_PROBLEM_CHARS = 1000


@dataclass(slots=True)
class ReloadReport:
    """What one reload has done, or would have done.

    Attributes:
        added, changed, removed: The full names of sections, such as `triggers.alarm`. `changed` can also have
            `security.permissions` and `tls.certificate`, if the contents of those files have changed.
        resumed: The unchanged outputs that start again, after their receivers had stopped them.
        needs_restart: The settings whose new values are not in force.
        deletions: The changes that delete data or may store false data, and therefore need a confirmation.
        errors: The reasons for which the broker has refused the reload, and has changed nothing.
        warnings: What looks wrong or has not worked, but is no reason to refuse.
    """

    time: str = field(default_factory=lambda: datetime.now(UTC).isoformat(timespec="seconds"))
    added: list[str] = field(default_factory=list)
    changed: list[str] = field(default_factory=list)
    removed: list[str] = field(default_factory=list)
    resumed: list[str] = field(default_factory=list)
    needs_restart: list[str] = field(default_factory=list)
    deletions: list[str] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    is_dry_run: bool = False

    def add_plan(self, sections: SectionChanges, changes: Iterable[Change]) -> None:
        """Enter what the parts intend to do."""
        self.added = sections.added
        self.changed = list(sections.changed)
        self.removed = sections.removed
        for change in changes:
            self.resumed += change.resumed
            self.deletions += change.confirmations
            self.warnings += change.warnings

    def to_json(self) -> dict[str, Any]:
        """Return the report as a JSON object, whose `result` is `applied`, `refused` or `checked`."""
        document = asdict(self)
        is_dry_run = document.pop("is_dry_run")
        return {"result": "refused" if self.errors else "checked" if is_dry_run else "applied", **document}

    def describe_changes(self) -> str:
        """Describe the changed sections in one line."""
        lists = {"added": self.added, "changed": self.changed, "removed": self.removed, "resumed": self.resumed}
        return "; ".join(f"{verb} {', '.join(names)}" for verb, names in lists.items() if names) or "no section differs"

    def describe_problem(self) -> str:
        """Say why the settings in force are not those of the files, or return an empty string."""
        problems = []
        if self.needs_restart:
            problems.append(f"only a restart applies {', '.join(self.needs_restart)}")
        if self.errors:
            problems.append(f"the reload was refused, and the previous settings are in force: {'; '.join(self.errors)}")
        return "; ".join(problem[:_MAX_PROBLEM_CHARS] for problem in problems)
