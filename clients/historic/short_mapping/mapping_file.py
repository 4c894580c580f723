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

Vocabularies: https://www.w3.org/TR/vocab-ssn/ (2017), http://qudt.org/schema/qudt/, https://www.w3.org/TR/owl-time/.
"""

from __future__ import annotations

import re
from dataclasses import replace
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Any

from triplewire.broker.wire.marked_text import toml_of
from triplewire.clients.historic.errors import MappingError, Problems
from triplewire.clients.historic.lexical import IRI, LANGUAGE_TAG, RDF, XSD
from triplewire.clients.historic.plan import (
    Constant,
    Expression,
    Mapping,
    Number,
    Reference,
    Rule,
    Source,
    TermMap,
    TermType,
    constant_iri,
)
from triplewire.clients.historic.references import json_path
from triplewire.clients.historic.sources.csv_layout import WHITESPACE

from .names import GEO, NOTHING, PREFIXES, RDFS, Names
from .observations import read_observations
from .table import Table

_PREFIX_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]*")
SOURCE_FORMATS = ("csv", "json", "jsonl", "parquet", "orc", "items", "journal")
_FORMAT_BY_SUFFIX = {
    ".csv": "csv",
    ".tsv": "csv",
    ".txt": "csv",
    ".xlsx": "csv",
    ".xlsm": "csv",
    ".json": "json",
    ".jsonl": "jsonl",
    ".ndjson": "jsonl",
    ".parquet": "parquet",
    ".orc": "orc",
}
_DESCRIBABLE_KINDS = ("sensor", "feature", "property", "procedure", "thing")
_TEXT_PROPERTIES = {"label": RDFS + "label", "comment": RDFS + "comment"}
_NUMERIC_PROPERTIES = {"latitude": GEO + "lat", "longitude": GEO + "long", "altitude": GEO + "alt"}


def read_observation_form(path: Path) -> Mapping:
    """Parse the short mapping at `path` into a plan.

    Raises:
        MappingError: The file cannot be read or is invalid. The error lists all problems, each with its key.
    """
    problems = Problems(str(path))
    document = Table(_document(path), "", problems)
    base = document.text("base")
    if not re.fullmatch(IRI, base) or base[-1] not in "/#:":
        document.problem("base", f"must be an IRI that ends in /, # or :, and is {base!r}")
    source = read_source(document.table("source"), path.parent)
    resolver = Names(base, _parse_prefixes(document.table("prefixes")), source)
    rules = read_observations(document, resolver)
    description_sources, description_rules = _parse_descriptions(document, resolver, path.parent)
    document.end()
    problems.raise_if_any()
    return Mapping((source, *description_sources), tuple(dict.fromkeys([*rules, *description_rules])), base)


def _document(path: Path) -> dict[str, Any]:
    try:
        return toml_of(path.read_bytes())
    except OSError as error:
        raise MappingError(f"{path}: can't be read: {error.strerror}") from error
    except ValueError as error:
        raise MappingError(f"{path}: invalid TOML: {error}") from error


def _parse_prefixes(table: Table) -> dict[str, str]:
    prefixes = dict(PREFIXES)
    for name in table.names():
        iri = table.text(name)
        if not _PREFIX_NAME.fullmatch(name):
            table.problem(name, "is not a valid prefix")
        if not re.fullmatch(IRI, iri):
            table.problem(name, f"must be an IRI, and is {iri!r}")
        prefixes[name] = iri
    return prefixes


def read_source(table: Table, directory: Path) -> Source:
    """Parse a `[source]` table. A path without a scheme is relative to `directory`."""
    declared_path = table.text("path")
    if not declared_path:
        table.problem("path", "is missing")
    stem = declared_path.lower().removesuffix(".gz")
    guessed_format = next(
        (format_ for suffix, format_ in _FORMAT_BY_SUFFIX.items() if stem.endswith(suffix)), ""
    )
    if not guessed_format and "format" not in table and declared_path:
        table.problem(
            "format",
            f"must be given, because the suffix of {declared_path} does not imply it: {', '.join(SOURCE_FORMATS)}",
        )
    format_ = table.choice("format", SOURCE_FORMATS, guessed_format or "csv")
    header = table.flag("header", default=True)
    columns = table.texts("columns")
    if not header and not columns:
        table.problem("columns", "must be given where there is no header")
    if header and columns:
        table.problem("columns", "come from the header: set header = false where there is none")
    iterator = table.text("iterator", "$" if format_ == "json" else "")
    table.read("iterator", partial(json_path, iterator or "$"), None)
    source = Source(
        name=declared_path,
        path=declared_path if "://" in declared_path else str(directory / declared_path),
        format=format_,
        iterator=iterator,
        delimiter=_parse_character(table, "delimiter", "\t" if stem.endswith(".tsv") else ",", WHITESPACE),
        quote=_parse_character(table, "quote", '"')
        if table.text("quote", '"')
        else "",  # "" disables quoting.
        encoding=table.text("encoding", "UTF-8"),
        header=header,
        multiline=table.flag("multiline", default=False),
        nulls=table.marks("nulls", ("",) if format_ == "csv" else ()),
        columns=columns,
        trimmed=True,
    )
    table.end()
    return source


def _parse_character(table: Table, name: str, default: str, *keywords: str) -> str:
    character = table.text(name, default)
    if len(character) != 1 and character not in keywords:
        table.problem(name, f"must be one character, and is {character!r}")
        return default
    return character


def _parse_descriptions(document: Table, resolver: Names, directory: Path) -> tuple[list[Source], list[Rule]]:
    """Return the sources and rules of all `[[description]]` tables. Problems are recorded in the document.

    A description adds facts about sensors, stations or other things, from the same rows or from a separate file::

        sensor = { column = "id" }       # named as in observations; or feature, property, procedure, thing
        type = "sosa:Sensor"
        label = "name"                   # a column, or { text = "Roof" }
        latitude = "lat"                 # a column, or a number
        longitude = "lon"
        source = { path = "stations.csv" }
    """
    sources: list[Source] = []
    rules: list[Rule] = []
    for table in document.tables("description"):
        row_resolver = resolver
        if "source" in table:
            source = read_source(table.table("source"), directory)
            if source.name == resolver.source.name:
                table.problem("source", f"{source.name} is the mapping's main source: leave it out")
            elif source not in sources:
                sources.append(source)
            row_resolver = replace(resolver, source=source)
        rules += _parse_description(table, row_resolver)
        table.end()
    if len({source.name for source in sources}) < len(sources):
        document.problem("description", "one path is described in two ways")
    return sources, rules


def _parse_description(table: Table, resolver: Names) -> list[Rule]:
    kinds = [name for name in _DESCRIBABLE_KINDS if name in table]
    if len(kinds) != 1:
        table.problem(
            "", f"must describe one of {', '.join(_DESCRIBABLE_KINDS)}, but has {len(kinds)} of them"
        )
    name = kinds[0] if kinds else _DESCRIBABLE_KINDS[0]
    subject = table.read(name, lambda: resolver.of(table, name), NOTHING).term
    rule = Rule(resolver.source.name, subject, constant_iri(RDF + "type"), subject)
    language = table.text("language")
    if language and not re.fullmatch(LANGUAGE_TAG, language):
        table.problem("language", f"{language!r} is not a language tag (BCP 47)")
    types = [table.read("type", partial(resolver.iri, text), "") for text in table.texts("type")]
    predicate_objects = [(RDF + "type", constant_iri(type_)) for type_ in types]
    predicate_objects += [
        (iri, _parse_text_property(table, key, resolver, language))
        for key, iri in _TEXT_PROPERTIES.items()
        if key in table
    ]
    predicate_objects += [
        (iri, _parse_numeric_property(table, key, resolver))
        for key, iri in _NUMERIC_PROPERTIES.items()
        if key in table
    ]
    properties = table.table("properties")
    for key in properties.names():
        predicate_objects.append(
            (
                properties.read(key, partial(resolver.iri, key), ""),
                _parse_text_property(properties, key, resolver, ""),
            )
        )
    if not predicate_objects:
        table.problem(
            "",
            f"has no facts: use type, {', '.join((*_TEXT_PROPERTIES, *_NUMERIC_PROPERTIES))} and properties",
        )
    return [
        replace(rule, predicate=constant_iri(iri), object=object_map) for iri, object_map in predicate_objects
    ]


def _parse_text_property(table: Table, name: str, resolver: Names, language: str) -> TermMap:
    """Parse a string property, which is a column name or a constant `{ text = ".." }`."""
    expression: Expression
    if isinstance(table.value(name), dict):
        inner = table.table(name)
        expression = Constant(inner.text("text"))
        inner.required("text")
        inner.end()
    else:
        expression = table.read(name, partial(resolver.reference, table.text(name)), Reference(""))
    return TermMap(expression, TermType.LITERAL, language=Constant(language) if language else None)


def _parse_numeric_property(table: Table, name: str, resolver: Names) -> TermMap:
    """Parse a numeric property, which is a column name or a constant number."""
    value = table.value(name)
    if isinstance(value, int | float) and not isinstance(value, bool):
        return TermMap(Constant(f"{Decimal(str(value)):f}"), TermType.LITERAL, datatype=XSD + "decimal")
    column = table.read(name, partial(resolver.reference, table.text(name)), Reference(""))
    return TermMap(column, TermType.LITERAL, datatype=XSD + "decimal", reading=Number())
