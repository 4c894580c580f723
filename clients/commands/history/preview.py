"""The output of `import --dry-run` and `import draft --out`: a table of readings, their number, and any problems."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from importlib.util import find_spec
from pathlib import Path
from typing import Final

import click

from triplewire.broker.runtime.extras import describe_missing_extra
from triplewire.clients.historic.errors import SparkRequired
from triplewire.clients.historic.mappings import override_source_paths
from triplewire.clients.historic.plain.evaluation import Quad, format_quad
from triplewire.clients.historic.plain.preview import ImportPreview, extract_readings, preview_files
from triplewire.clients.historic.plan import MappingPlan
from triplewire.clients.historic.reading_table import (
    MAX_TABLE_READINGS,
    READING_TABLE_HEADINGS,
    build_reading_table,
    describe_reading_count,
)
from triplewire.clients.historic.short_mapping.drafting import describe_unchecked_guesses
from triplewire.clients.prefixes import escape_control_characters

from .options import SparkOptions
from .progress import show_spinner

_PRINTED_SUBJECTS: Final = 4
_PRINTED_REJECTIONS: Final = 10


def print_mapping_preview(
    mapping_file: Path, mapping: MappingPlan, paths: Mapping[str, str], spark: SparkOptions
) -> None:
    """Print the first quads to standard output, and the readings and problems to standard error.

    On a terminal, the table of readings replaces the quads.
    """
    preview = _create_preview(override_source_paths(mapping, paths), spark)
    if not preview.readings or not sys.stdout.isatty():
        subjects = list(dict.fromkeys(quad[0] for quad in preview.quads))[:_PRINTED_SUBJECTS]
        for subject in subjects:
            print(*(format_quad(quad) for quad in preview.quads if quad[0] == subject), sep="\n", flush=True)
    lines = _format_table(preview, mapping.base_iri)
    if preview.readings or not preview.quads:
        lines.append(describe_reading_count(preview))
    lines.append(f"rejected rows: {len(preview.rejections):,}")
    lines += [f"  {rejection}" for rejection in preview.rejections[:_PRINTED_REJECTIONS]]
    lines += [f"note: {note}" for note in (*preview.notes, *describe_unchecked_guesses(mapping_file))]
    print(*map(escape_control_characters, lines), sep="\n", file=sys.stderr)
    if preview.conflicts is not None:
        print_warning(preview.conflicts.describe())


def print_warning(text: str) -> None:
    """Print a warning to standard error, so that it stands out."""
    click.secho(f"\nWARNING: {escape_control_characters(text)}", fg="red", bold=True, err=True)


def _create_preview(mapping: MappingPlan, spark: SparkOptions) -> ImportPreview:
    try:
        with show_spinner("mapping"):
            return preview_files(mapping)
    except SparkRequired as error:
        if find_spec("pyspark") is None:
            raise click.ClickException(f"{error}; {describe_missing_extra('any other preview', 'spark')}") from error
    session = spark.start_session(input_bytes=0)
    from triplewire.clients.historic.mapping_run import PREVIEW_ROWS, preview_mapping

    with show_spinner("mapping"):
        first_rows = preview_mapping(session, mapping, {}, subjects=4 * MAX_TABLE_READINGS, count_readings=True)
    quads = list(map(_split_quad, first_rows.quads))
    return ImportPreview(
        checked_rows=PREVIEW_ROWS,
        readings=extract_readings(quads)[:MAX_TABLE_READINGS],
        quads=quads,
        rejections=first_rows.describe_rejections(),
        notes=list(first_rows.warnings),
        conflicts=first_rows.conflicts,
        is_complete=False,
        total_readings=first_rows.total_readings,
    )


def _split_quad(line: str) -> Quad:
    """Split a line of canonical N-Quads, in which only a literal can contain spaces."""
    subject, predicate, rest = line.removesuffix(" .").split(" ", 2)
    end_of_text = rest.rfind('"') + 1
    suffix, *graph = rest[end_of_text:].split(" ")
    return subject, predicate, rest[:end_of_text] + suffix, *graph


def _format_table(preview: ImportPreview, base_iri: str) -> list[str]:
    if not preview.readings:
        return []
    rows = [READING_TABLE_HEADINGS, *build_reading_table(preview.readings, base_iri)]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return [
        "  ".join(
            cell.rjust(width) if heading == "value" else cell.ljust(width)
            for cell, width, heading in zip(row, widths, READING_TABLE_HEADINGS, strict=True)
        ).rstrip()
        for row in rows
    ]
