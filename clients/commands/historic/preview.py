"""The output of `import --dry-run` and `import draft --out`: some readings or things, their number, and problems."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from triplewire.clients.historic.doubts import describe_unchecked_guesses, find_result_doubts
from triplewire.clients.historic.errors import HistoryError, SparkRequired
from triplewire.clients.historic.plain.evaluation import Quad, format_quad
from triplewire.clients.historic.plain.preview import (
    MAX_KEPT_QUADS,
    ImportPreview,
    extract_readings,
    map_all_rows,
    preview_files,
)
from triplewire.clients.historic.plan import MappingPlan, override_source_paths
from triplewire.clients.historic.reading_table import (
    MAX_TABLE_READINGS,
    READING_TABLE_HEADINGS,
    build_reading_table,
    describe_reading_count,
)
from triplewire.clients.historic.register import Register, find_register_iri
from triplewire.clients.prefixes import escape_control_characters

from .doubts import announce_doubts
from .options import SparkOptions
from .progress import show_spinner
from .terminal import print_warning

_PRINTED_SUBJECTS: Final = 4
_PRINTED_THINGS: Final = 2
_PRINTED_REJECTIONS: Final = 10
_MAX_FIRST_VALUES: Final = 200


def print_mapping_preview(
    mapping_file: Path,
    mapping: MappingPlan,
    paths: Mapping[str, str],
    spark: SparkOptions,
    *,
    as_points: bool = False,
    keeps_all_quads: bool = False,
) -> ImportPreview:
    """Print the first quads to standard output, and the readings and problems to standard error. Return them too.

    On a terminal, the table of readings replaces the quads. With `as_points`, its IRIs are whole, because they become
    the keys of a history, and must equal those of the live readings. With `keeps_all_quads`, the result has the
    quads of all rows that were checked without Spark.
    """
    mapping = override_source_paths(mapping, paths)
    preview = _create_preview(mapping, spark, sys.maxsize if keeps_all_quads else MAX_KEPT_QUADS)
    if find_register_iri(mapping) is not None:
        _print_register_preview(mapping_file, Register.from_quads(mapping, preview.quads), preview)
        announce_doubts([*mapping.doubts, *preview.doubts])
        return preview
    if not preview.readings or not sys.stdout.isatty():
        _print_first_quads(preview.quads)
    rows = build_reading_table(preview.readings, "" if as_points else mapping.base_iri)
    lines = _format_table([READING_TABLE_HEADINGS, *rows]) if rows else []
    if preview.readings or not preview.quads:
        lines.append(describe_reading_count(preview))
    _print_lines(lines)
    print_rejections(preview, describe_unchecked_guesses(mapping_file))
    if preview.conflicts is not None and not preview.conflicts.is_within_one_file:
        print_warning(preview.conflicts.describe())
    announce_doubts([*mapping.doubts, *preview.doubts])
    return preview


def print_first_readings(mapping: MappingPlan) -> None:
    """Print the readings of the first rows to standard error, for a question. A dry run has the problems."""
    with suppress(HistoryError):
        readings = preview_files(mapping, max_values=_MAX_FIRST_VALUES).readings
        if rows := build_reading_table(readings, mapping.base_iri):
            _print_lines(_format_table([READING_TABLE_HEADINGS, *rows]))


def _print_register_preview(mapping_file: Path, register: Register, preview: ImportPreview) -> None:
    if not sys.stdout.isatty():
        _print_first_quads(preview.quads)
    # A register often has more columns than fit on a line, so each thing gets a column.
    lines = _format_table(list(zip(*register.build_table()[: _PRINTED_THINGS + 1], strict=True)))
    count = f"things: {len(register.facts_by_thing):,}"
    _print_lines([*lines, count if preview.is_complete else f"the first {preview.checked_rows:,} rows were checked"])
    print_rejections(preview, describe_unchecked_guesses(mapping_file))
    for warning in filter(None, (register.describe_conflicts(), register.describe_empty_properties())):
        print_warning(warning)


def _print_first_quads(quads: Sequence[Quad]) -> None:
    for subject in list(dict.fromkeys(quad[0] for quad in quads))[:_PRINTED_SUBJECTS]:
        print(*(format_quad(quad) for quad in quads if quad[0] == subject), sep="\n", flush=True)


def print_rejections(preview: ImportPreview, further_notes: Sequence[str] = ()) -> None:
    """Print the number of rejected rows, the first of them, and the notes to standard error."""
    _print_lines(
        [
            f"rejected rows: {len(preview.rejections):,}",
            *(f"  {rejection}" for rejection in preview.rejections[:_PRINTED_REJECTIONS]),
        ]
    )
    print_notes([*preview.notes, *further_notes])


def print_notes(notes: Sequence[str]) -> None:
    """Print the notes about a mapping to standard error."""
    _print_lines([f"note: {note}" for note in notes])


def _print_lines(lines: Sequence[str]) -> None:
    for line in lines:
        print(escape_control_characters(line), file=sys.stderr)


def map_without_spark(
    mapping: MappingPlan, spark: SparkOptions, purpose: str, max_quads: int = MAX_KEPT_QUADS
) -> ImportPreview | None:
    """Map all rows of a register, or the first rows of other sources. Return None if that needs Spark.

    Raises:
        click.ClickException: The mapping needs Spark for `purpose`, and Spark is not available.
    """
    try:
        with show_spinner("mapping"):
            if find_register_iri(mapping) is not None:
                return map_all_rows(mapping)
            return preview_files(mapping, max_quads=max_quads)
    except SparkRequired as error:
        if not spark.is_available:
            raise spark.explain_need(error, purpose) from error
        return None


def _create_preview(mapping: MappingPlan, spark: SparkOptions, max_quads: int) -> ImportPreview:
    if (preview := map_without_spark(mapping, spark, "any other preview", max_quads)) is not None:
        return preview
    session = spark.start_session(value_count=0)
    from triplewire.clients.historic.mapping_run import PREVIEW_ROWS, preview_mapping

    with show_spinner("mapping"):
        first_rows = preview_mapping(session, mapping, {}, subjects=4 * MAX_TABLE_READINGS, count_readings=True)
    quads = list(map(split_quad, first_rows.quads))
    readings = extract_readings(quads)
    first_time = min((reading.time for reading in readings if reading.time), default=None)
    return ImportPreview(
        checked_rows=PREVIEW_ROWS,
        readings=readings[:MAX_TABLE_READINGS],
        doubts=[*first_rows.doubts, *find_result_doubts(mapping, first_time, first_rows.conflicts)],
        quads=quads,
        rejections=first_rows.describe_rejections(),
        notes=list(first_rows.warnings),
        conflicts=first_rows.conflicts,
        is_complete=False,
        total_readings=first_rows.total_readings,
    )


def split_quad(line: str) -> Quad:
    """Split a line of canonical N-Quads, in which only a literal can contain spaces."""
    subject, predicate, rest = line.removesuffix(" .").split(" ", 2)
    end_of_text = rest.rfind('"') + 1
    suffix, *graph = rest[end_of_text:].split(" ")
    return subject, predicate, rest[:end_of_text] + suffix, *graph


def _format_table(rows: Sequence[Sequence[str]]) -> list[str]:
    """Align rows below the first, which has the headings."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return [
        "  ".join(
            cell.rjust(width) if heading == "value" else cell.ljust(width)
            for cell, width, heading in zip(row, widths, rows[0], strict=True)
        ).rstrip()
        for row in rows
    ]
