"""Permissions of clients, from a TOML file with clients, groups and a default (see conf/permissions.toml).

Anything that the file does not grant is denied, except that the scopes `publish` and `subscribe` apply to all streams
if no streams are listed. A stream with data of graphs then also needs the right to read those graphs.

A client gets the union of its own entry and its groups' entries. A client that is not
listed, and is in no listed group, gets `[default]`. Without a file, every client may do everything but administer,
so an identity provider needs a file.

An invited person has the scopes of a role. The graphs are those of the group with the role's name, which also lists the
named updates that the person may run. Without that group, a role has all graphs, unless some can be private:
a section lists the graphs that it may read, or users have their own graphs. Rights cannot say "all but those", so the
role then has only the default graph and the person's own.

Callers without a login get `[anonymous]`, if the file has that section. It grants no streams and no administration, and
adds nothing to the permissions of any client.

The graph "self" stays a placeholder in the rights of a section, until `resolve_own_graph` gets a caller's IRI.

A graph's name with a declared prefix grants both its meanings (see `values/graph_names.py`). Each such entry gets a
warning, because declaring a prefix in another file then widens a right.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, TypeAlias

from triplewire.broker.config.graph_settings import expand_selection
from triplewire.broker.errors import ConfigError
from triplewire.broker.model.derived_graphs import INFERRED_GRAPH, SourceSelections, extend_rights
from triplewire.broker.rights import (
    ALL_RIGHTS,
    DEFAULT_GRAPH,
    GRANTABLE_SCOPES,
    NO_RIGHTS,
    OWN_GRAPH,
    GraphSet,
    Rights,
    Scope,
    StreamSet,
    describe_graph_pattern,
    parse_graph_name,
)
from triplewire.broker.runtime.text_files import parse_toml
from triplewire.broker.values.graph_names import (
    describe_undeclared_prefix,
    expand_graph_name,
    find_literal_meaning,
    has_undeclared_prefix,
)
from triplewire.broker.values.namespaces import STANDARD_PREFIXES

from .provider_kind import ProviderKind
from .roles import Role

_log = logging.getLogger("triplewire.broker.security")

ScopesAndRights: TypeAlias = tuple[frozenset[Scope], Rights]

_NO_PERMISSIONS: ScopesAndRights = (frozenset(), NO_RIGHTS)
_PERMISSIONS_IF_NO_FILE_CONFIGURED: ScopesAndRights = (GRANTABLE_SCOPES - {Scope.ADMIN}, ALL_RIGHTS)
_DEFAULT_AND_OWN_GRAPH = frozenset({DEFAULT_GRAPH, OWN_GRAPH})
_ROLE_RIGHTS_BESIDE_PRIVATE_GRAPHS = Rights(
    _DEFAULT_AND_OWN_GRAPH | {INFERRED_GRAPH.value}, _DEFAULT_AND_OWN_GRAPH, _DEFAULT_AND_OWN_GRAPH
)
_SCOPES_BY_NAME = {scope.value: scope for scope in Scope if scope in GRANTABLE_SCOPES}
_PERMISSION_TOML_KEYS = ("scopes", "read", "append", "write", "publish", "follow", "run")
_ANONYMOUS_TOML_KEYS = ("scopes", "read", "append", "write", "run")
_SCOPES_WITH_LOGIN_ONLY = (Scope.ADMIN, Scope.PUBLISH)
_MAX_CACHED_MERGED_PERMISSIONS = 10_000  # the cache lets clients with the same groups share one union


@dataclass(frozen=True, slots=True)
class _ClientPermissionEntry:
    own_permissions: ScopesAndRights
    groups: frozenset[str]
    is_from_identity_provider: bool | None  # None if the section does not say


@dataclass(frozen=True, slots=True)
class _PermissionTable:
    """The parsed contents of a permissions file."""

    default_permissions: ScopesAndRights = _PERMISSIONS_IF_NO_FILE_CONFIGURED
    permissions_by_group: Mapping[str, ScopesAndRights] = field(default_factory=dict)
    entries_by_client_id: Mapping[str, _ClientPermissionEntry] = field(default_factory=dict)
    anonymous_permissions: ScopesAndRights | None = None
    warnings: tuple[str, ...] = ()
    merged_permissions_cache: dict[tuple[str | None, frozenset[str]], ScopesAndRights] = field(default_factory=dict)

    def extend_rights(self, source_graphs: SourceSelections) -> _PermissionTable:
        """Return a table in which the right to read a derived graph follows from that for its source."""

        def extend(permissions: ScopesAndRights) -> ScopesAndRights:
            return permissions[0], extend_rights(permissions[1], source_graphs)

        return _PermissionTable(
            extend(self.default_permissions),
            {name: extend(permissions) for name, permissions in self.permissions_by_group.items()},
            {
                name: replace(entry, own_permissions=extend(entry.own_permissions))
                for name, entry in self.entries_by_client_id.items()
            },
            None if self.anonymous_permissions is None else extend(self.anonymous_permissions),
            self.warnings,
        )


class Permissions:
    """The operations (scopes), graphs and streams that the permissions file allows each client.

    Attributes:
        has_own_graphs: Whether the dataset has had a user's own graph, or a named update could write one.
    """

    def __init__(
        self,
        path: Path | None = None,
        source_graphs: SourceSelections | None = None,
        provider_kind: ProviderKind = ProviderKind.EXTERNAL,
        prefixes: Mapping[str, str] = STANDARD_PREFIXES,
    ) -> None:
        """Load the permissions file, or use the built-in default if `path` is None.

        The right to read one of the `source_graphs` extends to the graphs that the broker derives from it.
        `provider_kind` decides to which issuer's client a section applies. The names of graphs can use `prefixes`.

        Raises:
            ConfigError: The file is unreadable or invalid. The message names the offending key.
        """
        self.provider_kind = provider_kind
        self.has_own_graphs = False
        self._path = path
        self._source_graphs = source_graphs or {}
        self._prefixes = prefixes
        self._parsed_permissions = _PermissionTable() if path is None else self._load_file(path)

    @property
    def warnings(self) -> tuple[str, ...]:
        """The warnings about entries that may grant other graphs than their author meant."""
        return self._parsed_permissions.warnings

    @property
    def has_file(self) -> bool:
        """Whether the permissions come from a file."""
        return self._path is not None

    @property
    def anonymous_scopes_and_rights(self) -> ScopesAndRights | None:
        """What callers without a login may do, or None if they may do nothing."""
        return self._parsed_permissions.anonymous_permissions

    def reload(self) -> bool:
        """Reload the file and return whether that succeeded. On an error, log it and keep the old permissions."""
        if self._path is None:
            return True
        earlier_warnings = self.warnings
        try:
            self._parsed_permissions = self._load_file(self._path)
        except ConfigError as error:
            _log.error("cannot reload the permissions; the previous ones stay in force: %s", error)
            return False
        for warning in self.warnings:
            if warning not in earlier_warnings:  # the rights are in force even if the other settings are refused
                _log.warning("%s", warning)
        _log.info(
            "loaded the permissions of %d clients from %s",
            len(self._parsed_permissions.entries_by_client_id),
            self._path,
        )
        return True

    def set_prefixes(self, prefixes: Mapping[str, str]) -> None:
        """Replace the prefixes with which the next `reload` reads the names of graphs."""
        self._prefixes = prefixes

    def set_source_graphs(self, source_graphs: SourceSelections) -> None:
        """Replace the graphs for which the right to read extends to their derived graphs."""
        self._source_graphs = source_graphs
        self._parsed_permissions = self._parsed_permissions.extend_rights(source_graphs)

    def get_client_scopes_and_rights(
        self, client_id: str, groups: Iterable[str] = (), *, provider: bool = False
    ) -> ScopesAndRights:
        """Return the operations (scopes) that a client may perform, and the graphs and streams that it may use.

        Args:
            client_id: ID of the client.
            groups: Groups to which an identity provider assigns the client. Unknown groups are ignored.
            provider: Whether the provider authenticated the client.
        """
        table = self._parsed_permissions
        client = self._find_entry(client_id, is_provider_token=provider)
        client_groups = table.permissions_by_group.keys() & (
            frozenset(groups) | (client.groups if client else frozenset())
        )
        if client is None and not client_groups:
            return table.default_permissions
        key = (client_id if client else None, frozenset(client_groups))
        if (union := table.merged_permissions_cache.get(key)) is None:
            own_permissions = client.own_permissions if client else _NO_PERMISSIONS
            union = _merge_permissions(
                [own_permissions, *(table.permissions_by_group[name] for name in sorted(client_groups))]
            )
            if len(table.merged_permissions_cache) >= _MAX_CACHED_MERGED_PERMISSIONS:
                table.merged_permissions_cache.clear()
            table.merged_permissions_cache[key] = union
        return union

    def get_role_scopes_and_rights(self, role: Role) -> ScopesAndRights:
        """Return what an invited person may do. Neither the person's name nor `[default]` affects that."""
        if (group := self._parsed_permissions.permissions_by_group.get(role.data_role.value)) is not None:
            _, rights = group
        elif self.has_own_graphs or self.grants_own_graphs() or self._lists_readable_graphs():
            rights = _ROLE_RIGHTS_BESIDE_PRIVATE_GRAPHS
        else:
            rights = ALL_RIGHTS
        return role.scopes, role.limit_rights(rights)

    def resolve_own_graph(self, rights: Rights, caller_iri: str | None) -> Rights:
        """Return `rights` with the caller's graph in place of "self", and with the graphs that are derived from it."""
        return extend_rights(rights.resolve_own_graph(caller_iri), self._source_graphs)

    def is_listed_for_registration(self, identity: str) -> bool:
        """Return whether the file has an entry for `identity` that lets it register with this broker."""
        return self._find_entry(identity, is_provider_token=False) is not None

    def list_clients_without_issuer(self) -> list[str]:
        """Return the names of the sections that have no key `provider`."""
        entries = self._parsed_permissions.entries_by_client_id
        return [name for name, entry in entries.items() if entry.is_from_identity_provider is None]

    def list_granted_updates(self) -> set[str]:
        """Return the names of the updates that any section lists in `run`."""
        return {name for rights in self._list_section_rights() for name in rights.runnable_updates or ()}

    def grants_own_graphs(self) -> bool:
        """Return whether any section lists the graph "self"."""
        return any(rights.has_own_graph for rights in self._list_section_rights())

    def _lists_readable_graphs(self) -> bool:
        return any(rights.readable_graphs for rights in self._list_section_rights())

    def _list_section_rights(self) -> list[Rights]:
        table = self._parsed_permissions
        sections = [table.default_permissions, table.anonymous_permissions or _NO_PERMISSIONS]
        sections += table.permissions_by_group.values()
        sections += (entry.own_permissions for entry in table.entries_by_client_id.values())
        return [rights for _, rights in sections]

    def list_readers(self, *, has_provider: bool) -> dict[str, Rights]:
        """Return the rights of all who may query or subscribe, by the name of their section."""
        sections = self._list_client_sections(has_provider=has_provider)
        sections["anonymous"] = self.anonymous_scopes_and_rights or _NO_PERMISSIONS
        for role in (Role.VIEWER, Role.EDITOR):
            sections[f"groups.{role.value}"] = self.get_role_scopes_and_rights(role)
        return {name: rights for name, (scopes, rights) in sections.items() if scopes & {Scope.QUERY, Scope.SUBSCRIBE}}

    def _list_client_sections(self, *, has_provider: bool) -> dict[str, ScopesAndRights]:
        table = self._parsed_permissions
        sections = {"default": table.default_permissions}
        if has_provider:  # otherwise a group applies only through a client's section
            sections |= {f"groups.{name}": group for name, group in table.permissions_by_group.items()}
        for name, entry in table.entries_by_client_id.items():
            groups = (table.permissions_by_group[group] for group in entry.groups)
            sections[f"clients.{name}"] = _merge_permissions([entry.own_permissions, *groups])
        return sections

    def warn_of_withheld_streams(self, source_graphs: Mapping[str, GraphSet], *, has_provider: bool) -> None:
        """Log the sections that allow all streams by default, but not the graphs of some. The keys are stream names."""
        sections = self._list_client_sections(has_provider=has_provider)
        sections_by_streams: dict[tuple[str, ...], list[str]] = {}
        for section, (_, rights) in sections.items():
            streams = tuple(name for name, graphs in source_graphs.items() if not rights.may_consume(name, graphs))
            if streams and rights.consumable_streams is None:
                sections_by_streams.setdefault(streams, []).append(f"[{section}]")
        for streams, section_names in sections_by_streams.items():
            _log.warning(
                "%s: %.500s may not consume the streams %s, which carry data of graphs that they may not read. To "
                'allow that, add `follow = ["*"]`. Otherwise list the streams that they need in `follow`',
                self._path,
                ", ".join(section_names),
                ", ".join(streams),
            )

    def _load_file(self, path: Path) -> _PermissionTable:
        try:
            document = parse_toml(path.read_bytes())
        except (OSError, ValueError) as error:
            raise ConfigError(f"{path}: {error}") from error
        graphs = _GraphListParser(self._prefixes)
        try:
            table = _parse_permissions_document(document, graphs).extend_rights(self._source_graphs)
        except ConfigError as error:
            raise ConfigError(f"{path}: {error}") from error
        warnings = list(graphs.warning_by_name.values())
        if table.anonymous_permissions is None and any(document.get("anonymous", {}).values()):
            warnings.append(
                'anonymous.scopes: without a scope, no graph is public; add scopes = ["query", "subscribe"]'
            )
        warnings += _describe_writers_that_cannot_read(table)
        return replace(table, warnings=tuple(f"{path}: {text}" for text in warnings))

    def _find_entry(self, client_id: str, *, is_provider_token: bool) -> _ClientPermissionEntry | None:
        entry = self._parsed_permissions.entries_by_client_id.get(client_id)
        if entry is not None and self.provider_kind.applies_section(
            is_provider_section=bool(entry.is_from_identity_provider), is_provider_token=is_provider_token
        ):
            return entry
        return None


def _describe_writers_that_cannot_read(table: _PermissionTable) -> list[str]:
    """Return a warning for each section that may write a graph that the WHERE clauses of its updates may not read."""
    sections = {"default": table.default_permissions, "anonymous": table.anonymous_permissions or _NO_PERMISSIONS}
    # A group that a client's section names is judged together with that client's other rights.
    named_groups = {group for entry in table.entries_by_client_id.values() for group in entry.groups}
    for name, group in table.permissions_by_group.items():
        if name not in named_groups:
            sections[f"groups.{name}"] = group
    for name, entry in table.entries_by_client_id.items():
        groups = (table.permissions_by_group[group] for group in entry.groups)
        sections[f"clients.{name}"] = _merge_permissions([entry.own_permissions, *groups])
    return [
        f"{section}.write: this includes graphs that `read` does not, so an update whose WHERE clause reads one of "
        "them is refused, as when it replaces a value. If the client sends such updates, add the graphs to `read`"
        for section, (scopes, rights) in sections.items()
        if Scope.UPDATE in scopes and not rights.may_read_all(rights.writable_graphs)
    ]


def _merge_permissions(parts: list[ScopesAndRights]) -> ScopesAndRights:
    scopes, rights = _NO_PERMISSIONS
    for part_scopes, part_rights in parts:
        scopes, rights = scopes | part_scopes, rights | part_rights
    return scopes, rights


class _GraphListParser:
    """A parser of the lists of graphs in one file, which collects a warning for each name that is not plain."""

    def __init__(self, prefixes: Mapping[str, str]) -> None:
        self._prefixes = prefixes
        self.warning_by_name: dict[str, str] = {}

    def parse(self, table: dict[str, Any], key: str, path: str) -> GraphSet:
        names = _parse_string_list(table, key, path)
        if "*" in names:
            if len(names) > 1:
                raise ConfigError(f'{path}.{key}: "*" means all graphs, and must be the only entry')
            return None
        for name in names:
            if warning := self._describe_doubt(name):
                self.warning_by_name.setdefault(name, f"{path}.{key}: {warning}")
        try:
            return frozenset(map(parse_graph_name, expand_selection(names, self._prefixes)))
        except ValueError as error:
            raise ConfigError(f"{path}.{key}: {error}") from error

    def _describe_doubt(self, name: str) -> str:
        if warning := describe_graph_pattern(name):
            return warning
        if has_undeclared_prefix(name, self._prefixes):
            return describe_undeclared_prefix(name)
        if find_literal_meaning(name, self._prefixes) is None:
            return ""
        iri = expand_graph_name(name, self._prefixes)
        return f'{name} grants both <{iri}> and <{name}>; write "{iri}" or "<{name}>" to grant only one'


def _parse_permissions_document(document: dict[str, Any], graphs: _GraphListParser) -> _PermissionTable:
    _reject_unknown_toml_keys(document, "", ("default", "groups", "clients", "anonymous"))
    groups = {
        name: _parse_permissions(table, f"groups.{name}", _PERMISSION_TOML_KEYS, graphs)
        for name, table in _get_toml_subtables(document, "groups")
    }
    clients = {
        name: _parse_client(table, name, groups, graphs) for name, table in _get_toml_subtables(document, "clients")
    }
    default = _parse_permissions(document.get("default", {}), "default", _PERMISSION_TOML_KEYS, graphs)
    return _PermissionTable(default, groups, clients, _parse_anonymous(document.get("anonymous", {}), graphs))


def _parse_anonymous(table: Any, graphs: _GraphListParser) -> ScopesAndRights | None:
    scopes, rights = _parse_permissions(table, "anonymous", _ANONYMOUS_TOML_KEYS, graphs)
    for scope in _SCOPES_WITH_LOGIN_ONLY:
        if scope in scopes:
            raise ConfigError(f"anonymous.scopes: callers without a login cannot have the scope {scope.value}")
    if rights.has_own_graph:
        raise ConfigError('anonymous: callers without a login have no graph of their own; remove "self"')
    if not scopes and not rights.may_run_any:
        return None
    return scopes, replace(rights, consumable_streams=frozenset())


def _get_toml_subtables(document: dict[str, Any], section: str) -> Iterable[tuple[str, Any]]:
    tables = document.get(section, {})
    if not isinstance(tables, dict):
        raise ConfigError(f"{section} must be a table of tables: [{section}.NAME]")
    if "" in tables:
        raise ConfigError(f"{section}: a name must not be empty")
    return tables.items()


def _parse_client(
    table: Any, name: str, groups: Mapping[str, ScopesAndRights], graphs: _GraphListParser
) -> _ClientPermissionEntry:
    path = f"clients.{name}"
    own_permissions = _parse_permissions(table, path, (*_PERMISSION_TOML_KEYS, "groups", "provider"), graphs)
    client_groups = _parse_string_list(table, "groups", path)
    for group in client_groups:
        if group not in groups:
            raise ConfigError(f"{path}.groups: there is no [groups.{group}]")
    provider = table.get("provider")
    if not isinstance(provider, bool | None):
        raise ConfigError(f"{path}.provider must be true or false, not {provider!r}")
    return _ClientPermissionEntry(own_permissions, frozenset(client_groups), provider)


def _parse_permissions(table: Any, path: str, keys: Collection[str], graphs: _GraphListParser) -> ScopesAndRights:
    if not isinstance(table, dict):
        raise ConfigError(f"{path} must be a table: [{path}]")
    _reject_unknown_toml_keys(table, path, keys)
    scopes = _parse_string_list(table, "scopes", path)
    for scope in scopes:
        if scope not in _SCOPES_BY_NAME:
            raise ConfigError(f"{path}.scopes: {scope!r} is not a scope; expected one of {', '.join(_SCOPES_BY_NAME)}")
    rights = Rights(
        graphs.parse(table, "read", path),
        graphs.parse(table, "append", path),
        graphs.parse(table, "write", path),
        _parse_permitted_streams(table, "publish", path, has_scope=Scope.PUBLISH.value in scopes),
        _parse_permitted_streams(table, "follow", path, has_scope=Scope.SUBSCRIBE.value in scopes),
        _parse_permitted_streams(table, "follow", path, has_scope=False),
        _parse_names(table, "run", path, "named updates"),
    )
    return frozenset(_SCOPES_BY_NAME[scope] for scope in scopes), rights


def _reject_unknown_toml_keys(table: dict[str, Any], path: str, keys: Collection[str]) -> None:
    for key in table:
        if key not in keys:
            where = f"{path}.{key}" if path else key
            raise ConfigError(f"{where} is not a known key; expected one of {', '.join(sorted(keys))}")


def _parse_string_list(table: dict[str, Any], key: str, path: str) -> list[str]:
    value = table.get(key, [])
    if not isinstance(value, list) or not all(isinstance(part, str) for part in value):
        raise ConfigError(f"{path}.{key} must be a list of strings, not {value!r}")
    return value


def _parse_permitted_streams(table: dict[str, Any], key: str, path: str, *, has_scope: bool) -> StreamSet:
    """Return the stream names that a permissions entry lists under `key`, or None if it allows all streams.

    A missing list means all streams only if the entry grants the scope. Otherwise the entry would widen any union.
    """
    if key not in table:
        return None if has_scope else frozenset()
    return _parse_names(table, key, path, "streams")


def _parse_names(table: dict[str, Any], key: str, path: str, kind: str) -> frozenset[str] | None:
    """Return the names that an entry lists under `key`, or None for "*". `kind` says in errors what they name."""
    names = _parse_string_list(table, key, path)
    if "*" in names:
        if len(names) > 1:
            raise ConfigError(f'{path}.{key}: "*" means all {kind}, and must be the only entry')
        return None
    return frozenset(names)
