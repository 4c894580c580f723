"""A JSON SPARQL Application Profile: an application's queries and updates by name, and where to send them.

    profile = Profile.load("chat.jsap")
    update = profile.update("SEND", text="Ciao!", sender="chat:Ann", receiver="chat:Bob")
    query = profile.query("SENT", receiver="chat:Bob")
    profile.subscribe_url("SENT")        # ws://localhost:9000/subscribe

A profile is immutable. Bindings apply to one call only, and the caller may modify the objects that a call returns.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

from triplewire.broker.errors import ProfileError
from triplewire.broker.model import Query, Update

from . import entries as parts
from . import prologue
from .documents import (
    copy_to_plain_dicts_and_lists,
    deep_merge,
    load_document_with_includes,
    resolve_includes,
)
from .endpoints import (
    HTTP_PROTOCOL_KEY,
    SUBSCRIBE_PROTOCOL_KEY,
    Endpoint,
    build_http_endpoint,
    build_subscribe_endpoint,
)
from .entries import Entry, OAuth, ProfileGraphs
from .forced_bindings import bind, format_similar_or_all_names_hint
from .json_members import (
    JsonMembers,
    copy_json_as_immutable,
    copy_json_as_mutable,
    get_boolean,
    get_object,
    get_string,
    join_dotted_path,
)


@dataclass(frozen=True, slots=True)
class Profile:
    """A JSON SPARQL Application Profile (JSAP): an application's named queries and updates and its broker's address.

    Create a profile with `load` or `of`, and pass it to a client. A profile is immutable. Unlike the clients, its
    methods `query` and `update` give each string exactly the type that the profile declares.

    Attributes:
        host: The broker's host, unless a protocol or an entry overrides it.
        updates: The updates by ID.
        queries: The queries by ID.
        namespaces: The IRI of each prefix.
        graphs: The dataset of entries that specify none.
        oauth: The settings for obtaining tokens.
        reconnect: Whether subscribers reconnect after losing the connection.
    """

    host: str | None
    updates: Mapping[str, Entry]
    queries: Mapping[str, Entry]
    namespaces: Mapping[str, str]
    graphs: ProfileGraphs
    oauth: OAuth
    reconnect: bool
    _protocol: JsonMembers = field(repr=False)
    _se_protocol: JsonMembers = field(repr=False)
    _extended: Any = field(repr=False)

    @classmethod
    def load(cls, path: str | Path, *, overrides: Mapping[str, object] | None = None) -> Profile:
        """Load a profile from a JSON or YAML (`.yaml`, `.yml`, `.ysap`) file, with the files that it includes.

        Args:
            path: A path or a `file:` URL.
            overrides: Values that replace members of the files, by dotted path, as in
                `{"sparql11protocol.port": 8001}`.

        Raises:
            ProfileError: A file is missing or malformed, or a member has the wrong type.
        """
        return cls._from_document(load_document_with_includes(_to_local_path(path)), overrides)

    @classmethod
    def of(
        cls,
        document: Mapping[str, Any],
        base_dir: str | Path | None = None,
        *,
        overrides: Mapping[str, object] | None = None,
    ) -> Profile:
        """Build a profile from a parsed JSON document.

        Args:
            document: The content of the profile.
            base_dir: The folder of included files. Without it, the document cannot include files.
            overrides: Values that replace members of the document, by dotted path.

        Raises:
            ProfileError: An included file is missing or malformed, or a member has the wrong type.
        """
        folder = None if base_dir is None else Path(base_dir)
        return cls._from_document(resolve_includes(copy_to_plain_dicts_and_lists(document), folder), overrides)

    @property
    def extended(self) -> Any:
        """A mutable copy of the profile's `extended` member, which holds application-specific data."""
        return copy_json_as_mutable(self._extended)

    def update(self, update_id: str, values: Mapping[str, object] | None = None, /, **bindings: object) -> Update:
        """Build the profile's update named `update_id`, with the given or default values in place of its variables.

        Args:
            update_id: The name of the update in the profile.
            values: The values by variable name.
            **bindings: More values, which take precedence over `values`.

        Returns:
            The update with its dataset, which is determined as for `query`.

        Raises:
            ProfileError: The update does not exist, or a value is missing, invalid, or for an unknown variable.
        """
        entry = self._get_query_or_update("updates", update_id)
        sparql = self._substitute_forced_bindings(entry, {**(values or {}), **bindings})
        return Update(sparql, *entry.graphs.update_dataset(self.graphs))

    def query(self, query_id: str, values: Mapping[str, object] | None = None, /, **bindings: object) -> Query:
        """Build the profile's query named `query_id`, with the given values or the defaults in place of its variables.

        Args:
            query_id: The name of the query in the profile.
            values: The values by variable name.
            **bindings: More values, which take precedence over `values`.

        Returns:
            The query with its dataset. If the profile names only default graphs, GRAPH matches them too, as in SEPA.

        Raises:
            ProfileError: The query does not exist, or a value is missing, invalid, or for an unknown variable.
        """
        entry = self._get_query_or_update("queries", query_id)
        sparql = self._substitute_forced_bindings(entry, {**(values or {}), **bindings})
        return Query(sparql, *entry.graphs.query_dataset(self.graphs))

    def query_endpoint(self, query_id: str) -> Endpoint:
        """Return the URL, HTTP method and result format for the query with this ID."""
        return self._build_http_endpoint("query", self._get_query_or_update("queries", query_id))

    def update_endpoint(self, update_id: str) -> Endpoint:
        """Return the URL, HTTP method and response format for the update with this ID."""
        return self._build_http_endpoint("update", self._get_query_or_update("updates", update_id))

    def query_url(self, query_id: str) -> str:
        """Return the HTTP URL for the query with this ID."""
        return self.query_endpoint(query_id).url

    def update_url(self, update_id: str) -> str:
        """Return the HTTP URL for the update with this ID."""
        return self.update_endpoint(update_id).url

    def subscribe_url(self, query_id: str) -> str:
        """Return the WebSocket URL for subscribing to the query with this ID."""
        entry = self._get_query_or_update("queries", query_id)
        return build_subscribe_endpoint(
            *self._merge_protocol_settings(entry, SUBSCRIBE_PROTOCOL_KEY, entry.se_protocol, self._se_protocol)
        ).url

    @classmethod
    def _from_document(cls, document: JsonMembers, overrides: Mapping[str, object] | None) -> Profile:
        for path, value in (overrides or {}).items():
            document = deep_merge(document, _nest_value_at_dotted_path(path, value))
        se_protocol = get_object(document, SUBSCRIBE_PROTOCOL_KEY)
        return cls(
            host=get_string(document, "host"),
            updates=parts.read_queries_or_updates(document, "updates"),
            queries=parts.read_queries_or_updates(document, "queries"),
            namespaces=parts.read_namespaces(document),
            graphs=parts.ProfileGraphs.of(document),
            oauth=parts.read_oauth(document),
            reconnect=get_boolean(se_protocol, "reconnect", SUBSCRIBE_PROTOCOL_KEY, default=True),
            _protocol=copy_json_as_immutable(get_object(document, HTTP_PROTOCOL_KEY)),
            _se_protocol=copy_json_as_immutable(se_protocol),
            _extended=copy_json_as_immutable(document.get("extended", {})),
        )

    def _substitute_forced_bindings(self, entry: Entry, values: Mapping[str, object]) -> str:
        bound_sparql = bind(
            entry.sparql,
            entry.forced_bindings,
            values,
            self.namespaces,
            path=entry.path and join_dotted_path(entry.path, "forcedBindings"),  # a plain text has no path
        )
        return prologue.build_missing_prefix_declarations(entry.sparql, self.namespaces) + bound_sparql

    def _get_query_or_update(self, kind: str, name: str) -> Entry:
        entries = self.updates if kind == "updates" else self.queries
        if name not in entries:
            raise ProfileError(
                join_dotted_path(kind, name),
                f"there is no {name!r} among the {kind}{format_similar_or_all_names_hint(name, entries)}",
            )
        return entries[name]

    def _build_http_endpoint(self, operation: str, entry: Entry) -> Endpoint:
        return build_http_endpoint(
            operation,
            *self._merge_protocol_settings(entry, HTTP_PROTOCOL_KEY, entry.protocol, self._protocol),
        )

    def _merge_protocol_settings(
        self, entry: Entry, name: str, entry_settings: JsonMembers, profile_settings: JsonMembers
    ) -> tuple[JsonMembers, str | None]:
        """Merge the protocol settings of a query or update over the profile's, and return them with the host to use.

        The most specific host takes precedence.
        """
        host = (
            get_string(entry_settings, "host", join_dotted_path(entry.path, name))
            or entry.host
            or get_string(profile_settings, "host", name)
            or self.host
        )
        return deep_merge(copy_json_as_mutable(profile_settings), copy_json_as_mutable(entry_settings)), host


def _to_local_path(path: str | Path) -> Path:
    if isinstance(path, Path) or "://" not in path:
        return Path(path)
    url_parts = urlsplit(path)
    if url_parts.scheme != "file":
        raise ProfileError("", f"{path} is not a file; a profile is read from files only")
    return Path(unquote(url_parts.path))


def _nest_value_at_dotted_path(path: str, value: object) -> dict[str, Any]:
    """Wrap a value in nested dictionaries, one for each segment of a dotted path."""
    first, dot, remaining_path = path.partition(".")
    return {first: _nest_value_at_dotted_path(remaining_path, value) if dot else value}
