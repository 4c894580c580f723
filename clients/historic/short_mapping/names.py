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
from dataclasses import dataclass
from functools import partial
from typing import TypeAlias
from urllib.parse import quote

from triplewire.broker.namespaces import RDF, RDFS, XSD
from triplewire.clients.historic.errors import MappingProblem, suggest_names
from triplewire.clients.historic.lexical import IRI_PATTERN, SOSA
from triplewire.clients.historic.plan import (
    ConstantTerm,
    Expression,
    MappingSource,
    Reference,
    StringTemplate,
    TermMap,
    TermType,
    ValueLookup,
)
from triplewire.clients.historic.references import parse_json_path, parse_template

from .table import ConfigTable
from .units import QUDT_UNIT

QUDT = "http://qudt.org/schema/qudt/"
OWL_TIME = "http://www.w3.org/2006/time#"
GEO = "http://www.w3.org/2003/01/geo/wgs84_pos#"

DEFAULT_PREFIXES = {
    "sosa": SOSA,
    "ssn": "http://www.w3.org/ns/ssn/",
    "qudt": QUDT,
    "quantitykind": "http://qudt.org/vocab/quantitykind/",
    "unit": QUDT_UNIT,
    "time": OWL_TIME,
    "geo": GEO,
    "rdf": RDF,
    "rdfs": RDFS,
    "xsd": XSD,
    "prov": "http://www.w3.org/ns/prov#",
    "saref": "https://saref.etsi.org/core/",
}

IriKey: TypeAlias = tuple[str | Reference | ValueLookup, ...]


@dataclass(frozen=True, slots=True)
class ResourceName:
    """The expression for a resource's IRI, and the key that represents the resource inside observation IRIs."""

    expression: Expression
    key: IriKey

    @property
    def term_map(self) -> TermMap:
        """The term map that produces the resource's IRI."""
        return TermMap(self.expression, TermType.IRI)


PLACEHOLDER_NAME = ResourceName(ConstantTerm("urn:nothing"), ("nothing",))
"""Replaces a name that could not be parsed. It is never used, because the recorded problem fails the mapping."""


@dataclass(frozen=True, slots=True)
class NameResolver:
    """Resolves the names in a short mapping against its base and prefixes, for the rows of one source."""

    base: str
    prefixes: dict[str, str]
    source: MappingSource

    def resolve_iri(self, text: str) -> str:
        """Resolve an absolute IRI, a prefixed name, or a path relative to the base.

        Raises:
            MappingProblem: The prefix is unknown, or the result is not an IRI.
        """
        iri = self._expand_iri(text)
        if not re.fullmatch(IRI_PATTERN, iri):
            raise MappingProblem(f"{iri!r} is not an IRI")
        return iri

    def parse_reference(self, name: str) -> Reference:
        """Parse a column name, or a JSONPath if the source is JSON.

        Raises:
            MappingProblem: The name is empty, is an invalid path, or selects several values.
        """
        if not name:
            raise MappingProblem("a column's name is empty")
        path = parse_json_path(name) if self.source.format in ("json", "jsonl") else ()
        if None in path:
            raise MappingProblem(
                f"{name!r} names several values: let the source's iterator give a row for each"
            )
        return Reference(name, path)

    def parse_name(
        self, table: ConfigTable, name: str, builtin_names: dict[str, str] | None = None
    ) -> ResourceName:
        """Parse the resource that the key `name` of a table names. `builtin_names` has predefined names, such as unit symbols.

        Raises:
            MappingProblem: The value is neither a string nor a table, or is invalid.
        """
        value = table.get_required(name)
        if value is None:
            return PLACEHOLDER_NAME
        if isinstance(value, str):
            return self._parse_constant_name(value, builtin_names)
        if not isinstance(value, dict):
            raise MappingProblem(f"must be a text or a table, and is {value!r}")
        inner = table.get_table(name)
        resource_name = self._parse_row_name(inner, name, builtin_names)
        inner.reject_unknown_keys()
        return resource_name

    def _parse_constant_name(self, text: str, builtin_names: dict[str, str] | None) -> ResourceName:
        if builtin_names is not None and text not in builtin_names and ":" not in text:
            raise MappingProblem(
                f"{text!r} is not known{suggest_names(text, builtin_names)}: write its IRI, such as unit:DEG_C"
            )
        iri = (
            builtin_names[text]
            if builtin_names is not None and text in builtin_names
            else self.resolve_iri(text)
        )
        return ResourceName(
            ConstantTerm(iri), (quote(re.split("[/#:]", iri.rstrip("/#:"))[-1], safe="-._~%"),)
        )

    def _parse_row_name(
        self, inner: ConfigTable, name: str, builtin_names: dict[str, str] | None
    ) -> ResourceName:
        present_keys = [option for option in ("column", "template", "iri") if inner.get_string(option)]
        names = inner.get_table("names")
        if len(present_keys) != 1:
            raise MappingProblem("must have one of column, template and iri")
        text = inner.get_string(present_keys[0])
        if present_keys[0] == "template":
            return self._parse_template_name(text)
        column = self.parse_reference(text)
        if present_keys[0] == "iri":
            return ResourceName(column, (column,))
        if "names" in inner or builtin_names is not None:
            table = dict(builtin_names or {})
            table |= {
                key: names.try_parse(key, partial(self.resolve_iri, names.get_string(key)), "")
                for key in names.accept_all_keys()
            }
            return ResourceName(ValueLookup(column, tuple(table.items())), (column,))
        return ResourceName(StringTemplate((f"{self.base}{name}/", column)), (column,))

    def _parse_template_name(self, text: str) -> ResourceName:
        parsed = parse_template(text, self.parse_reference)
        if isinstance(parsed, ConstantTerm):
            raise MappingProblem(f"{text!r} has no column in it: write it as a text")
        first_part = parsed.parts[0]
        parts = parsed.parts if isinstance(first_part, str) else ("", *parsed.parts)
        parts = (self._expand_iri(str(parts[0])), *parts[1:])
        key: list[str | Reference | ValueLookup] = []
        for part in parts:
            if not isinstance(part, str):
                key += ["/", part] if key else [part]
        return ResourceName(StringTemplate(tuple(part for part in parts if part)), tuple(key))

    def _expand_iri(self, text: str) -> str:
        prefix, colon, _ = text.partition(":")
        if not colon or "/" in prefix or "{" in prefix:
            return self.base + text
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
    raise MappingProblem(f"the prefix {prefix}: is not known{suggest_names(prefix, prefixes)}")
