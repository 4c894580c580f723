"""The data classes of a profile's queries, updates, graphs and OAuth settings, and the functions that read them from JSON."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import Any, TypeAlias

from triplewire.broker.errors import ProfileError

from .documents import GRAPHS
from .endpoints import HTTP, SE
from .lexical import RDF, XSD
from .shape import Members, at, flag, frozen, members, name_of, strings, text
from .terms import ForcedBinding

_OptionalGraphs: TypeAlias = tuple[str, ...] | None
_EntryAndProfileGraphs: TypeAlias = tuple[_OptionalGraphs, _OptionalGraphs]
Dataset: TypeAlias = tuple[tuple[str, ...], tuple[str, ...]]


def _empty_members() -> Members:
    return MappingProxyType({})


KNOWN_NAMESPACES = {
    "rdf": RDF,
    "rdfs": "http://www.w3.org/2000/01/rdf-schema#",
    "owl": "http://www.w3.org/2002/07/owl#",
    "xsd": XSD,
}


@dataclass(frozen=True, slots=True)
class Graphs:
    """The `graphs` member of a profile or an entry. A list is None if it is unspecified, and () if it is explicitly empty."""

    default: tuple[str, ...] | None = None
    named: tuple[str, ...] | None = None
    using: tuple[str, ...] | None = None
    using_named: tuple[str, ...] | None = None

    @classmethod
    def of(cls, parent: Members, path: str = "") -> Graphs:
        """Read the `graphs` member of a profile or an entry."""
        graphs = members(parent, "graphs", path)
        return cls(*(strings(graphs, name, at(path, "graphs")) for name in GRAPHS))

    def of_query(self, profile_graphs: Graphs) -> Dataset:
        """Return the default and named graphs for an entry's query, falling back to `profile_graphs`."""
        return _dataset((self.default, profile_graphs.default), (self.named, profile_graphs.named))

    def of_update(self, profile_graphs: Graphs) -> Dataset:
        """Return the USING and USING NAMED graphs for an entry's update, falling back to `profile_graphs`."""
        return _dataset((self.using, profile_graphs.using), (self.using_named, profile_graphs.using_named))


def _dataset(default: _EntryAndProfileGraphs, named: _EntryAndProfileGraphs) -> Dataset:
    """Choose between an entry's graphs and the profile's. An entry's explicitly empty list overrides the profile.

    If no named graphs are specified, the default graphs are also the named graphs, as in SEPA.
    """
    default_graphs, named_graphs = (
        entry_graphs if entry_graphs is not None else profile_graphs
        for entry_graphs, profile_graphs in (default, named)
    )
    return default_graphs or (), (default_graphs if named_graphs is None else named_graphs) or ()


@dataclass(frozen=True, slots=True)
class Entry:
    """A named query or update of a profile.

    Attributes:
        id: The entry's name.
        path: The entry's dotted path in the document, for error messages.
        sparql: The text before binding.
        forced_bindings: The variables that callers bind, by name.
        graphs: The entry's own dataset.
        host: The entry's own host, if any.
        protocol: The entry's overrides of the profile's `sparql11protocol`.
        se_protocol: The entry's overrides of the profile's `sparql11seprotocol`.
        authentication: The entry's own credentials.
    """

    id: str
    path: str
    sparql: str
    forced_bindings: Mapping[str, ForcedBinding]
    graphs: Graphs
    host: str | None
    protocol: Members
    se_protocol: Members
    authentication: Members = field(repr=False)


@dataclass(frozen=True, slots=True)
class OAuth:
    """The OAuth settings with which a client obtains tokens. Credentials are stored unchanged, and omitted from the repr."""

    enable: bool = False
    provider: str = "sepa"
    register: str | None = None
    token: str | None = None
    ssl: str | None = None
    trust_all: bool = False
    trust_material: Members = field(default_factory=_empty_members, repr=False)
    registration: Members = field(default_factory=_empty_members, repr=False)
    authentication: Members = field(default_factory=_empty_members, repr=False)


def entries(document: Members, kind: str) -> Mapping[str, Entry]:
    """Read the `updates` or `queries` of a document into a mapping from ID to entry.

    Raises:
        ProfileError: An entry is malformed.
    """
    section = members(document, kind)
    return MappingProxyType({name: entry(name, value, f"{kind}.{name}") for name, value in section.items()})


def entry(name: str, value: Any, path: str) -> Entry:
    """Build a query or update entry from its JSON object."""
    if not isinstance(value, Mapping):
        raise ProfileError(path, f"expected an object, not {name_of(value)}")
    sparql = text(value, "sparql", path)
    if sparql is None:
        raise ProfileError(at(path, "sparql"), "missing")
    return Entry(
        id=name,
        path=path,
        sparql=sparql,
        forced_bindings=_read_forced_bindings(value, path),
        graphs=Graphs.of(value, path),
        host=text(value, "host", path),
        protocol=frozen(members(value, HTTP, path)),
        se_protocol=frozen(members(value, SE, path)),
        authentication=frozen(members(value, "authentication", path)),
    )


def namespaces(document: Members) -> Mapping[str, str]:
    """Return the built-in namespaces, extended and overridden by those of the profile."""
    declared = members(document, "namespaces")
    iri_by_prefix = {prefix: text(declared, prefix, "namespaces") for prefix in declared}
    return MappingProxyType(
        {**KNOWN_NAMESPACES, **{prefix: iri for prefix, iri in iri_by_prefix.items() if iri is not None}}
    )


def oauth(document: Members) -> OAuth:
    """Read the profile's OAuth settings, whose URLs are either top-level members or nested `endpoint` members."""
    settings = members(document, "oauth")
    registration = members(settings, "registration", "oauth")
    authentication = members(settings, "authentication", "oauth")
    return OAuth(
        enable=flag(settings, "enable", "oauth", default=False),
        provider=text(settings, "provider", "oauth") or "sepa",
        register=text(registration, "endpoint", "oauth.registration") or text(settings, "register", "oauth"),
        token=text(authentication, "endpoint", "oauth.authentication")
        or text(settings, "tokenRequest", "oauth"),
        ssl=text(settings, "ssl", "oauth"),
        trust_all=flag(settings, "trustall", "oauth", default=False),
        trust_material=frozen(members(settings, "loadTrustMaterial", "oauth")),
        registration=frozen(registration),
        authentication=frozen(authentication),
    )


def _read_forced_bindings(value: Members, path: str) -> Mapping[str, ForcedBinding]:
    bindings_path = at(path, "forcedBindings")
    bindings = members(value, "forcedBindings", path)
    return MappingProxyType(
        {
            name: _read_forced_binding(members(bindings, name, bindings_path), at(bindings_path, name))
            for name in bindings
        }
    )


def _read_forced_binding(value: Members, path: str) -> ForcedBinding:
    return ForcedBinding(
        type=text(value, "type", path) or "literal",
        value=frozen(value.get("value")),
        datatype=text(value, "datatype", path) or None,
        language=text(value, "language", path) or None,
    )
