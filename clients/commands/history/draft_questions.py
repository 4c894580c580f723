"""The questions of `import draft`, for what only the user knows: the zone, the sensor and the columns to keep."""

from __future__ import annotations

import tomllib
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Final, TypeAlias
from urllib.parse import unquote

import click

from triplewire.broker.values.zones import MAX_XSD_OFFSET, parse_zone
from triplewire.clients.historic.plan import FILE_NAME_FIELD
from triplewire.clients.historic.short_mapping.corrections import ColumnRole, DraftCorrections
from triplewire.clients.historic.short_mapping.drafting import MappingDraft, draft_mapping, has_guessed_zone
from triplewire.clients.historic.short_mapping.id_columns import has_iris
from triplewire.clients.historic.short_mapping.register_drafting import RegisterDraft, draft_register
from triplewire.clients.prefixes import escape_control_characters

from .terminal import is_interactive

Draft: TypeAlias = MappingDraft | RegisterDraft

_ALL: Final = "all"
_NONE: Final = "none"


class ZoneParam(click.ParamType):  # type: ignore[type-arg]  # generic from click 8.2 on
    """Click type for the zone of a mapping."""

    name = "zone"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """Check a zone, and return its text."""
        text = str(value).strip()
        try:
            parse_zone(text, MAX_XSD_OFFSET)
        except ValueError as error:
            self.fail(str(error), param, ctx)
        return text


def draft_with_choices(file: Path, corrections: DraftCorrections, kept_columns: Sequence[str]) -> Draft:
    """Draft a mapping that has only `kept_columns`, if any are given. On a terminal, ask for what is still open.

    Raises:
        SourceError: The file cannot be drafted, or lacks a column that `corrections` names.
        click.BadParameter: One of `kept_columns` has no values to keep.
        click.Abort: The user has not answered.
    """
    drafted = _draft(file, corrections)
    if isinstance(drafted, MappingDraft) and drafted.key.times is None:
        return drafted
    if is_interactive():
        answers = _ask_for_sensor(drafted, _ask_for_zone(drafted, corrections))
        if answers != corrections:
            corrections = answers
            drafted = _draft(file, corrections)  # The choice of the sensor decides which columns have values.
        kept_columns = kept_columns or _ask_for_kept_columns(drafted)
    ignored = _list_ignored_columns(drafted, kept_columns)
    if not ignored:
        return drafted
    roles: dict[str, ColumnRole] = dict.fromkeys(ignored, "ignored")
    return _draft(file, replace(corrections, ignored_columns=ignored, column_roles=roles))


def _draft(file: Path, corrections: DraftCorrections) -> Draft:
    return draft_register(file, corrections) or draft_mapping(file, corrections)


def _ask_for_zone(drafted: Draft, corrections: DraftCorrections) -> DraftCorrections:
    if isinstance(drafted, MappingDraft):
        is_open = has_guessed_zone(drafted.text)
    else:
        is_open = any(not times.zone for times in drafted.local_times)
    if not is_open:
        return corrections
    # There is no default, because times in a wrong zone look plausible.
    question = "The file states no time zone. In which is its clock, such as Europe/Berlin, UTC or +01:00?"
    return replace(corrections, zone=_prompt(question, type=ZoneParam()))


def _ask_for_sensor(drafted: Draft, corrections: DraftCorrections) -> DraftCorrections:
    if corrections.sensor_columns is not None:
        return corrections
    if isinstance(drafted, RegisterDraft):
        return _ask_for_ids(drafted, corrections)
    if drafted.states_sensor:
        return corrections
    assert drafted.key.times is not None
    indexes = [index for index in range(len(drafted.column_names)) if index not in drafted.key.times.indexes]
    guess = tuple(drafted.column_names[index] for index in drafted.key.roles.sensor_columns)
    setting = tomllib.loads(drafted.text)["sensor"]
    keywords: dict[str, tuple[str, ...]] = {_NONE: ()}
    if setting == {"column": FILE_NAME_FIELD}:
        guess = keywords[FILE_NAME_FIELD] = (FILE_NAME_FIELD,)
    question = f"Which column names the sensor? Answer `{_NONE}` if one sensor made all readings."
    columns = _ask_for_columns(question, _list_examples(drafted, indexes), keywords, guess)
    if columns == (FILE_NAME_FIELD,):
        return corrections
    if columns:
        return replace(corrections, sensor_columns=columns)
    default = unquote(setting.removeprefix("sensor/")) if isinstance(setting, str) else None
    name = _prompt("What is the name of that sensor?", default=default, value_proc=_parse_name)
    return replace(corrections, sensor_columns=(), sensor_name=name)


def _ask_for_ids(drafted: RegisterDraft, corrections: DraftCorrections) -> DraftCorrections:
    if all(has_iris(column.values) for column in drafted.columns if column.name in drafted.sensor_columns):
        return corrections
    examples = {column.name: column.values[0] for column in drafted.columns if column.values}
    columns = _ask_for_columns("Which column has the ID of each thing?", examples, {}, drafted.sensor_columns)
    return replace(corrections, sensor_columns=columns)


def _ask_for_kept_columns(drafted: Draft) -> tuple[str, ...]:
    examples = _list_value_columns(drafted)
    if len(examples) < 2:
        return ()
    return _ask_for_columns("Which columns do you want to keep?", examples, {_ALL: tuple(examples)}, tuple(examples))


def _list_value_columns(drafted: Draft) -> dict[str, str]:
    """Return the columns that the user may leave out, each with one of its values."""
    if isinstance(drafted, MappingDraft):
        return _list_examples(drafted, drafted.key.roles.measurement_columns)
    return {column.name: column.values[0] for column in drafted.columns if column.values and column.role != "ignored"}


def _list_examples(drafted: MappingDraft, indexes: Sequence[int]) -> dict[str, str]:
    return {drafted.column_names[index]: drafted.first_row[index] for index in indexes}


def _list_ignored_columns(drafted: Draft, kept_columns: Sequence[str]) -> tuple[str, ...]:
    names = _list_value_columns(drafted)
    for name in kept_columns:
        if name not in names:
            raise click.BadParameter(
                f"{name!r} is not among the columns of values: {', '.join(names):.300}", param_hint="--column"
            )
    return tuple(name for name in names if kept_columns and name not in kept_columns)


def _ask_for_columns(
    question: str, examples: Mapping[str, str], keywords: Mapping[str, tuple[str, ...]], guess: tuple[str, ...]
) -> tuple[str, ...]:
    """List the columns of `examples`, and return those that the user chooses by number, by name or by a keyword."""
    name_by_number = {str(number): name for number, name in enumerate(examples, start=1)}
    width = max(map(len, examples), default=0)
    click.echo(err=True)
    for number, name in name_by_number.items():
        click.echo(escape_control_characters(f"{number:>4}  {name:<{width}}  {examples[name]:.40}"), err=True)

    def parse_answer(answer: str) -> tuple[str, ...]:
        answer = answer.strip()
        if answer in keywords:
            return keywords[answer]
        words = [answer] if answer in examples else [word.strip() for word in answer.split(",")]
        names = [name_by_number.get(word, word) for word in words]
        for name in names:
            if name not in examples:
                raise click.BadParameter(f"{name!r} is not in the list: give numbers or names, with commas between")
        return tuple(dict.fromkeys(names))

    numbers = ",".join(number for name in guess for number, other in name_by_number.items() if other == name)
    default = next((keyword for keyword, names in keywords.items() if names == guess), numbers or None)
    columns: tuple[str, ...] = _prompt(question, default=default, value_proc=parse_answer)
    return columns


def _parse_name(answer: str) -> str:
    if not answer.strip():
        raise click.BadParameter("the name is empty")
    return answer.strip()


def _prompt(question: str, **options: Any) -> Any:
    return click.prompt(question, prompt_suffix=" ", err=True, **options)
