"""Converts logical sources (RML-IO) and logical tables (R2RML 5) to the sources of a plan.

A plain string, `csvw:url`, and `rml:path` with the default root are relative to the mapping's directory. The
root `rml:CurrentWorkingDirectory` is the directory in which the command runs. An R2RML table is the file
`NAME.csv` beside the mapping.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from pyoxigraph import Literal

from triplewire.clients.historic.errors import MappingProblem, format_did_you_mean
from triplewire.clients.historic.plan import MappingSource
from triplewire.clients.historic.references import parse_json_path
from triplewire.clients.historic.sources.unpacked import remove_compression_suffix

from .document import RmlNode
from .vocabulary import rml_local_name

_FORMAT_BY_REFERENCE_FORMULATION = {
    "CSV": "csv",
    "SQL2008Table": "csv",
    "JSONPath": "json",
    "JSONL": "jsonl",
    "Parquet": "parquet",
    "ORC": "orc",
}
_FORMAT_BY_SUFFIX = {".jsonl": "jsonl", ".ndjson": "jsonl", ".parquet": "parquet", ".orc": "orc"}
_SUFFIX_BY_COMPRESSION = {"none": "", "gzip": ".gz"}
_RML_ROOT_DIRECTORY_NAMES = ("MappingDirectory", "CurrentWorkingDirectory")


class LogicalSourceRegistry:
    """The sources of one mapping. Equal logical sources are merged, so that each file is read once."""

    def __init__(self, mapping_directory: Path) -> None:
        self._mapping_directory = mapping_directory
        self._sources_by_name: dict[str, MappingSource] = {}

    def list_sources(self) -> tuple[MappingSource, ...]:
        """Return the sources in the order of their first use."""
        return tuple(self._sources_by_name.values())

    def register(self, triples_map: RmlNode) -> MappingSource:
        """Parse the logical source of a triples map, and return the registered source.

        Raises:
            MappingProblem: The triples map does not have exactly one source, or its source is invalid.
        """
        logical_sources = triples_map.get_children("logicalSource", "logical source")
        logical_tables = triples_map.get_children("logicalTable", "logical source")
        if len(logical_sources) + len(logical_tables) != 1:
            raise MappingProblem(
                f"there must be one logicalSource, and there are {len(logical_sources) + len(logical_tables)}"
            )
        source = (
            self._parse_logical_table(logical_tables[0])
            if logical_tables
            else self._parse_logical_source(logical_sources[0])
        )
        for existing in self._sources_by_name.values():
            if existing == replace(source, name=existing.name):
                return existing
        if source.name in self._sources_by_name:
            raise MappingProblem(f"{source.name} is described in two ways: give one of them another path")
        self._sources_by_name[source.name] = source
        return source

    def _parse_logical_table(self, node: RmlNode) -> MappingSource:
        name = node.get_property_text("tableName")
        if name is None:
            raise MappingProblem("logical table: tableName is missing")
        name = unquote_sql_identifier(name)
        return MappingSource(name, str(self._mapping_directory / f"{name}.csv"), "csv")

    def _parse_logical_source(self, node: RmlNode) -> MappingSource:
        declared_path, path, access = self._resolve_path(node)
        dialect = access.get_child("csvw:dialect", "dialect") if access is not None else None
        if dialect is not None and dialect.get_property_text("csvw:header") in ("false", "0"):
            raise MappingProblem("dialect: a header is required, because references use column names")
        format_ = _parse_source_format(node, declared_path)
        iterator = _parse_rml_iterator(node, format_)
        return MappingSource(
            name=declared_path if iterator in ("", "$") else f"{declared_path} {iterator}",
            path=path,
            format=format_,
            iterator=iterator,
            delimiter=_parse_csv_dialect_character(dialect, "csvw:delimiter", ","),
            quote=_parse_csv_dialect_character(dialect, "csvw:quoteChar", '"'),
            encoding=_parse_encoding(access, dialect),
            nulls=_parse_null_values(access, format_),
        )

    def _resolve_path(self, node: RmlNode) -> tuple[str, str, RmlNode | None]:
        """Return an RML source's file path as written, its resolved path, and the file's node, if any."""
        if isinstance(node.get_single_property_value("source"), Literal):
            declared_path = node.get_property_text("source") or ""
            access = None
            root = _RML_ROOT_DIRECTORY_NAMES[0]
        else:
            access = node.get_child("source", "source")
            if access is None:
                raise MappingProblem("logical source: source is missing")
            declared_path = access.get_property_text("path") or access.get_property_text("csvw:url") or ""
            root = self._parse_root_directory(access)
            _check_compression(access, declared_path)
        if not declared_path:
            raise MappingProblem("source: there must be a path (rml:path or csvw:url)")
        if "://" in declared_path or root == _RML_ROOT_DIRECTORY_NAMES[1]:
            return declared_path, declared_path, access
        return (
            declared_path,
            str(
                Path(root) / declared_path
                if root not in _RML_ROOT_DIRECTORY_NAMES
                else self._mapping_directory / declared_path
            ),
            access,
        )

    def _parse_root_directory(self, access: RmlNode) -> str:
        term = access.get_single_property_value("root")
        if isinstance(term, Literal):
            return str(self._mapping_directory / term.value)
        root = rml_local_name(term.value) if term is not None else _RML_ROOT_DIRECTORY_NAMES[0]
        if root not in _RML_ROOT_DIRECTORY_NAMES:
            raise MappingProblem(
                f"source: root must be a directory's path, or rml:{' or rml:'.join(_RML_ROOT_DIRECTORY_NAMES)}"
            )
        return root


def unquote_sql_identifier(name: str) -> str:
    """Remove the quotes from an SQL identifier, such as an R2RML column or table name."""
    is_quoted = len(name) > 1 and name[0] == name[-1] == '"'
    return name[1:-1].replace('""', '"') if is_quoted else name


def _parse_source_format(node: RmlNode, path: str) -> str:
    term = node.get_single_property_value("referenceFormulation")
    if term is None:
        raise MappingProblem("logical source: referenceFormulation is missing")
    formulation = rml_local_name(term.value)
    format_ = _FORMAT_BY_REFERENCE_FORMULATION.get(formulation or "")
    if format_ is None:
        name = formulation or term.value
        raise MappingProblem(
            f"logical source: {name} is not supported, "
            f"only {', '.join(_FORMAT_BY_REFERENCE_FORMULATION)}"
            f"{format_did_you_mean(name, _FORMAT_BY_REFERENCE_FORMULATION)}"
        )
    stem = remove_compression_suffix(path)
    return next(
        (suffix_format for suffix, suffix_format in _FORMAT_BY_SUFFIX.items() if stem.endswith(suffix)),
        format_,
    )


def _parse_rml_iterator(node: RmlNode, format_: str) -> str:
    iterator = node.get_property_text("iterator") or ""
    if format_ == "json":
        parse_json_path(iterator or "$")
        return iterator or "$"
    if iterator not in ("", "$"):
        raise MappingProblem(
            f"logical source: an iterator is not allowed for {format_}: each line or row is one record"
        )
    return ""


def _parse_csv_dialect_character(dialect: RmlNode | None, name: str, default: str) -> str:
    character = dialect.get_property_text(name) if dialect is not None else None
    if character == r"\t":  # YAML keeps the backslash in single quotes, and yarrrml-parser passes it on.
        return "\t"
    if character is not None and len(character) != 1:
        raise MappingProblem(f"dialect: {name} must be one character, not {character!r}")
    return character or default


def _parse_encoding(access: RmlNode | None, dialect: RmlNode | None) -> str:
    if access is not None and (term := access.get_single_property_value("encoding")) is not None:
        return rml_local_name(term.value) or term.value
    return (dialect.get_property_text("csvw:encoding") if dialect is not None else None) or "UTF-8"


def _parse_null_values(access: RmlNode | None, format_: str) -> tuple[str, ...]:
    """Return the texts that mean null. RML-IO has no default; CSVW and plain CSV paths default to the empty string."""
    terms = access.get_property_values("null", "csvw:null") if access is not None else []
    if terms and format_ in ("json", "jsonl"):
        raise MappingProblem("source: null is not allowed for JSON, which has its own null value")
    is_rml = access is not None and bool(access.get_property_values("path"))
    return tuple(term.value for term in terms) or (() if is_rml or format_ != "csv" else ("",))


def _check_compression(access: RmlNode, path: str) -> None:
    term = access.get_single_property_value("compression")
    if term is None:
        return
    suffix = _SUFFIX_BY_COMPRESSION.get(rml_local_name(term.value) or "")
    if suffix is None:
        raise MappingProblem(f"source: compression must be rml:none or rml:gzip, not {term.value}")
    if not path.endswith(suffix):
        raise MappingProblem(f"source: compression is detected from the file suffix, so {path} must end in {suffix}")
