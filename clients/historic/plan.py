r"""The mapping plan: a language-independent description of how source rows become quads.

RML, R2RML, YARRRML and short mappings are all parsed into a plan, which Spark executes
(`execution/execution.py`). A plan is pure data and does not depend on an engine, so `plain/evaluation.py` can also
execute it row by row, for previews and small files. The tests compare the two. `plan_text.py` says which fields
identify a plan in stored manifests and logs.

The output is canonical N-Quads (RDF 1.2 N-Quads, section 3). Literals escape `\b \t \n \f \r \" \\`, and
write other control characters, U+007F, U+FFFE and U+FFFF as `\uXXXX` with uppercase digits. All other
characters are unescaped. The datatype xsd:string is omitted.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Final, TypeAlias

from triplewire.broker.values.scales import Scale, parse_scale
from triplewire.broker.values.states import States, parse_states

from .errors import SourceError
from .origins import FileOrigins

FILE_NAME_FIELD: Final = "$file"
"""A column that every file source has: the name of the row's file, without its folder and suffix."""
TITLE_FIELD: Final = "$title"
"""A column of local CSV files with several tables below each other: the title of the row's table."""
MESSAGE_FIELD: Final = "$message"
"""The first step of a path into the whole line, if the source has `each`."""
BUILT_IN_FORMATS: Final = ("csv", "json", "jsonl", "parquet", "orc", "items", "journal")
RDF_FORMATS: Final = frozenset(("ntriples", "nquads"))

MAX_PRODUCT_DIGITS: Final = 25
"""Spark's limit for the whole digits of a value times a `Scale.multiplier`, if there is an offset or a fraction."""
HUGE_EXPONENT_PATTERN: Final = r"[eE][+-]?0*[1-9][0-9]{3}"
"""An exponent with which a value is not scaled, because the product would have too many digits."""


class TermType(StrEnum):
    """The kind of RDF term that a term map produces (R2RML 7.4).

    A blank node is written as an IRI with the prefix `lexical.skolem_iri_prefix()` (RDF 1.1 Concepts 3.5), so
    that loading twice changes nothing.
    """

    IRI = "iri"
    BLANK = "blank"
    LITERAL = "literal"


class PercentEncoding(StrEnum):
    """The characters that are percent-encoded in the values of an IRI template, as UTF-8 with uppercase hex digits."""

    IRI = "iri"  # All but iunreserved (RFC 3987 2.2), so letters of any script stay (R2RML 7.3).
    URI = "uri"  # All but unreserved (RFC 3986 2.3). RML: termType rml:URI.
    NONE = "none"  # No characters; an invalid IRI rejects the row. RML: termType rml:UnsafeIRI.


@dataclass(frozen=True, slots=True)
class ConstantTerm:
    """An expression whose text is the same in every row."""

    value: str


@dataclass(frozen=True, slots=True)
class SourceFieldReference:
    """An expression that reads a column of the row, or a path into a JSON row such as `a.b`.

    Attributes:
        name: The column name, the path as written, or the template of a joined value.
        json_path_segments: The steps of a path, or empty for a column. A step is a member name, a 0-based index, or
            None
            for all elements (`[*]`), which gives a term for each value and a quad for each combination. A
            missing member is null. An object or array in place of a value rejects the row.
        value_format: Parsing that is applied before the value enters a template or lookup, so that equal
            instants give equal texts.
        concatenated_pieces: The columns and separators of a value that spans several columns, such as a date and a
            time. The value is null if any of the columns is null.
        missing_value_markers: Texts and numbers that mean "no value", such as `-999`, and are read as null. Case
            and whitespace are ignored, and numbers are compared by value. If there are any markers, a native
            NaN is also null.
        is_id: Whether the value names a resource, so that a blank text is null (`broker/values/ids.py`).
        is_trimmed: Whether an ID loses the whitespace around it.
    """

    name: str
    json_path_segments: tuple[str | int | None, ...] = ()
    value_format: ValueFormat | None = None
    concatenated_pieces: tuple[str | SourceFieldReference, ...] = ()
    missing_value_markers: tuple[str, ...] = ()
    is_id: bool = False
    is_trimmed: bool = False


@dataclass(frozen=True, slots=True)
class FilteredField(SourceFieldReference):
    """A field that is null except in the rows whose `key` has exactly one of the texts in `names`."""

    key: SourceFieldReference = SourceFieldReference("")
    names: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class StringTemplate:
    """An expression that concatenates texts and values.

    Values in IRIs are percent-encoded (R2RML 7.3). Any null gives null.
    """

    pieces: tuple[str | SourceFieldReference | LookupTableExpression, ...]


@dataclass(frozen=True, slots=True)
class LookupTableExpression:
    """An expression that replaces a source field's value by its entry in `table`, such as a unit symbol by its IRI.

    The match is exact. Null stays null, and an unknown value rejects the row.
    """

    key: SourceFieldReference
    table: tuple[tuple[str, str], ...]


MappingExpression: TypeAlias = ConstantTerm | SourceFieldReference | StringTemplate | LookupTableExpression


def list_field_references(expression: MappingExpression | str | None) -> list[SourceFieldReference]:
    """Return the source fields (columns or JSON paths) that a mapping expression reads, in order."""
    parts = expression.pieces if isinstance(expression, StringTemplate) else (expression,)
    value_parts = [part for part in parts if isinstance(part, SourceFieldReference | LookupTableExpression)]
    return [part.key if isinstance(part, LookupTableExpression) else part for part in value_parts]


@dataclass(frozen=True, slots=True)
class NumberFormat:
    r"""Instruction to parse a text as a number and write it in its datatype's canonical form.

    An invalid number rejects the row.

    Surrounding spaces, tabs, CR and LF are ignored. `thousands_separator` must separate groups of exactly three digits
    or be absent, so `1,5` is invalid if `thousands_separator` is a comma. After the `decimal_separator` separator is
    replaced by a point, XSD 1.1 part 2, E.1 applies:

    - xsd:integer and its subtypes: `[+-]?[0-9]+(\.0*)?`, of any length. "-007.0" becomes "-7", and "-0" becomes "0".
    - xsd:decimal: `[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)`, of any length and without an exponent. "020.50" becomes
      "20.5", and "20.0" becomes "20".
    - xsd:double and xsd:float: a decimal with an optional exponent `([eE][+-]?[0-9]+)?`, or exactly `INF`,
      `+INF`, `-INF` or `NaN`. "20.50" becomes "2.05E1", 0 becomes "0.0E0", and -0 becomes "-0.0E0". An
      overflow is invalid. The result has the fewest digits that identify the double; a text with at most 15
      digits keeps them.

    Without a datatype, plain digits are an xsd:integer, and any other number is an xsd:decimal if possible
    and otherwise an xsd:double. A native number (JSON, Parquet) is taken by value: 5.0 is a valid integer and
    5.5 is not, and an xsd:decimal is rounded half up to 18 fractional digits. Booleans are not numbers.

    `scale_factor` and `offset` convert the value (`broker/values/scales.py`). Unless the datatype is a floating one,
    the result is then rounded as a native xsd:decimal is, or for an integer to nine fractional digits. `suffix` is a
    text that may follow the number, such as its unit. The minus sign U+2212 is read as `-`.
    """

    decimal_separator: str = "."
    thousands_separator: str = ""
    scale_factor: str = ""
    suffix: str = ""
    offset: str = ""

    @property
    def scale(self) -> Scale | None:
        """The conversion of the number, if there is one."""
        return parse_scale(self.scale_factor, self.offset)


@dataclass(frozen=True, slots=True)
class MixedFormat(NumberFormat):
    """Instruction to read a value as an xsd:double if it is a number, and otherwise as a boolean or a string.

    The booleans are `true` and `false`, in any letter case. A text loses its padding, and a failed number such as
    `41,5` rejects the row (`broker/values/reading_values.py`).
    """


@dataclass(frozen=True, slots=True)
class StateFormat:
    """Instruction to translate a state to an xsd:boolean (`broker/values/states.py`). Another rejects the row."""

    on: tuple[str, ...]
    off: tuple[str, ...]

    @property
    def states(self) -> States:
        """The compiled lists."""
        states = parse_states(self.on, self.off)
        assert states is not None
        return states


@dataclass(frozen=True, slots=True)
class TimeFormat:
    r"""Instruction to parse a text as a time and write it as xsd:dateTime in UTC.

    An invalid or nonexistent time rejects the row.

    `formats` are Spark datetime patterns, which are tried in order, or `epoch_s` and `epoch_ms`, which count
    from 1970. No formats means ISO 8601.

    `zone` applies to texts without an offset. If `zone` is empty, such texts stay without an offset. A time in the hour
    that is skipped in spring does not exist. For a time in the hour that repeats in autumn, the order of the rows
    decides, and otherwise `repeated_hour`, which is `first` or `second`. If that is empty, such a time is a doubt.

    Surrounding whitespace is ignored. ISO 8601 is `yyyy-MM-dd` alone (midnight), or followed by `T` or a
    space and `HH:mm`, `HH:mm:ss` or `HH:mm:ss.S` (1 to 9 digits), and optionally by `Z`, `+HH`, `+HHmm` or
    `+HH:mm` (at most 14:00). 24:00 is the next midnight. Second 60 and years outside 0001 to 9999 (UTC) are
    invalid. `epoch_s` is `-?[0-9]+(\.[0-9]+)?` and `epoch_ms` is `-?[0-9]+`; both also accept native numbers.

    The result has the canonical form of XSD 1.1, such as `2026-11-28T09:30:00Z`. A fraction is truncated to
    six digits and has no trailing zeros. If the term's datatype is xsd:date, only the date of that result is written.

    `zone_field` replaces `zone` by a column. Its values are IANA names, offsets, or keys of `zone_names`. A two-digit
    year is in the hundred years that start with `first_year`, which is between 1901 and 2000.

    With `needs_offset`, a text without an offset rejects the row, because the mapping states no zone. `zone` is then
    UTC all the same, since it is a part of the mapping's stored hash.
    """

    formats: tuple[str, ...] = ()
    zone: str = "UTC"
    zone_field: SourceFieldReference | None = None
    zone_names: tuple[tuple[str, str], ...] = ()
    first_year: int = 2000
    needs_offset: bool = False
    repeated_hour: str = ""


@dataclass(frozen=True, slots=True)
class GeometryFormat:
    """Instruction to write a geometry as WKT, as `geometries.convert_to_wkt` does. An invalid geometry rejects the row.

    With a `first_axis`, which is `latitude` or `longitude`, the value is a pair of coordinates.
    """

    first_axis: str = ""


ValueFormat: TypeAlias = NumberFormat | StateFormat | TimeFormat | GeometryFormat


def describe_expected_format(value_format: ValueFormat | None) -> str:
    """Return the end of the message for a value that does not match `value_format`."""
    if isinstance(value_format, StateFormat):
        return "is in neither `on` nor `off`"
    if isinstance(value_format, NumberFormat):
        separator = "point" if value_format.decimal_separator == "." else repr(value_format.decimal_separator)
        return f"is not a number with a decimal {separator}"
    if isinstance(value_format, GeometryFormat):
        if value_format.first_axis:
            return f"is not a position in degrees, with the {value_format.first_axis} first"
        return "is not valid WKT or GeoJSON in degrees, with the longitude first and closed polygons"
    if not isinstance(value_format, TimeFormat):
        return "is not a single value"
    formats = " or ".join(value_format.formats) or "ISO 8601, such as 2024-03-31T06:30:00"
    suffix = f", or does not exist in {value_format.zone}" if value_format.zone else ""
    if value_format.needs_offset:
        suffix = ', or has no offset from UTC: state the zone of the clock, as in zone = "Europe/Berlin"'
    if value_format.zone_field is not None:
        suffix = f", or the column {value_format.zone_field.name} has no known zone in which it exists"
    return f"is not a time of the form {formats}{suffix}"


@dataclass(frozen=True, slots=True)
class TermMap:
    """Description of how one term of a quad is produced from a row (R2RML 6).

    `datatype` and `language` apply to literals. If neither is set, the source's own type decides (RML's
    natural mapping for JSON and Parquet), and otherwise the literal is a string. An integer is xsd:integer, a
    float is xsd:double, and true and false are xsd:boolean. Each has the canonical form of `NumberFormat`,
    which templates also use.

    The datatype or language may come from the row. It is evaluated only if there is a value, and null makes
    the term null.

    `value_format` applies if the expression is a `SourceFieldReference`. The parts of a template have their own
    `SourceFieldReference.value_format`.

    An IRI or datatype that does not start with a scheme (`[A-Za-z][A-Za-z0-9+.-]*:`) is appended to the base
    unchanged (R2RML 7.3).
    """

    expression: MappingExpression
    type: TermType
    datatype: str | SourceFieldReference | StringTemplate | None = None
    language: MappingExpression | None = None
    value_format: ValueFormat | None = None
    base_iri: str | None = None  # Overrides the mapping's base. RML: rml:baseIRI.
    percent_encoding: PercentEncoding = PercentEncoding.IRI


def constant_iri_term_map(iri: str) -> TermMap:
    """Return a term map that produces the same IRI for every row."""
    return TermMap(ConstantTerm(iri), TermType.IRI)


@dataclass(frozen=True, slots=True)
class SourceJoin:
    """A join through which a mapping rule takes its quad's object from the matching rows of another source.

    A row of the source `parent_source_name` matches if all (child, parent) key pairs are equal.

    Without key pairs, every parent row matches. Keys are compared as texts, templates without
    percent-encoding, and null matches nothing. A parent row whose subject is null or invalid is skipped. It
    does not matter whether other rules reject that row.
    """

    parent_source_name: str
    child_parent_key_pairs: tuple[tuple[MappingExpression, MappingExpression], ...] = ()


@dataclass(frozen=True, slots=True)
class MappingSource:
    """An input of a mapping: the files to read rows from, their format, and how to parse them.

    `path` is a file, a directory or a glob, and the command line may override it.

    `format` is csv, json (one document), jsonl, parquet, orc, items (stream events) or journal. `iterator` is
    the JSONPath of the rows in a JSON document. A table cell whose text is in `nulls` is null; JSON has its
    own null. Any other format, and any format with `options`, is passed to `spark.read`.

    `each` is the JSONPath of a list in a line of JSON Lines. Each element of that list is a row, and so is a line
    without the list.

    A row is mapped if every field in `keep` has one of the values beside it, and no field in `drop` has.
    """

    name: str
    path: str
    format: str
    iterator: str = ""
    delimiter: str = ","
    quote: str = '"'
    encoding: str = "UTF-8"
    header: bool = True
    multiline: bool = False
    nulls: tuple[str, ...] = ("",)
    columns: tuple[str, ...] = ()  # The column names, if there is no header.
    trim_cells: bool = False  # Whether to strip whitespace around unquoted cells.
    skip_lines: int = 0  # The number of lines above the data, if the mapping names the columns.
    options: tuple[tuple[str, str], ...] = ()
    keep: tuple[tuple[SourceFieldReference, tuple[str, ...]], ...] = ()
    drop: tuple[tuple[SourceFieldReference, tuple[str, ...]], ...] = ()
    # The user's files, if `path` has copies of them.
    origins: FileOrigins = field(default=FileOrigins(), compare=False)
    sheets: tuple[str, ...] = ()  # Names or `*`. The default is the first visible sheet.
    notes: tuple[str, ...] = field(default=(), compare=False)  # What unpacking has left out.
    each: str = ""
    # These two only check the files, so they are no part of the mapping's identity.
    expected_header: tuple[str, ...] = ()  # The labels of the first columns.
    declared_path: str = field(default="", compare=False)  # The mapping's own path, if it is overridden.

    @property
    def uses_spark_reader(self) -> bool:
        """Whether the source is passed to `spark.read` as it is, and so need not consist of files."""
        return bool(self.options) or self.format not in (*BUILT_IN_FORMATS, *RDF_FORMATS)


@dataclass(frozen=True, slots=True)
class QuadMappingRule:
    """A rule that produces one quad from each row.

    A null term gives no quad, and rejects the row if the rule is `rejects_row_on_null_term`.

    If any of `skip_if_null_fields` is null, the rule is skipped for that row without being evaluated. Otherwise all
    terms are evaluated, and an invalid term rejects the row even if another term is null.

    A rule `is_reading` if a short mapping's `[[observation]]` has made it for the observation or its quantity.
    """

    source_name: str
    subject: TermMap
    predicate: TermMap
    object: TermMap
    graph: TermMap | None = None
    join: SourceJoin | None = None
    rejects_row_on_null_term: bool = False
    skip_if_null_fields: tuple[SourceFieldReference, ...] = ()
    is_reading: bool = False


@dataclass(frozen=True, slots=True)
class MappingPlan:
    """A parsed mapping: the sources to read, and the rules that turn their rows into quads.

    A row that a rule rejects is written to a separate folder, the quarantine.

    `reading_prefixes` are the starts of the terms of a short mapping's observations and of their quantities. In each
    graph, an import keeps only the last row of such an observation, with that row's quantity or none. Rules that are
    not `is_reading` keep the quads of all rows, whatever their subject, as RML demands.
    """

    sources: tuple[MappingSource, ...]
    rules: tuple[QuadMappingRule, ...]
    base_iri: str = "http://localhost/"
    reading_prefixes: tuple[str, ...] = ()
    doubts: tuple[str, ...] = ()  # The lines that a draft has marked as open questions (`doubts.py`).


def list_optional_fields(mapping: MappingPlan, source_name: str) -> list[SourceFieldReference]:
    """Return the fields of a source whose missing values skip a rule, with one for each column of a row."""
    fields_by_cell = {
        (reference.name, reference.names if isinstance(reference, FilteredField) else ()): reference
        for rule in mapping.rules
        if rule.source_name == source_name
        for reference in rule.skip_if_null_fields
        if not reference.concatenated_pieces
    }
    return list(fields_by_cell.values())


def override_source_paths(mapping: MappingPlan, paths: Mapping[str, str]) -> MappingPlan:
    """Return the mapping with the paths of the named sources replaced.

    Raises:
        SourceError: The mapping has no source with one of the names.
    """
    names = [source.name for source in mapping.sources]
    if unknown := [name for name in paths if name not in names]:
        raise SourceError(f"the mapping has no source {unknown[0]!r}; its sources are {', '.join(names)}")
    sources = tuple(
        replace(source, path=paths.get(source.name, source.path), declared_path=source.declared_path or source.path)
        for source in mapping.sources
    )
    return replace(mapping, sources=sources)


class RowRejectionReason(StrEnum):
    """A reason why a source row could not be converted to quads. A row can have several reasons.

    The values appear in the report and in the files of rejected rows.
    """

    BAD_NUMBER = "bad number"  # A value is not a valid number.
    # A value is not a valid time, or the time does not exist in the zone.
    IMPOSSIBLE_TIME = "impossible time"
    BAD_GEOMETRY = "bad geometry"  # A position or a shape is malformed, or is not in degrees.
    MISSING_VALUE = "missing value"  # A required term is null.
    BAD_IRI = "bad IRI"  # Invalid by RFC 3987 after the base was prepended (R2RML 7.3).
    BAD_LANGUAGE_TAG = "bad language tag"  # Invalid by BCP 47.
    UNKNOWN_NAME = "unknown name"  # The mapping's lookup table lacks this sensor, property or unit.
    UNKNOWN_STATE = "unknown state"  # A value is in neither `on` nor `off`.
    NOT_A_VALUE = "not a value"  # A reference selects an object or an array, which cannot become a term.
    BAD_LINE = "bad line"  # The line cannot be parsed as CSV or JSON.
    BAD_ENCODING = "bad encoding"  # The bytes are invalid in the source's encoding.
    TOO_MANY_COLUMNS = "too many columns"
    TOO_FEW_COLUMNS = "too few columns"
