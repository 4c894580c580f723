"""Drafts the mapping of a register. What the file does not state is marked `# guess:` or `# doubt:`.

Things are named as the draft for readings names sensors, `sensor/` and the ID, so that both drafts agree. Things that
have IRIs in the file keep those.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plain.terms import encode_template_value
from triplewire.clients.historic.plan import PercentEncoding
from triplewire.clients.historic.sources.unpacked import build_file_name_cell

from .corrections import DraftCorrections
from .draft_doubts import Doubt, DoubtMarker, DraftLine
from .draft_text import (
    add_header_check,
    draft_source_section,
    format_name_from_columns,
    format_placeholder,
    mark_guess,
    to_toml_string,
)
from .drafted_times import DetectedTimeColumns, complete_time_columns, detect_format_of_columns
from .home_assistant import is_home_assistant_export
from .id_columns import ID_WORD_PATTERN, SENSOR_WORD_PATTERN, find_id_columns, has_iris
from .number_settings import NumberSettings
from .register_columns import (
    NUMERIC_ROLES,
    SINGLE_ROLES,
    RegisterColumn,
    choose_first_axis,
    detect_register_columns,
    has_geometries,
    is_register,
)
from .register_table import open_register_table
from .roles import find_unit_suffix
from .sheet import CsvSample
from .time_settings import draft_constant_zone, draft_time_format
from .transposed_tables import describe_times_in_header

_SENSOR_PREFIX: Final = "sensor"


@dataclass(frozen=True, slots=True)
class RegisterDraft:
    """A drafted register as TOML text, with its choices, which are named as in `DraftCorrections`."""

    text: str
    columns: tuple[RegisterColumn, ...]
    sensor_columns: tuple[str, ...]
    register_name: str
    class_name: str
    iri_prefix: str
    times: tuple[DetectedTimeColumns, ...]
    doubts: tuple[Doubt, ...]

    @property
    def local_times(self) -> list[DetectedTimeColumns]:
        """The columns whose times of day have no offset."""
        return [
            times
            for times in self.times
            if self.columns[times.indexes[0]].role == "dateTime" and not times.values_include_time_zone
        ]


def draft_register(path: Path, corrections: DraftCorrections | None = None) -> RegisterDraft | None:
    """Draft a register for a file. Return None if the file seems to have readings, or `corrections` says so.

    Raises:
        SourceError: The user has asked for a register, and the file has no table or lacks a corrected column.
    """
    corrections = corrections or DraftCorrections()
    if corrections.kind == "readings" or (
        not corrections.kind and (corrections.time_columns or corrections.sensor_per_column)
    ):
        return None
    if is_home_assistant_export(path, corrections):
        return None
    try:
        with open_register_table(path, corrections) as table:
            if corrections.kind or (is_register(table) and not describe_times_in_header(table)):
                return _build_draft(table, path, corrections)
            return None
    except SourceError:
        if corrections.kind:
            raise
        return None  # The draft for readings knows more layouts, and reports what it cannot read.


def _build_draft(table: CsvSample, path: Path, corrections: DraftCorrections) -> RegisterDraft:
    id_indexes, id_doubt = _choose_id_columns(table, corrections)
    columns = detect_register_columns(table, id_indexes, corrections)
    file_name = _name_after_file(path)
    register_name = corrections.register_name or file_name
    class_name = corrections.class_name or _guess_class_name(columns[id_indexes[0]].words, file_name)
    has_shapes = any(column.has_shapes for column in columns)
    iri_prefix = corrections.iri_prefix.strip("/") or (class_name.lower() if has_shapes else _SENSOR_PREFIX)
    times = {
        column.index: complete_time_columns(detect_format_of_columns(table, (column.index,)), table, corrections)
        for column in columns
        if column.role in ("date", "dateTime")
    }
    kind_doubt = (
        "" if corrections.kind or not times else "the rows are things, and their dates are not those of readings"
    )
    marker = DoubtMarker()
    lines = [
        'base = "http://example.org/"',
        mark_guess(f"register = {to_toml_string('register/' + _encode(register_name))}", kind_doubt),
        "",
        *draft_source_section(table, path, corrections, marker),
        *_draft_total_filter(columns[id_indexes[0]]),
        "",
        "[[description]]",
        mark_guess(_draft_subject(table, id_indexes, iri_prefix, corrections.sensor_separator), id_doubt),
        mark_guess(f"type = {to_toml_string(_encode(class_name))}", "" if corrections.class_name else "from the file"),
        *(_draft_single_role(column) for role in SINGLE_ROLES for column in _select(columns, role)[:1]),
        "",
        "[description.properties]",
        *_draft_properties(table, columns, times, corrections, marker),
        *_describe_omissions(table, columns),
    ]
    return RegisterDraft(
        add_header_check("\n".join(lines) + "\n", table, path),
        tuple(columns),
        tuple(table.column_names[index] for index in id_indexes),
        register_name,
        class_name,
        iri_prefix,
        tuple(times.values()),
        marker.doubts,
    )


def _select(columns: Sequence[RegisterColumn], role: str) -> list[RegisterColumn]:
    return [column for column in columns if column.role == role]


def _encode(name: str) -> str:
    return encode_template_value(name, PercentEncoding.IRI)


def _choose_id_columns(table: CsvSample, corrections: DraftCorrections) -> tuple[tuple[int, ...], str]:
    """Return the columns that name the things, and why they are only a guess."""
    if corrections.sensor_columns:
        return table.find_columns(corrections.sensor_columns), ""
    if id_indexes := find_id_columns(table):
        if any(re.fullmatch(r"[0-9]+\.0", cell) for cell in table.column_cells(id_indexes[0])):
            return id_indexes, "the IDs have a decimal point, so their IRIs differ from those of whole numbers"
        return id_indexes, "from the names of the columns, and their distinct values"
    indexes = [index for index in range(len(table.column_names)) if not has_geometries(table.column_cells(index))]
    if not indexes:
        raise SourceError("the features have no ID and no properties: add a name to each")
    index = max(indexes, key=lambda index: len(table.distinct_column_cells(index)))
    return (index,), "no column is named like an ID, and this one has the most distinct values"


def _name_after_file(path: Path) -> str:
    """Return a file's name without its suffixes, and without the date or the number of a later copy."""
    stem = re.sub(r" ?\([0-9]+\)$|[ _-]*20[0-9]{2}-?[01][0-9](?:-?[0-3][0-9])?$", "", build_file_name_cell(path))
    return "-".join(re.findall(r"(?:\w|[^\x00-\xbf])+", stem)).lower() or "things"


def _guess_class_name(id_words: str, file_name: str) -> str:
    """Return `Station` for the ID `station id`, or else for the file `stations` or `city-stations`."""
    match = re.fullmatch(rf"(?!record )([^\W\d]{{3,}}) {ID_WORD_PATTERN}", id_words)
    words = re.findall(r"[^\W\d_]{2,}", file_name) or ["thing"]
    noun = match[1] if match else next((word for word in reversed(words) if word.endswith("s")), words[0])
    return re.sub(r"(?<![su])s$", "", re.sub(r"ies$", "y", noun)).title()


def _draft_total_filter(id_column: RegisterColumn) -> list[str]:
    """Draft `drop` for a row of sums at the end of a spreadsheet."""
    last_id = id_column.values[-1] if id_column.values else ""
    if not re.fullmatch(r"(?i)(?:grand )?totals?:?|sum(?:me)?:?|gesamt:?", last_id):
        return []
    line = f"drop = {{ {to_toml_string(id_column.name)} = [{to_toml_string(last_id)}] }}"
    return [mark_guess(line, "the last row has sums")]


def _draft_subject(table: CsvSample, id_indexes: Sequence[int], iri_prefix: str, separator: str) -> str:
    if len(id_indexes) == 1 and has_iris(table.distinct_column_cells(id_indexes[0])):
        return f"thing = {format_name_from_columns('thing', table, id_indexes)}"
    if iri_prefix == _SENSOR_PREFIX:
        return f"sensor = {format_name_from_columns(_SENSOR_PREFIX, table, id_indexes, separator)}"
    return _format_thing(iri_prefix, [table.column_names[index] for index in id_indexes])


def _format_thing(iri_prefix: str, column_names: Sequence[str]) -> str:
    template = "/".join([*map(_encode, iri_prefix.split("/")), *map(format_placeholder, column_names)])
    return f"thing = {{ template = {to_toml_string(template)} }}"


def _draft_single_role(column: RegisterColumn) -> str:
    """Draft the label, a coordinate or the geometry."""
    settings = []
    doubt = column.doubt
    if column.role == "geometry":
        if first_axis := choose_first_axis(column):
            settings.append(f'first = "{first_axis}"')
            doubt = f"the {first_axis} comes first in {column.values[0] if column.values else ''!r:.60}"
    elif column.role != "label":
        # Degrees have no thousands, so a comma is the decimal mark.
        if 2 * sum("," in cell for cell in column.values) > len(column.values):
            settings.append('decimal = ","')
        if any(re.search("[0-9][eE]", cell) for cell in column.values):
            settings.append("factor = 1")  # An xsd:decimal has no exponent, but a product is written without one.
        if any(cell.endswith("\u00b0") for cell in column.values):
            settings.append('suffix = "\u00b0"')
    value = _format_column(column, settings) if settings else to_toml_string(column.name)
    return mark_guess(f"{column.role} = {value}", doubt)


def _format_column(column: RegisterColumn, settings: Sequence[str]) -> str:
    return f"{{ {', '.join([f'column = {to_toml_string(column.name)}', *settings])} }}"


def _draft_properties(
    table: CsvSample,
    columns: Sequence[RegisterColumn],
    times: dict[int, DetectedTimeColumns],
    corrections: DraftCorrections,
    marker: DoubtMarker,
) -> list[str]:
    lines = []
    used_names: set[str] = set()
    number_columns = [column.index for column in columns if column.role in NUMERIC_ROLES]
    numbers = NumberSettings(table, number_columns, corrections, marker)
    for column in columns:
        if column.role == "ignored" or (column.role in SINGLE_ROLES and _select(columns, column.role)[0] is column):
            continue
        name = column.words.replace(" ", "_") or "column"
        while name in used_names:
            name += f"_{column.index + 1}"
        used_names.add(name)
        key = name if name.isascii() else to_toml_string(name)
        if column.role == "link":
            value, reason = _draft_link(column)
            lines.append(mark_guess(f"{key} = {value}", "; ".join(filter(None, (column.doubt, reason)))))
            continue
        settings = [DraftLine(f'datatype = "{"string" if column.role in SINGLE_ROLES else column.role}"')]
        if (column_times := times.get(column.index)) is not None:
            settings += draft_time_format(column_times, corrections, marker, is_recent=False)
            if column.role == "dateTime" and not column_times.values_include_time_zone:
                settings.append(draft_constant_zone(table, column_times, marker))
        elif column.role in NUMERIC_ROLES:
            settings += _draft_number_settings(table, column, numbers)
        lines.append(_join_settings(key, column, settings))
    return lines


def _draft_link(column: RegisterColumn) -> tuple[str, str]:
    """Return the inline table of a link, and the reason why it is only a guess."""
    if has_iris(column.values):
        return f"{{ thing = {{ iri = {to_toml_string(column.name)} }} }}", ""
    noun = re.sub(rf" {ID_WORD_PATTERN}$", "", column.words).replace(" ", "_") or "thing"
    prefix = _SENSOR_PREFIX if re.fullmatch(f"{SENSOR_WORD_PATTERN}|parent", noun) else noun
    return f"{{ {_format_thing(prefix, [column.name])} }}", f"the IRIs of the linked things start with {prefix}/"


def _draft_number_settings(table: CsvSample, column: RegisterColumn, numbers: NumberSettings) -> list[DraftLine]:
    suffix = find_unit_suffix(column.values)
    lines = [DraftLine(f"suffix = {to_toml_string(suffix)}")] if suffix else []
    lines += numbers.draft_separators([cell.removesuffix(suffix).strip() for cell in column.values])
    decimal_comma = DraftLine('decimal = ","')
    if decimal_comma in lines and table.delimiter == ",":
        lines.remove(decimal_comma)
        lines.append(decimal_comma._replace(guess="the commas are decimal marks, and do not separate a list"))
    return lines


def _join_settings(key: str, column: RegisterColumn, lines: Sequence[DraftLine]) -> str:
    """Join the lines of a property into an inline table, followed by their doubts, or else by their guesses."""
    table = _format_column(column, [line.setting for line in lines])
    guesses = filter(None, (column.doubt, *(line.guess for line in lines)))
    doubts = filter(None, (line.doubt for line in lines))
    return DraftLine(f"{key} = {table}", "; ".join(guesses), "; ".join(doubts)).format()


def _describe_omissions(table: CsvSample, columns: Sequence[RegisterColumn]) -> list[str]:
    names = [repr(column.name) for column in _select(columns, "ignored") if not column.values]
    lines = [f"# left out, as they have no values: {', '.join(names)}"] if names else []
    if not table.covers_whole_file:
        lines.append(f"# based on the first {len(table.all_rows):,} rows")
    return ["", *lines] if lines else []
