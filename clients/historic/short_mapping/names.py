"""Resolves how a short mapping names resources: by a constant IRI, a column, a template or a lookup table.

    sensor = "sensor/roof"                                       # relative to the base
    property = "ex:airTemperature"                               # a prefixed name, or an absolute IRI
    sensor = { column = "station" }                              # base + sensor/ + the percent-encoded value
    sensor = { template = "station/{town}/{number}" }
    sensor = { iri = "station_iri" }                             # the column has IRIs
    property = { column = "kind", names = { t = "ex:airTemperature", rh = "ex:humidity" } }

Each name has a key, which represents the resource inside the IRIs of observations. The key is the last
segment of a constant IRI, or the values of the columns.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import TypeAlias
from urllib.parse import quote

from triplewire.broker.values.namespaces import RDF, RDFS, XSD
from triplewire.broker.values.units import QUDT, QUDT_UNIT
from triplewire.clients.historic.errors import MappingProblem, format_did_you_mean
from triplewire.clients.historic.geometries import GEOSPARQL
from triplewire.clients.historic.lexical import IRI_PATTERN, SOSA
from triplewire.clients.historic.plan import (
    FILE_NAME_FIELD,
    MESSAGE_FIELD,
    ConstantTerm,
    LookupTableExpression,
    MappingExpression,
    MappingSource,
    SourceFieldReference,
    StringTemplate,
    TermMap,
    TermType,
)
from triplewire.clients.historic.references import parse_json_path, parse_template

from .table import ConfigTable

OWL_TIME = "http://www.w3.org/2006/time#"
WGS84_GEO_NAMESPACE = "http://www.w3.org/2003/01/geo/wgs84_pos#"

DEFAULT_PREFIXES = {
    "sosa": SOSA,
    "ssn": "http://www.w3.org/ns/ssn/",
    "qudt": QUDT,
    "quantitykind": "http://qudt.org/vocab/quantitykind/",
    "unit": QUDT_UNIT,
    "time": OWL_TIME,
    "geo": WGS84_GEO_NAMESPACE,
    "wgs": WGS84_GEO_NAMESPACE,
    "gsp": GEOSPARQL,
    "rdf": RDF,
    "rdfs": RDFS,
    "xsd": XSD,
    "prov": "http://www.w3.org/ns/prov#",
    "saref": "https://saref.etsi.org/core/",
}

IriPathSegments: TypeAlias = tuple[str | SourceFieldReference | LookupTableExpression, ...]


@dataclass(frozen=True, slots=True)
class ResourceIriSpec:
    """A description of how to build the IRI of a sensor, property or other resource from a source row.

    It also has the path segments that stand for the resource inside the IRIs of observations.
    """

    iri_expression: MappingExpression
    observation_iri_segments: IriPathSegments

    @property
    def term_map(self) -> TermMap:
        """The term map that produces the resource's IRI."""
        return TermMap(self.iri_expression, TermType.IRI)


PARSE_ERROR_PLACEHOLDER_IRI = ResourceIriSpec(ConstantTerm("urn:nothing"), ("nothing",))
"""Replaces a name that could not be parsed. It is never used, because the recorded problem fails the mapping."""


@dataclass(frozen=True, slots=True)
class ResourceIriResolver:
    """A resolver from the resource names in a TOML mapping to IRIs, using the mapping's base IRI and prefixes.

    Column names refer to the rows of `mapping_source`. With `trims_ids`, their values lose their padding in names.
    """

    base_iri: str
    prefixes: dict[str, str]
    mapping_source: MappingSource
    trims_ids: bool = False

    def resolve_iri(self, text: str) -> str:
        """Resolve an absolute IRI with or without angle brackets, a prefixed name, or a path relative to the base.

        Raises:
            MappingProblem: The prefix is unknown, or the result is not an IRI.
        """
        iri = self._expand_iri(text)
        if not re.fullmatch(IRI_PATTERN, iri):
            raise MappingProblem(f"{iri!r} is not an IRI{': write %20 for a space' if ' ' in iri else ''}")
        return iri

    def parse_field_reference(self, name: str) -> SourceFieldReference:
        """Parse a column name, or a JSONPath if the source is JSON. In Parquet, a path starts with `$`.

        Raises:
            MappingProblem: The name is empty, is an invalid path, or selects several values.
        """
        if not name:
            raise MappingProblem("a column's name is empty")
        if name == FILE_NAME_FIELD:
            return SourceFieldReference(name)
        format_ = self.mapping_source.format
        is_path = format_ in ("json", "jsonl") or (format_ == "parquet" and name.startswith(("$.", "$[")))
        is_in_message = name.startswith((f"{MESSAGE_FIELD}.", f"{MESSAGE_FIELD}["))
        path = parse_json_path(f"$.{name}" if is_in_message else name) if is_path else ()
        if None in path:
            raise MappingProblem(
                f"{name!r} matches several values: set the source's iterator to produce one row for each"
            )
        return SourceFieldReference(name, path)

    def _parse_id_reference(self, name: str) -> SourceFieldReference:
        return replace(self.parse_field_reference(name), is_id=True, is_trimmed=self.trims_ids)

    def parse_iri_setting(
        self, table: ConfigTable, name: str, builtin_names: dict[str, str] | None = None
    ) -> ResourceIriSpec:
        """Parse the setting `name` of a TOML table, which gives a resource's IRI as a constant or from columns.

        `builtin_names` has predefined names, such as unit symbols.

        Raises:
            MappingProblem: The value is neither a string nor a table, or is invalid.
        """
        value = table.get_required(name)
        if value is None:
            return PARSE_ERROR_PLACEHOLDER_IRI
        if isinstance(value, str):
            return self._parse_constant_iri(value, builtin_names)
        if not isinstance(value, dict):
            raise MappingProblem(f"must be a string or a table, not {value!r}")
        inner = table.get_table(name)
        resource_name = self._parse_per_row_iri(inner, name, builtin_names)
        inner.reject_unknown_keys()
        return resource_name

    def _parse_constant_iri(self, text: str, builtin_names: dict[str, str] | None) -> ResourceIriSpec:
        if builtin_names is not None and text not in builtin_names and ":" not in text:
            raise MappingProblem(
                f"{text!r} is not known{format_did_you_mean(text, builtin_names)}: write its IRI, such as unit:DEG_C"
            )
        iri = builtin_names[text] if builtin_names is not None and text in builtin_names else self.resolve_iri(text)
        return ResourceIriSpec(ConstantTerm(iri), (quote(re.split("[/#:]", iri.rstrip("/#:"))[-1], safe="-._~%"),))

    def _parse_per_row_iri(
        self, inner: ConfigTable, name: str, builtin_names: dict[str, str] | None
    ) -> ResourceIriSpec:
        present_keys = [option for option in ("column", "template", "iri") if inner.get_string(option)]
        names = inner.get_table("names")
        if len(present_keys) != 1:
            raise MappingProblem("must have one of column, template and iri")
        text = inner.get_string(present_keys[0])
        if present_keys[0] == "template":
            return self._parse_iri_template(text)
        has_names = "names" in inner or builtin_names is not None
        # `names` can have an entry for an empty text.
        column = (
            self.parse_field_reference(text) if has_names and not self.trims_ids else self._parse_id_reference(text)
        )
        if present_keys[0] == "iri":
            return ResourceIriSpec(column, (column,))
        if has_names:
            table = dict(builtin_names or {})
            table |= {
                key: names.parse_or_record_problem(key, partial(self.resolve_iri, names.get_string(key)), "")
                for key in names.list_keys_and_mark_valid()
            }
            return ResourceIriSpec(LookupTableExpression(column, tuple(table.items())), (column,))
        return ResourceIriSpec(StringTemplate((f"{self.base_iri}{name}/", column)), (column,))

    def _parse_iri_template(self, text: str) -> ResourceIriSpec:
        parsed = parse_template(text, self._parse_id_reference)
        if isinstance(parsed, ConstantTerm):
            raise MappingProblem(f"{text!r} refers to no column: write it as a plain string")
        first_part = parsed.pieces[0]
        parts = parsed.pieces if isinstance(first_part, str) else ("", *parsed.pieces)
        parts = (self._expand_iri(str(parts[0])), *parts[1:])
        key: list[str | SourceFieldReference | LookupTableExpression] = []
        for part in parts:
            if not isinstance(part, str):
                key += ["/", part] if key else [part]
        return ResourceIriSpec(StringTemplate(tuple(part for part in parts if part)), tuple(key))

    def _expand_iri(self, text: str) -> str:
        if text.startswith("<") and text.endswith(">"):
            return text[1:-1]
        prefix, colon, _ = text.partition(":")
        if not colon or "/" in prefix or "{" in prefix:
            return self.base_iri + text
        return expand_prefixed_name(text, self.prefixes)


def expand_prefixed_name(text: str, prefixes: Mapping[str, str]) -> str:
    """Expand a prefixed name, and return an absolute IRI unchanged.

    Raises:
        MappingProblem: The prefix is unknown.
    """
    prefix, _, local = text.partition(":")
    if prefix in prefixes:
        return prefixes[prefix] + local
    if local.startswith("//") or prefix in ("urn", "tag", "mailto"):
        return text
    raise MappingProblem(f"the prefix {prefix}: is not known{format_did_you_mean(prefix, prefixes)}")
