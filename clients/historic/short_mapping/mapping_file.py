"""Reads the short form for observations (TOML): a few lines about a sensor's file become SOSA, QUDT and OWL-Time.

    base = "https://example.org/weather/"
    sensor = { column = "station" }

    [source]
    path = "station.csv"

    [time]
    column = "when"
    formats = ["dd.MM.yyyy HH:mm"]
    zone = "Europe/Berlin"

    [[observation]]               # a value column; a file that has its property in a column has one of these
    property = "airTemperature"
    value = "temp"
    unit = "°C"

Each row gives an observation for each of these whose value is not null, with an IRI of its own: base + `observation/` + sensor
+ property (+ feature, where it comes from the row) + time in UTC.  So the same row loaded twice is the same observation, and so
is the same moment written otherwise.  Terms: https://www.w3.org/TR/vocab-ssn/ (2017), http://qudt.org/schema/qudt/, https://www.w3.org/TR/owl-time/.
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

_PREFIX = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]*")
FORMATS = ("csv", "json", "jsonl", "parquet", "orc", "items", "journal")
_ENDINGS = {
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
_DESCRIBED = ("sensor", "feature", "property", "procedure", "thing")
_TEXTS = {"label": RDFS + "label", "comment": RDFS + "comment"}
_NUMBERS = {"latitude": GEO + "lat", "longitude": GEO + "long", "altitude": GEO + "alt"}


def read_observation_form(path: Path) -> Mapping:
    """The plan of the form at `path`.

    Raises:
        MappingError: it can't be read, or something in it is wrong: all that is, at once, each by its key.
    """
    problems = Problems(str(path))
    document = Table(_document(path), "", problems)
    base = document.text("base")
    if not re.fullmatch(IRI, base) or base[-1] not in "/#:":
        document.problem("base", f"must be an IRI that ends in /, # or :, and is {base!r}")
    source = read_source(document.table("source"), path.parent)
    names = Names(base, _prefixes(document.table("prefixes")), source)
    rules = read_observations(document, names)
    sources, described = _descriptions(document, names, path.parent)
    document.end()
    problems.raise_if_any()
    return Mapping((source, *sources), tuple(dict.fromkeys([*rules, *described])), base)


def _document(path: Path) -> dict[str, Any]:
    try:
        return toml_of(path.read_bytes())
    except OSError as error:
        raise MappingError(f"{path}: can't be read: {error.strerror}") from error
    except ValueError as error:
        raise MappingError(f"{path}: no TOML: {error}") from error


def _prefixes(table: Table) -> dict[str, str]:
    found = dict(PREFIXES)
    for name in table.names():
        iri = table.text(name)
        if not _PREFIX.fullmatch(name):
            table.problem(name, "is no prefix")
        if not re.fullmatch(IRI, iri):
            table.problem(name, f"must be an IRI, and is {iri!r}")
        found[name] = iri
    return found


def read_source(table: Table, directory: Path) -> Source:
    """What `[source]` says; a path without a scheme is below the form's directory."""
    written = table.text("path")
    if not written:
        table.problem("path", "is missing")
    stem = written.lower().removesuffix(".gz")
    guessed = next((format_ for ending, format_ in _ENDINGS.items() if stem.endswith(ending)), "")
    if not guessed and "format" not in table and written:
        table.problem("format", f"must be given, as {written} does not tell it: {', '.join(FORMATS)}")
    format_ = table.choice("format", FORMATS, guessed or "csv")
    header = table.flag("header", default=True)
    columns = table.texts("columns")
    if not header and not columns:
        table.problem("columns", "must be given where there is no header")
    if header and columns:
        table.problem("columns", "stand in the header: set header = false where there is none")
    iterator = table.text("iterator", "$" if format_ == "json" else "")
    table.read("iterator", partial(json_path, iterator or "$"), None)
    source = Source(
        name=written,
        path=written if "://" in written else str(directory / written),
        format=format_,
        iterator=iterator,
        delimiter=_character(table, "delimiter", "\t" if stem.endswith(".tsv") else ",", WHITESPACE),
        quote=_character(table, "quote", '"') if table.text("quote", '"') else "",  # "" is no quoting at all
        encoding=table.text("encoding", "UTF-8"),
        header=header,
        multiline=table.flag("multiline", default=False),
        nulls=table.marks("nulls", ("",) if format_ == "csv" else ()),
        columns=columns,
        trimmed=True,
    )
    table.end()
    return source


def _character(table: Table, name: str, default: str, *words: str) -> str:
    found = table.text(name, default)
    if len(found) != 1 and found not in words:
        table.problem(name, f"must be one character, and is {found!r}")
        return default
    return found


def _descriptions(document: Table, names: Names, directory: Path) -> tuple[list[Source], list[Rule]]:
    """The sources and the rules of each `[[description]]`; what is wrong is kept by the document.

    It tells of sensors, stations and other things, from the same rows or a file of its own::

        sensor = { column = "id" }       # named as the observations' sensors are; or feature, property, procedure, thing
        type = "sosa:Sensor"
        label = "name"                   # a column, or { text = "Roof" }
        latitude = "lat"                 # a column, or a number
        longitude = "lon"
        source = { path = "stations.csv" }
    """
    sources: list[Source] = []
    rules: list[Rule] = []
    for table in document.tables("description"):
        of_row = names
        if "source" in table:
            source = read_source(table.table("source"), directory)
            if source.name == names.source.name:
                table.problem("source", f"{source.name} is the form's source: leave it out")
            elif source not in sources:
                sources.append(source)
            of_row = replace(names, source=source)
        rules += _description(table, of_row)
        table.end()
    if len({source.name for source in sources}) < len(sources):
        document.problem("description", "one path is described in two ways")
    return sources, rules


def _description(table: Table, names: Names) -> list[Rule]:
    described = [name for name in _DESCRIBED if name in table]
    if len(described) != 1:
        table.problem("", f"must describe one of {', '.join(_DESCRIBED)}, and {len(described)} stand there")
    name = described[0] if described else _DESCRIBED[0]
    subject = table.read(name, lambda: names.of(table, name), NOTHING).term
    rule = Rule(names.source.name, subject, constant_iri(RDF + "type"), subject)
    language = table.text("language")
    if language and not re.fullmatch(LANGUAGE_TAG, language):
        table.problem("language", f"{language!r} is no language tag (BCP 47)")
    types = [table.read("type", partial(names.iri, text), "") for text in table.texts("type")]
    found = [(RDF + "type", constant_iri(type_)) for type_ in types]
    found += [(iri, _text(table, key, names, language)) for key, iri in _TEXTS.items() if key in table]
    found += [(iri, _number(table, key, names)) for key, iri in _NUMBERS.items() if key in table]
    more = table.table("properties")
    for key in more.names():
        found.append((more.read(key, partial(names.iri, key), ""), _text(more, key, names, "")))
    if not found:
        table.problem("", f"says nothing: there are type, {', '.join((*_TEXTS, *_NUMBERS))} and properties")
    return [replace(rule, predicate=constant_iri(iri), object=made) for iri, made in found]


def _text(table: Table, name: str, names: Names, language: str) -> TermMap:
    """A column, or `{ text = ".." }`, which is the same for each row."""
    expression: Expression
    if isinstance(table.value(name), dict):
        inner = table.table(name)
        expression = Constant(inner.text("text"))
        inner.required("text")
        inner.end()
    else:
        expression = table.read(name, partial(names.reference, table.text(name)), Reference(""))
    return TermMap(expression, TermType.LITERAL, language=Constant(language) if language else None)


def _number(table: Table, name: str, names: Names) -> TermMap:
    """A column, or a number, which is the same for each row."""
    value = table.value(name)
    if isinstance(value, int | float) and not isinstance(value, bool):
        return TermMap(Constant(f"{Decimal(str(value)):f}"), TermType.LITERAL, datatype=XSD + "decimal")
    column = table.read(name, partial(names.reference, table.text(name)), Reference(""))
    return TermMap(column, TermType.LITERAL, datatype=XSD + "decimal", reading=Number())
