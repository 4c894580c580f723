"""The questions of `import draft`, for what only the user knows: the time, the sensor, the values and each doubt."""

from __future__ import annotations

import tomllib
from collections.abc import Container, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Final, TypeAlias
from urllib.parse import unquote

import click

from triplewire.broker.values.zones import MAX_XSD_OFFSET, parse_zone
from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plan import FILE_NAME_FIELD
from triplewire.clients.historic.short_mapping.corrections import ColumnRole, DraftCorrections
from triplewire.clients.historic.short_mapping.draft_doubts import ENCODING_SUBJECT, HEADER_SUBJECT, ZONE_SUBJECT
from triplewire.clients.historic.short_mapping.drafting import (
    MappingDraft,
    draft_mapping,
    has_guessed_values,
)
from triplewire.clients.historic.short_mapping.id_columns import has_iris
from triplewire.clients.historic.short_mapping.register_drafting import RegisterDraft, draft_register
from triplewire.clients.prefixes import escape_control_characters

from .preview import print_notes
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
        click.BadParameter: One of `kept_columns` does not exist, or cannot be used as a column of values.
        click.Abort: The user has not answered.
    """
    drafted = _draft(file, corrections)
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
    for ask in (_ask_for_time, _ask_for_time_format, _ask_for_zone, _ask_for_sensor):
        if (answers := ask(drafted, corrections)) != corrections:
            corrections = answers
            drafted = _draft(file, corrections)
        if isinstance(drafted, MappingDraft) and drafted.key.times is None:
            return drafted
    if not kept_columns and (columns := _ask_for_kept_columns(drafted)):
        drafted, corrections = _keep_columns(file, drafted, corrections, columns)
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
    if set(columns) == set(drafted.value_columns) and not has_guessed_values(drafted.text) and not drafted.doubts:
        return drafted, replace(corrections, value_columns=tuple(columns))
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


def _ask_for_time(drafted: Draft, corrections: DraftCorrections) -> DraftCorrections:
    if isinstance(drafted, RegisterDraft) or corrections.time_columns:
        return corrections
    guess = _list_time_columns(drafted)
    has_other_questions = (
        _has_zone_doubt(drafted)
        or (corrections.sensor_columns is None and not drafted.states_sensor)
        or (corrections.value_columns is None and _has_choice_of_values(drafted))
    )
    if guess and not has_other_questions:
        return corrections  # A script that gives the other options must not wait for an answer.
    question = "Which column has the time? If it spans several columns, give the date first."
    keywords: dict[str, tuple[str, ...]] = {} if guess else {_NONE: ()}
    columns = _ask_for_columns(question, _list_examples(drafted), keywords, guess)
    if not columns:
        return corrections
    return replace(corrections, time_columns=columns)


def _ask_for_time_format(drafted: Draft, corrections: DraftCorrections) -> DraftCorrections:
    if isinstance(drafted, RegisterDraft) or drafted.key.times is None or not drafted.key.times.has_unknown_format:
        return corrections
    example = " ".join(drafted.examples[index] for index in drafted.key.times.indexes)
    question = f"What is the format of {example!r:.60}, such as dd.MM.yyyy HH:mm or epoch_s?"
    return replace(corrections, time_format=_prompt(question).strip())


def _has_zone_doubt(drafted: Draft) -> bool:
    return any(doubt.subject == ZONE_SUBJECT for doubt in drafted.doubts)


def _ask_for_zone(drafted: Draft, corrections: DraftCorrections) -> DraftCorrections:
    if not _has_zone_doubt(drafted):
        return corrections
    # There is no default, because times in a wrong zone look plausible.
    question = "The file states no time zone. In which is its clock, such as Europe/Berlin, UTC or +01:00?"
    return replace(corrections, zone=_prompt(question, type=ZoneParam()))


def _settle_doubts(
    file: Path, drafted: Draft, corrections: DraftCorrections, subjects: Container[str] | None = None
) -> tuple[Draft, DraftCorrections]:
    """Ask about each doubt, or those with some `subjects`, and draft again after each answer."""
    asked = {ZONE_SUBJECT}
    while doubts := [
        each for each in drafted.doubts if each.subject not in asked and (subjects is None or each.subject in subjects)
    ]:
        doubt = doubts[0]
        asked.add(doubt.subject)
        click.echo(escape_control_characters(f"{doubt.question[0].upper()}{doubt.question[1:]}:"), err=True)
        for number, answer in enumerate(doubt.answers, start=1):
            click.echo(escape_control_characters(f"{number:>4}  {answer.meaning}"), err=True)
        number = _prompt("Which is right?", type=click.IntRange(1, len(doubt.answers)))
        corrections = replace(corrections, **doubt.answers[number - 1].corrections)
        drafted = _draft(file, corrections)
    return drafted, corrections


def _ask_for_sensor(drafted: Draft, corrections: DraftCorrections) -> DraftCorrections:
    if corrections.sensor_columns is not None:
        return corrections
    if isinstance(drafted, RegisterDraft):
        return _ask_for_ids(drafted, corrections)
    if drafted.states_sensor:
        return corrections
    guess = tuple(drafted.column_names[index] for index in drafted.key.roles.sensor_columns)
    setting = tomllib.loads(drafted.text)["sensor"]
    keywords: dict[str, tuple[str, ...]] = {_NONE: ()}
    if setting == {"column": FILE_NAME_FIELD}:
        guess = keywords[FILE_NAME_FIELD] = (FILE_NAME_FIELD,)
    question = f"Which column names the sensor? Answer `{_NONE}` if one sensor made all readings."
    columns = _ask_for_columns(question, _list_examples(drafted, _list_time_columns(drafted)), keywords, guess)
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
    if isinstance(drafted, RegisterDraft):
        examples = {column.name: column.values[0] for column in drafted.columns if column.values}
        guess = tuple(column.name for column in drafted.columns if column.values and column.role != "ignored")
        has_choice = len(guess) > 1
    else:
        examples = _list_possible_values(drafted)
        guess = drafted.value_columns
        has_choice = _has_choice_of_values(drafted)
    if not has_choice:
        return ()
    return _ask_for_columns("Which columns have the values to import?", examples, {_ALL: tuple(examples)}, guess)


def _has_choice_of_values(drafted: MappingDraft) -> bool:
    examples = _list_possible_values(drafted)
    has_other_values = any(example for name, example in examples.items() if name not in drafted.value_columns)
    return has_other_values or len(drafted.value_columns) > 1


def _list_possible_values(drafted: MappingDraft) -> dict[str, str]:
    sensor_columns = [drafted.column_names[index] for index in drafted.key.roles.sensor_columns]
    return _list_examples(drafted, (*_list_time_columns(drafted), *sensor_columns))


def _list_examples(drafted: MappingDraft, excluded_columns: Sequence[str] = ()) -> dict[str, str]:
    """Return the first value of each column that is not excluded."""
    pairs = zip(drafted.column_names, drafted.examples, strict=True)
    return {name: example for name, example in pairs if name not in excluded_columns}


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
