"""The options with which `triplewire points` deletes points, renames a key, and undoes either.

A change is first counted by a dry run, and is made only after the user has agreed to that count.
"""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass, fields
from itertools import islice
from typing import Any, TypeVar, cast

import click

from triplewire.clients.history_editor import HistoryEditor
from triplewire.clients.protocol.history_edits import DeletionOptions
from triplewire.jsap.lexical import to_lexical_form

from .common import apply_click_options, format_count
from .help import SectionOption
from .point_keys import parse_keys
from .query import print_table

CommandT = TypeVar("CommandT", bound="Callable[..., object]")

# The parameters of the command that each action accepts. To ignore any other would change more than the user meant.
_PARAMETERS_BY_ACTION = {
    "delete": {"key", "start", "end", "timezone", "above", "below", "dry_run", "yes"},
    "rename_to": {"key", "dry_run", "yes"},
    "undo": set(),
    "edits": set(),
}


@dataclass(frozen=True, slots=True)
class EditOptions:
    """The values of the options that change a history."""

    delete: bool
    above: float | None
    below: float | None
    rename_to: object
    dry_run: bool
    yes: bool
    undo: tuple[str, ...]
    edits: bool

    def choose_action(self, reading_options: Mapping[str, Any]) -> str | None:
        """Return the requested action as a key of `_PARAMETERS_BY_ACTION`, or None if the command only reads.

        `reading_options` has the values of the command's other options, such as `key` and `start`.

        Raises:
            click.UsageError: The options do not fit together.
        """
        own_names = _list_given({field.name: getattr(self, field.name) for field in fields(self)})
        action = next((name for name in own_names if name in _PARAMETERS_BY_ACTION), None)
        if action is None:
            if own_names:
                raise click.UsageError(f"{_spell(own_names[0])} applies only to a change, such as --delete")
            return None
        for name in (*own_names, *_list_given(reading_options)):
            if name != action and name not in _PARAMETERS_BY_ACTION[action]:
                raise click.UsageError(f"{_spell(action)} cannot be combined with {_spell(name)}")
        if self.delete and {"key", "start", "end"}.isdisjoint(_list_given(reading_options)):
            raise click.UsageError("--delete needs --key, --from or --to")
        if self.rename_to is not None and reading_options["key"] is None:
            raise click.UsageError("--rename-to needs --key")
        return action

    def apply(self, editor: HistoryEditor, name: str, reading_options: Mapping[str, Any]) -> None:
        """Carry out the action on the history `name`, and print its outcome."""
        if self.delete:
            selection = {option: reading_options[option] for option in ("key", "start", "end", "timezone")}
            self._delete(editor, name, cast("DeletionOptions", selection | {"above": self.above, "below": self.below}))
        elif self.rename_to is not None:
            self._rename(editor, name, reading_options["key"])
        elif self.edits:
            rows = [(e.edit, e.kind, to_lexical_form(e.time, None)[0], str(e.points)) for e in editor.iter_edits()]
            print_table(("edit", "kind", "time", "points"), rows)
        entries = islice((entry for entry in editor.iter_edits() if entry.edit in self.undo), len(self.undo))
        backfills = {entry.edit for entry in entries if entry.kind == "backfill"}
        for edit in self.undo:
            outcome = "restored or removed" if edit in backfills else "restored"
            print(f"{format_count(editor.undo(edit), 'point')} {outcome}")

    def _delete(self, editor: HistoryEditor, name: str, options: DeletionOptions) -> None:
        plan = editor.delete(dry_run=True, **options)
        if plan.kept:
            print(
                f"keeping {format_count(plan.kept, 'point')} with a present value; correct that with an update first",
                file=sys.stderr,
            )
        scope = " of all keys" if options["key"] is None else ""
        if not plan.deleted:
            print("there is no point to delete")
        elif self._confirm(f"{format_count(plan.deleted, 'point')}{scope} would be deleted from {name}"):
            deletion = editor.delete(**options)
            print(f"{format_count(deletion.deleted, 'point')} deleted{_describe_undo(name, deletion.edit)}")

    def _rename(self, editor: HistoryEditor, name: str, key: object) -> None:
        plan = editor.rename(key, self.rename_to, dry_run=True)
        reason = "the new key has points at their times, or a present value from before them"
        loss = f", and {plan.dropped:,} dropped because {reason}" if plan.dropped else ""
        if self._confirm(f"{format_count(plan.moved, 'point')} would be moved to the new key{loss}"):
            rename = editor.rename(key, self.rename_to)
            counts = f"{format_count(rename.moved, 'point')} moved, {rename.dropped:,} dropped"
            print(f"{counts}{_describe_undo(name, rename.edit)}")

    def _confirm(self, effect: str) -> bool:
        """Return whether to make the change that `effect` describes, and ask the user unless an option says so."""
        if self.dry_run:
            print(effect)
            return False
        if self.yes:
            return True
        if not sys.stdin.isatty():
            raise click.UsageError(f"{effect}; add --yes to do that without a terminal")
        return click.confirm(f"{effect}. Continue?", abort=True, err=True)


def _list_given(values: Mapping[str, object]) -> list[str]:
    return [name for name, value in values.items() if value is not None and value is not False and value != ()]


def _spell(name: str) -> str:
    """Return the option, such as `--from`, that sets the command's parameter `name`."""
    return next(option.opts[0] for option in click.get_current_context().command.params if option.name == name)


def _describe_undo(name: str, edit: str | None) -> str:
    return "" if edit is None else f"; to take that back: triplewire points {name} --undo {edit}"


_option = functools.partial(click.option, cls=SectionOption, section="Changing a history")
_OPTIONS = (
    _option("--delete", is_flag=True, help="Delete the points that --key, --from and --to select."),
    _option("--above", metavar="NUMBER", type=float, help="With --delete: only numbers greater than this."),
    _option("--below", metavar="NUMBER", type=float, help="With --delete: only numbers less than this."),
    _option(
        "--rename-to",
        metavar="[VARIABLE=]KEY",
        multiple=True,
        callback=parse_keys,
        help="Move the points of --key to this key. Can be repeated for several variables.",
    ),
    _option("--dry-run", is_flag=True, help="Count the points that would be deleted or moved, and change nothing."),
    _option("--yes", is_flag=True, help="Delete or rename without asking."),
    _option("--edits", is_flag=True, help="List the deletions, renames and backfills that can be undone."),
    _option("--undo", metavar="EDIT", multiple=True, help="Take back this edit. Can be repeated."),
)


def edit_options(command: CommandT) -> CommandT:
    """Add the options that change a history to a command, which receives them as `edit`."""

    @functools.wraps(command)
    def with_options(**values: Any) -> object:
        edit = EditOptions(**{field.name: values.pop(field.name) for field in fields(EditOptions)})
        return command(edit=edit, **values)

    return cast("CommandT", apply_click_options(_OPTIONS, with_options))
