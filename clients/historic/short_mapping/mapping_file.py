"""Parses a short mapping: a few lines of TOML that map a sensor's file to SOSA, QUDT and OWL-Time.

    base = "https://example.org/weather/"
    sensor = { column = "station" }

    [source]
    path = "station.csv"

    [time]
    column = "when"
    formats = ["dd.MM.yyyy HH:mm"]
    zone = "Europe/Berlin"

    [[observation]]               # one for each value column
    property = "airTemperature"
    value = "temp"
    unit = "°C"

A row produces one observation for each `[[observation]]` whose value is not null. The observation's IRI
consists of the base, `observation/`, the sensor, the property, the feature (if it comes from the row) and the
time in UTC. So loading a row twice, or the same instant in another notation, gives the same observation.

The table `[entities]` can replace `sensor` and the `[[observation]]` tables (`entities.py`).

A mapping with `register` has only `[[description]]` tables (`descriptions.py`), and no observations.

Vocabularies: https://www.w3.org/TR/vocab-ssn/ (2017), http://qudt.org/schema/qudt/, https://www.w3.org/TR/owl-time/.
"""

from __future__ import annotations

import re
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from triplewire.broker.runtime.text_files import decode_text, parse_toml
from triplewire.clients.historic.doubts import find_marked_doubts
from triplewire.clients.historic.errors import MappingError, MappingProblemCollector, format_did_you_mean
from triplewire.clients.historic.lexical import IRI_PATTERN
from triplewire.clients.historic.plain.file_formats import detect_record_format
from triplewire.clients.historic.plan import (
    BUILT_IN_FORMATS,
    MappingPlan,
    MappingSource,
    QuadMappingRule,
    SourceFieldReference,
)
from triplewire.clients.historic.references import parse_json_path
from triplewire.clients.historic.sources.csv_layout import MAX_PREAMBLE_LINES, WHITESPACE_DELIMITER
from triplewire.clients.historic.sources.unpacked import remove_compression_suffix

from .descriptions import parse_description_section
from .entities import parse_entities_section
from .names import DEFAULT_PREFIXES, ResourceIriResolver
from .observations import parse_observation_sections
from .table import ConfigTable

_PREFIX_NAME_REGEX = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]*")
_FORMAT_BY_SUFFIX = {
    ".csv": "csv",
    ".tsv": "csv",
    ".txt": "csv",
    ".xlsx": "csv",
    ".xlsm": "csv",
    ".json": "json",
    ".geojson": "json",
    ".jsonl": "jsonl",
    ".ndjson": "jsonl",
    ".parquet": "parquet",
    ".orc": "orc",
}


def read_toml_mapping(path: Path) -> MappingPlan:
    """Parse a TOML mapping of sensor files into its sources and the rules that turn their rows into quads.

    Raises:
        MappingError: The file cannot be read or is invalid. The error lists all problems, each with its key.
    """
    try:
        content = path.read_bytes()
        values = parse_toml(content)
    except OSError as error:
        raise MappingError(f"{path}: can't be read: {error.strerror}") from error
    except ValueError as error:
        raise MappingError(f"{path}: invalid TOML: {error}") from error
    return replace(parse_toml_mapping(values, path), doubts=find_marked_doubts(decode_text(content), path.name))


def parse_toml_mapping(values: dict[str, Any], path: Path) -> MappingPlan:
    """Parse the values of a TOML mapping as if they came from the file `path`.

    Raises:
        MappingError: The mapping is invalid.
    """
    problems = MappingProblemCollector(str(path))
    document = ConfigTable(values, "", problems)
    base = document.get_string("base")
    if not re.fullmatch(IRI_PATTERN, base) or base[-1] not in "/#:":
        document.add_validation_problem("base", f"must be an IRI that ends in /, # or :, not {base!r}")
    source = parse_source_section(document.get_table("source"), path.parent)
    prefixes = _parse_prefixes(document.get_table("prefixes"))
    resolver = ResourceIriResolver(base, prefixes, source, document.get_boolean("trim_ids", default=False))
    register_iri = _parse_register_iri(document, resolver)
    rules: list[QuadMappingRule] = []
    if register_iri is None and "entities" in document:
        source, rules = parse_entities_section(document, resolver)
    elif register_iri is None:
        rules = parse_observation_sections(document, resolver)
    description_sources, description_rules = _parse_description_sections(document, resolver, path.parent, register_iri)
    document.reject_unknown_keys()
    problems.raise_if_any()
    all_rules = tuple(dict.fromkeys([*rules, *description_rules]))
    reading_prefixes = (f"<{base}observation/", f"<{base}result/") if rules else ()
    return MappingPlan((source, *description_sources), all_rules, base, reading_prefixes)


def _parse_register_iri(document: ConfigTable, resolver: ResourceIriResolver) -> str | None:
    """Return the IRI of the register, or None if the mapping is for observations."""
    if "register" not in document:
        if "description" not in document or "time" in document or "observation" in document:
            return None
        document.add_validation_problem(
            "register", 'is missing: a mapping without observations needs a name, such as "register/stations"'
        )
    elif not document.get_string("register"):
        document.add_validation_problem("register", "must not be empty")
    if "description" not in document:
        document.add_validation_problem("description", "is missing: a register needs a [[description]] table")
    for key in ("observation", "time"):
        if key in document:
            document.add_validation_problem(key, "is not allowed in a register: write a second mapping for readings")
    return document.parse_or_record_problem(
        "register", partial(resolver.resolve_iri, document.get_string("register")), ""
    )


def _parse_prefixes(table: ConfigTable) -> dict[str, str]:
    prefixes = dict(DEFAULT_PREFIXES)
    for name in table.list_keys_and_mark_valid():
        iri = table.get_string(name)
        if not _PREFIX_NAME_REGEX.fullmatch(name):
            table.add_validation_problem(name, "is not a valid prefix")
        if not re.fullmatch(IRI_PATTERN, iri):
            table.add_validation_problem(name, f"must be an IRI, not {iri!r}")
        prefixes[name] = iri
    return prefixes


def find_format_by_suffix(path: str) -> str:
    """Return the format that the suffix of a path implies, or an empty string."""
    stem = remove_compression_suffix(path.lower())
    return next((format_ for suffix, format_ in _FORMAT_BY_SUFFIX.items() if stem.endswith(suffix)), "")


def parse_source_section(table: ConfigTable, directory: Path) -> MappingSource:
    """Parse a `[source]` table. A path without a scheme is relative to `directory`."""
    declared_path = table.get_string("path")
    stem = remove_compression_suffix(declared_path.lower())
    guessed_format = find_format_by_suffix(declared_path)
    may_inspect = declared_path and "://" not in declared_path and "format" not in table and "options" not in table
    if may_inspect and (not guessed_format or (guessed_format == "json" and "iterator" not in table)):
        guessed_format = detect_record_format(directory / declared_path) or guessed_format
    if not guessed_format and "format" not in table and declared_path:
        table.add_validation_problem(
            "format",
            f"must be given, because the suffix of {declared_path} does not imply it: {', '.join(BUILT_IN_FORMATS)}",
        )
    format_ = table.get_string("format", guessed_format or "csv")
    if (
        format_ not in BUILT_IN_FORMATS
        and "options" not in table
        and (hint := format_did_you_mean(format_, BUILT_IN_FORMATS))
    ):
        table.add_validation_problem("format", f"{format_!r} is not known{hint} To use a Spark format, add `options`")
    if not declared_path and format_ in (*BUILT_IN_FORMATS, "table"):
        table.add_validation_problem("path", "is missing")
    is_local_file = declared_path and "://" not in declared_path and format_ != "table"
    header = table.get_boolean("header", default=True)
    columns = table.get_strings("columns")
    if not header and not columns:
        table.add_validation_problem("columns", "is required when header = false")
    if header and columns:
        table.add_validation_problem("columns", "is not allowed with a header: set header = false if the file has none")
    default_iterator = "$.features[*]" if stem.endswith(".geojson") and "format" not in table else "$"
    iterator = table.get_string("iterator", default_iterator if format_ == "json" else "")
    table.parse_or_record_problem("iterator", partial(parse_json_path, iterator or "$"), None)
    source = MappingSource(
        name=table.get_string("name", declared_path or format_),
        path=str(directory / declared_path) if is_local_file else declared_path,
        format=format_,
        iterator=iterator,
        delimiter=_parse_single_character_setting(
            table, "delimiter", "\t" if stem.endswith(".tsv") else ",", WHITESPACE_DELIMITER
        ),
        quote=_parse_single_character_setting(table, "quote", '"')
        if table.get_string("quote", '"')
        else "",  # "" disables quoting.
        encoding=table.get_string("encoding", "UTF-8"),
        header=header,
        multiline=table.get_boolean("multiline", default=False),
        nulls=table.get_scalars_as_strings("nulls", ("",) if format_ == "csv" else ()),
        columns=columns,
        trim_cells=True,
        skip_lines=_parse_skip_lines(table, has_header=header),
        options=_parse_spark_options(table.get_table("options")),
        sheets=table.get_scalars_as_strings("sheet"),
        each=_parse_each(table, format_),
        expected_header=table.get_strings("expected_header"),
    )
    if source.expected_header and (format_ != "csv" or source.uses_spark_reader):
        table.add_validation_problem("expected_header", "needs a CSV or XLSX file without `options`")
    keep, drop = (_parse_row_conditions(table.get_table(key), source) for key in ("keep", "drop"))
    table.reject_unknown_keys()
    return replace(source, keep=keep, drop=drop)


def _parse_each(table: ConfigTable, format_: str) -> str:
    each = table.get_string("each")
    if each and (format_ != "jsonl" or "options" in table):
        table.add_validation_problem("each", 'needs format = "jsonl" without `options`; a document has an `iterator`')
    steps = table.parse_or_record_problem("each", partial(parse_json_path, each or "$"), None)
    if not all(isinstance(step, str) for step in steps or ()):
        table.add_validation_problem("each", 'must name the list itself, such as "log" or "data.items"')
    return each


def _parse_skip_lines(table: ConfigTable, *, has_header: bool) -> int:
    count = table.get("skip") or 0
    if not isinstance(count, int) or not 0 <= count <= MAX_PREAMBLE_LINES:
        table.add_validation_problem("skip", f"must be a number of lines up to {MAX_PREAMBLE_LINES}, not {count!r}")
        return 0
    if count and has_header:
        table.add_validation_problem("skip", "needs header = false: the lines above a header are always skipped")
    return count


def _parse_spark_options(table: ConfigTable) -> tuple[tuple[str, str], ...]:
    options = []
    for name in table.list_keys_and_mark_valid():
        value = table.get(name)
        if isinstance(value, dict | list):
            table.add_validation_problem(name, "must be a single value; put a name with dots in quotes")
        options.append((name, str(value).lower() if isinstance(value, bool) else str(value)))
    return tuple(options)


def _parse_row_conditions(
    table: ConfigTable, source: MappingSource
) -> tuple[tuple[SourceFieldReference, tuple[str, ...]], ...]:
    """Parse the table `keep` or `drop`, which has a value or a list of values for each column."""
    parse_reference = ResourceIriResolver("", {}, source).parse_field_reference
    conditions = []
    for name in table.list_keys_and_mark_valid():
        if table.get(name) == []:
            table.add_validation_problem(name, "must have at least one value")
        reference = table.parse_or_record_problem(name, partial(parse_reference, name), SourceFieldReference(""))
        conditions.append((reference, table.get_scalars_as_strings(name)))
    return tuple(conditions)


def _parse_single_character_setting(table: ConfigTable, name: str, default: str, *keywords: str) -> str:
    character = table.get_string(name, default)
    if len(character) != 1 and character not in keywords:
        table.add_validation_problem(name, f"must be one character, not {character!r}")
        return default
    return character


def _parse_description_sections(
    document: ConfigTable, resolver: ResourceIriResolver, directory: Path, register_iri: str | None
) -> tuple[list[MappingSource], list[QuadMappingRule]]:
    """Parse the `[[description]]` tables of a TOML mapping into extra sources and rules that describe sensors.

    A description reads the main source, unless it has its own `source`. Problems are recorded in the document.
    """
    sources: list[MappingSource] = []
    rules: list[QuadMappingRule] = []
    for table in document.get_tables("description"):
        row_resolver = resolver
        if "source" in table:
            source = parse_source_section(table.get_table("source"), directory)
            if source.name == resolver.mapping_source.name:
                table.add_validation_problem("source", f"{source.name} is the mapping's main source: leave it out")
            elif source not in sources:
                sources.append(source)
            row_resolver = replace(resolver, mapping_source=source)
        is_first_of_source = all(rule.source_name != row_resolver.mapping_source.name for rule in rules)
        rules += parse_description_section(table, row_resolver, register_iri, requires_subject=is_first_of_source)
        table.reject_unknown_keys()
    if len({source.name for source in sources}) < len(sources):
        document.add_validation_problem("description", "two sources have the same path but different settings")
    return sources, rules
