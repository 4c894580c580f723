"""The questions of `import draft`, for what only the user knows: the roles of the columns, and each other doubt."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Container, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeAlias

import click

from triplewire.broker.values.zones import MAX_XSD_OFFSET, parse_zone
from triplewire.clients.historic.errors import HistoryError, SourceError
from triplewire.clients.historic.plan import FILE_NAME_FIELD
from triplewire.clients.historic.short_mapping.corrections import ColumnRole, DraftCorrections
from triplewire.clients.historic.short_mapping.draft_doubts import (
    DATE_ORDER_SUBJECT,
    ENCODING_SUBJECT,
    HEADER_SUBJECT,
    READING_ROLES,
    ROLES_SUBJECT,
    TABLE_SUBJECT,
    ZONE_COLUMN_SUBJECT,
    ZONE_SUBJECT,
    Doubt,
)
from triplewire.clients.historic.short_mapping.drafting import (
    MappingDraft,
    draft_mapping,
)
from triplewire.clients.historic.short_mapping.id_columns import has_iris
from triplewire.clients.historic.short_mapping.mapping_file import parse_toml_mapping
from triplewire.clients.historic.short_mapping.register_drafting import RegisterDraft, draft_register
from triplewire.clients.prefixes import escape_control_characters

from .preview import print_first_readings, print_notes
from .terminal import is_interactive

Draft: TypeAlias = MappingDraft | RegisterDraft

_ALL: Final = "all"
_ROLE_BY_WORD: Final = {"out" if role == "ignored" else role: role for role in READING_ROLES}
_ROLE_CHANGE_REGEX: Final = re.compile(rf"(.+)\s+({'|'.join(_ROLE_BY_WORD)})")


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
        click.BadParameter: One of `kept_columns` does not exist, or cannot be used as a column of values.
        click.Abort: The user has not answered.
    """
    drafted = _draft(file, corrections)
    if is_interactive():  # All else depends on the sheet or the list.
        drafted, corrections = _settle_doubts(file, drafted, corrections, [TABLE_SUBJECT])
    has_chosen_readings = kept_columns and corrections.sensor_columns
    is_plainly_readings = isinstance(drafted, MappingDraft) and (has_chosen_readings or not drafted.may_list_things)
    if not corrections.kind and not is_plainly_readings:
        print_notes([_describe_guessed_kind(drafted)])
    if kept_columns:
        drafted, corrections = _keep_columns(file, drafted, corrections, kept_columns)
    if not is_interactive():
        return drafted
    # Each answer can change the guesses that the later questions offer. These two even change the columns' names.
    drafted, corrections = _settle_doubts(file, drafted, corrections, [ENCODING_SUBJECT, HEADER_SUBJECT])
    # The readings that are shown with the roles should have the right times.
    drafted, corrections = _settle_doubts(
        file, drafted, corrections, [ZONE_COLUMN_SUBJECT, ZONE_SUBJECT, DATE_ORDER_SUBJECT]
    )
    drafted, corrections = _settle_doubts(file, drafted, corrections, [ROLES_SUBJECT])
    if isinstance(drafted, RegisterDraft):
        if corrections.sensor_columns is None:
            corrections = _ask_for_ids(drafted, corrections)
            drafted = _draft(file, corrections)
        assert isinstance(drafted, RegisterDraft)
        if not kept_columns and (columns := _ask_for_kept_columns(drafted)):
            drafted, corrections = _keep_columns(file, drafted, corrections, columns)
    elif (answers := _ask_for_time_format(drafted, corrections)) != corrections:
        drafted, corrections = _draft(file, answers), answers
    return _settle_doubts(file, drafted, corrections)[0]


def _draft(file: Path, corrections: DraftCorrections) -> Draft:
    return draft_register(file, corrections) or draft_mapping(file, corrections)


def _describe_guessed_kind(drafted: Draft) -> str:
    if isinstance(drafted, MappingDraft):
        return "the rows were treated as readings: if they are things, such as stations, draft with --as register"
    return "the rows were treated as the things of a register: if they are readings, draft with --as readings"


def _keep_columns(
    file: Path, drafted: Draft, corrections: DraftCorrections, columns: Sequence[str]
) -> tuple[Draft, DraftCorrections]:
    """Draft again with only the values of `columns`. Return the new draft and its corrections."""
    if isinstance(drafted, RegisterDraft):
        corrections = replace(corrections, column_roles=_choose_register_roles(drafted, columns))
        return _draft(file, corrections), corrections
    corrections = replace(corrections, value_columns=tuple(columns))
    try:
        corrected = draft_mapping(file, corrections)
    except SourceError as error:
        raise click.BadParameter(str(error), param_hint="--column") from error
    if corrected.key.times is None and (time_columns := _list_time_columns(drafted)):
        raise click.BadParameter(
            f"the time is in {' and '.join(map(repr, time_columns))}: name another column for it with --time-column",
            param_hint="--column",
        )
    return corrected, corrections


def _choose_register_roles(drafted: RegisterDraft, kept_columns: Sequence[str]) -> dict[str, ColumnRole]:
    names = [column.name for column in drafted.columns]
    for name in kept_columns:
        if name not in names:
            raise click.BadParameter(
                f"there is no column {name!r}; the columns are {', '.join(names):.300}", param_hint="--column"
            )
    roles: dict[str, ColumnRole] = {}
    for column in drafted.columns:
        if column.name not in kept_columns and column.role != "ignored":
            roles[column.name] = "ignored"
        elif column.name in kept_columns and column.role == "ignored":
            roles[column.name] = "string"
    return roles


def _list_time_columns(drafted: MappingDraft) -> tuple[str, ...]:
    times = drafted.key.times
    return () if times is None else tuple(drafted.column_names[index] for index in times.indexes)


def _ask_for_time_format(drafted: MappingDraft, corrections: DraftCorrections) -> DraftCorrections:
    if drafted.key.times is None or not drafted.key.times.has_unknown_format:
        return corrections
    question = f"What is the format of {drafted.time_example!r:.60}, such as dd.MM.yyyy HH:mm or epoch_s?"
    return replace(corrections, time_format=_prompt(question).strip())


def _settle_doubts(
    file: Path, drafted: Draft, corrections: DraftCorrections, subjects: Container[str] | None = None
) -> tuple[Draft, DraftCorrections]:
    """Ask about each doubt, or those with some `subjects`, and draft again after each answer."""
    asked = set()
    while doubts := [
        each for each in drafted.doubts if each.subject not in asked and (subjects is None or each.subject in subjects)
    ]:
        doubt = doubts[0]
        if doubt.subject == ROLES_SUBJECT:
            corrections = _ask_for_roles(file, drafted, doubt, corrections)
        else:
            asked.add(doubt.subject)
            corrections = replace(corrections, **_ask_for_answer(doubt))
        drafted = _draft(file, corrections)
    return drafted, corrections


def _ask_for_answer(doubt: Doubt) -> Mapping[str, Any]:
    """Return the corrections that the user chooses. There is no default, because a wrong answer looks plausible."""
    if doubt.subject == ZONE_SUBJECT:
        question = "In which time zone is the file's clock, such as Europe/Berlin, UTC or +01:00?"
        return {"zone": _prompt(question, type=ZoneParam())}
    _print(f"{doubt.question[0].upper()}{doubt.question[1:]}:")
    for number, answer in enumerate(doubt.answers, start=1):
        _print(f"{number:>4}  {answer.meaning}")
    number = _prompt("Which is right?", type=click.IntRange(1, len(doubt.answers)))
    return doubt.answers[int(number) - 1].corrections


def _ask_for_roles(file: Path, drafted: Draft, doubt: Doubt, corrections: DraftCorrections) -> DraftCorrections:
    """Show the roles of the columns and their readings. Return corrections that confirm or change those roles."""
    _print("")
    if not corrections.asks_roles:
        _print(f"{doubt.question[0].upper()}{doubt.question[1:]}.")
    width = max(len(column.name) for column in doubt.columns)
    for number, column in enumerate(doubt.columns, start=1):
        role = "left out" if column.role == "ignored" else column.role
        _print(f"{number:>4}  {column.name:<{width}}  {role:<8}  {column.examples}")
    _print("")
    with suppress(HistoryError):  # The time or the values are still missing.
        print_first_readings(parse_toml_mapping(tomllib.loads(drafted.text), file))
    _print("")
    _print(f"To change a role, give the column's number and one of: {', '.join(_ROLE_BY_WORD)}. For example: 2,3 out")
    if doubt.sensor_name:
        _print(f"All readings get the sensor {doubt.sensor_name!r}. To change that, answer: rename NAME")

    parse_answer = partial(_parse_role_answer, doubt, corrections)
    answered: DraftCorrections = _prompt("Are these roles right? Answer yes, or a change:", value_proc=parse_answer)
    return answered


def _parse_role_answer(doubt: Doubt, corrections: DraftCorrections, answer: str) -> DraftCorrections:
    """Return the corrections that follow from `yes`, `rename NAME` or `COLUMNS ROLE`. Raises `click.BadParameter`."""
    answer = answer.strip()
    confirmation = doubt.answers[0].corrections
    if answer.lower() in ("y", "yes"):
        if not confirmation["time_columns"] or not confirmation["value_columns"]:
            raise click.BadParameter("one column must be the time, and one a value")
        return replace(corrections, **confirmation)
    changes = {**confirmation, "asks_roles": True}
    if answer.startswith("rename ") and doubt.sensor_name:
        return replace(replace(corrections, **changes), sensor_name=answer.removeprefix("rename ").strip())
    if (match := _ROLE_CHANGE_REGEX.fullmatch(answer)) is None:
        raise click.BadParameter("answer yes, or give a column and its role, such as: 2 sensor")
    names = _parse_columns(match[1].strip(), [column.name for column in doubt.columns])
    if FILE_NAME_FIELD in names and match[2] not in ("sensor", "out"):
        raise click.BadParameter("the name of a file can only be the sensor, or be left out")
    for role in READING_ROLES:
        others = tuple(name for name in changes[f"{role}_columns"] if name not in names)
        changes[f"{role}_columns"] = (*others, *names) if role == _ROLE_BY_WORD[match[2]] else others
    return replace(corrections, **changes)


def _ask_for_ids(drafted: RegisterDraft, corrections: DraftCorrections) -> DraftCorrections:
    if all(has_iris(column.values) for column in drafted.columns if column.name in drafted.sensor_columns):
        return corrections
    examples = {column.name: column.values[0] for column in drafted.columns if column.values}
    columns = _ask_for_columns("Which column has the ID of each thing?", examples, {}, drafted.sensor_columns)
    return replace(corrections, sensor_columns=columns)


def _ask_for_kept_columns(drafted: RegisterDraft) -> tuple[str, ...]:
    examples = {column.name: column.values[0] for column in drafted.columns if column.values}
    guess = tuple(column.name for column in drafted.columns if column.values and column.role != "ignored")
    if len(guess) < 2:
        return ()
    return _ask_for_columns("Which columns have the values to import?", examples, {_ALL: tuple(examples)}, guess)


def _ask_for_columns(
    question: str, examples: Mapping[str, str], keywords: Mapping[str, tuple[str, ...]], guess: tuple[str, ...]
) -> tuple[str, ...]:
    """List the columns of `examples`, and return those that the user chooses by number, by name or by a keyword."""
    name_by_number = {str(number): name for number, name in enumerate(examples, start=1)}
    width = max(map(len, examples), default=0)
    click.echo(err=True)
    for number, name in name_by_number.items():
        _print(f"{number:>4}  {name:<{width}}  {examples[name]:.40}")

    def parse_answer(answer: str) -> tuple[str, ...]:
        answer = answer.strip()
        return keywords[answer] if answer in keywords else _parse_columns(answer, list(examples))

    numbers = ",".join(number for name in guess for number, other in name_by_number.items() if other == name)
    default = next((keyword for keyword, names in keywords.items() if names == guess), numbers or None)
    columns: tuple[str, ...] = _prompt(question, default=default, value_proc=parse_answer)
    return columns


def _parse_columns(answer: str, names: Sequence[str]) -> tuple[str, ...]:
    """Return the columns that an answer gives by their numbers or names. Raises `click.BadParameter`."""
    name_by_number = {str(number): name for number, name in enumerate(names, start=1)}
    words = [answer] if answer in names else [word.strip() for word in answer.split(",")]
    chosen = [name_by_number.get(word, word) for word in words]
    for name in chosen:
        if name not in names:
            raise click.BadParameter(f"{name!r} is not in the list: give numbers or names, with commas between")
    return tuple(dict.fromkeys(chosen))


def _print(line: str) -> None:
    click.echo(escape_control_characters(line), err=True)


def _prompt(question: str, **options: Any) -> Any:
    return click.prompt(question, prompt_suffix=" ", err=True, **options)
