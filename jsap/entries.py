"""The data classes of a profile's queries, updates, graphs and OAuth settings, and their JSON readers."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import Any, TypeAlias

from triplewire.broker.errors import ProfileError
from triplewire.broker.values.namespaces import STANDARD_PREFIXES

from .documents import GRAPH_URI_KEYS
from .endpoints import HTTP_PROTOCOL_KEY, SUBSCRIBE_PROTOCOL_KEY
from .json_members import (
    JsonMembers,
    copy_json_as_immutable,
    get_boolean,
    get_object,
    get_string,
    get_strings,
    join_dotted_path,
    json_type_name,
)
from .terms import ForcedBinding

_OptionalGraphIris: TypeAlias = tuple[str, ...] | None
_GraphIrisWithProfileFallback: TypeAlias = tuple[_OptionalGraphIris, _OptionalGraphIris]
DefaultAndNamedGraphs: TypeAlias = tuple[tuple[str, ...], tuple[str, ...]]


def _empty_json_object() -> JsonMembers:
    return MappingProxyType({})


@dataclass(frozen=True, slots=True)
class ProfileGraphs:
    """The default, named and USING graphs that a profile, or one of its queries or updates, lists under `graphs`.

    A list is None if it is unspecified, and () if it is explicitly empty.
    """

    default: tuple[str, ...] | None = None
    named: tuple[str, ...] | None = None
    using: tuple[str, ...] | None = None
    using_named: tuple[str, ...] | None = None

    @classmethod
    def of(cls, parent: JsonMembers, path: str = "") -> ProfileGraphs:
        """Read the graph IRIs from the `graphs` member of a profile, or of one of its queries or updates."""
        graphs = get_object(parent, "graphs", path)
        return cls(*(get_strings(graphs, name, join_dotted_path(path, "graphs")) for name in GRAPH_URI_KEYS))

    def query_dataset(self, profile_graphs: ProfileGraphs) -> DefaultAndNamedGraphs:
        """Return a query's default and named graphs, taking those that it leaves unspecified from `profile_graphs`."""
        return _resolve_default_and_named_graphs(
            (self.default, profile_graphs.default), (self.named, profile_graphs.named)
        )

    def update_dataset(self, profile_graphs: ProfileGraphs) -> DefaultAndNamedGraphs:
        """Return an update's USING and USING NAMED graphs, taking those it leaves unspecified from `profile_graphs`."""
        return _resolve_default_and_named_graphs(
            (self.using, profile_graphs.using), (self.using_named, profile_graphs.using_named)
        )


def _resolve_default_and_named_graphs(
    default: _GraphIrisWithProfileFallback, named: _GraphIrisWithProfileFallback
) -> DefaultAndNamedGraphs:
    """Return the default and named graphs of a query or update: its own if specified, else the JSAP profile's.

    An explicitly empty list counts as specified.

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
    graphs: ProfileGraphs
    host: str | None
    protocol: JsonMembers
    se_protocol: JsonMembers
    authentication: JsonMembers = field(repr=False)


@dataclass(frozen=True, slots=True)
class OAuth:
    """The OAuth settings with which a client obtains tokens.

    Credentials are stored unchanged, and omitted from the repr.
    """

    enable: bool = False
    provider: str = "sepa"
    register: str | None = None
    token: str | None = None
    ssl: str | None = None
    trust_all: bool = False
    trust_material: JsonMembers = field(default_factory=_empty_json_object, repr=False)
    registration: JsonMembers = field(default_factory=_empty_json_object, repr=False)
    authentication: JsonMembers = field(default_factory=_empty_json_object, repr=False)


def read_queries_or_updates(document: JsonMembers, kind: str) -> Mapping[str, Entry]:
    """Read a profile's `updates` or `queries` section, as `kind` selects, into a mapping from name to definition.

    Raises:
        ProfileError: An entry is malformed.
    """
    section = get_object(document, kind)
    return MappingProxyType(
        {name: read_query_or_update(name, value, f"{kind}.{name}") for name, value in section.items()}
    )


def read_query_or_update(name: str, value: Any, path: str) -> Entry:
    """Parse the JSON object that defines one named query or update in a profile."""
    if not isinstance(value, Mapping):
        raise ProfileError(path, f"expected an object, not {json_type_name(value)}")
    sparql = get_string(value, "sparql", path)
    if sparql is None:
        raise ProfileError(join_dotted_path(path, "sparql"), "missing")
    return Entry(
        id=name,
        path=path,
        sparql=sparql,
        forced_bindings=_read_forced_bindings(value, path),
        graphs=ProfileGraphs.of(value, path),
        host=get_string(value, "host", path),
        protocol=copy_json_as_immutable(get_object(value, HTTP_PROTOCOL_KEY, path)),
        se_protocol=copy_json_as_immutable(get_object(value, SUBSCRIBE_PROTOCOL_KEY, path)),
        authentication=copy_json_as_immutable(get_object(value, "authentication", path)),
    )


def read_namespaces(document: JsonMembers) -> Mapping[str, str]:
    """Return the built-in namespaces, extended and overridden by those of the profile."""
    declared = get_object(document, "namespaces")
    iri_by_prefix = {prefix: get_string(declared, prefix, "namespaces") for prefix in declared}
    return MappingProxyType(
        {**STANDARD_PREFIXES, **{prefix: iri for prefix, iri in iri_by_prefix.items() if iri is not None}}
    )


def read_oauth(document: JsonMembers) -> OAuth:
    """Read the profile's OAuth settings, whose URLs are either top-level members or nested `endpoint` members."""
    settings = get_object(document, "oauth")
    registration = get_object(settings, "registration", "oauth")
    authentication = get_object(settings, "authentication", "oauth")
    return OAuth(
        enable=get_boolean(settings, "enable", "oauth", default=False),
        provider=get_string(settings, "provider", "oauth") or "sepa",
        register=get_string(registration, "endpoint", "oauth.registration")
        or get_string(settings, "register", "oauth"),
        token=get_string(authentication, "endpoint", "oauth.authentication")
        or get_string(settings, "tokenRequest", "oauth"),
        ssl=get_string(settings, "ssl", "oauth"),
        trust_all=get_boolean(settings, "trustall", "oauth", default=False),
        trust_material=copy_json_as_immutable(get_object(settings, "loadTrustMaterial", "oauth")),
        registration=copy_json_as_immutable(registration),
        authentication=copy_json_as_immutable(authentication),
    )


def _read_forced_bindings(value: JsonMembers, path: str) -> Mapping[str, ForcedBinding]:
    bindings_path = join_dotted_path(path, "forcedBindings")
    bindings = get_object(value, "forcedBindings", path)
    return MappingProxyType(
        {
            name: _read_forced_binding(get_object(bindings, name, bindings_path), join_dotted_path(bindings_path, name))
            for name in bindings
        }
    )


def _read_forced_binding(value: JsonMembers, path: str) -> ForcedBinding:
    return ForcedBinding(
        type=get_string(value, "type", path) or "literal",
        value=copy_json_as_immutable(value.get("value")),
        datatype=get_string(value, "datatype", path) or None,
        language=get_string(value, "language", path) or None,
    )
