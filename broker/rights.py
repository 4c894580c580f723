"""A client's permissions: scopes for operations (RFC 6749, 3.3), and rights on graphs and streams.

Rights name graphs one by one, or all graphs. A right on an IRI prefix would have to be resolved again for each query
and each new graph.
"""

from __future__ import annotations

import hashlib
import math
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import TypeAlias

from pyoxigraph import BlankNode, DefaultGraph, NamedNode

from .errors import Forbidden

# Graph IRIs, with DEFAULT_GRAPH for the default graph. None means all graphs, including future ones.
GraphSet: TypeAlias = frozenset[str] | None
# Stream names. None means all streams.
StreamSet: TypeAlias = frozenset[str] | None
# Names of the updates in the settings. None means all of them.
UpdateSet: TypeAlias = frozenset[str] | None
DEFAULT_GRAPH = ""
# Stands for the caller's own graph until the caller is known (`Rights.resolve_own_graph`). It is not a valid IRI.
OWN_GRAPH = "self"
CALLER_NAMESPACE = "urn:triplewire:user:"  # the prefix of the callers' IRIs, which also name their own graphs
NO_GRAPHS: GraphSet = frozenset()
_ISSUER_SEPARATOR = "\N{NO-BREAK SPACE}at\N{NO-BREAK SPACE}"  # no client can register a name with these spaces
# Keeps a host application's users apart from OAuth clients, which cannot register a name with this character.
GRANTED_USER_PREFIX = "user\N{NO-BREAK SPACE}"
OWNER_CLIENT_ID = "the\N{NO-BREAK SPACE}owner"  # of the key in `owner.json`; no client can register this name either


class Scope(Enum):
    """An operation that a token permits."""

    QUERY = "query"
    UPDATE = "update"
    SUBSCRIBE = "subscribe"
    PUBLISH = "publish"
    ADMIN = "admin"
    RUN = "run"  # only tokens have this scope; the permissions list the named updates instead


GRANTABLE_SCOPES = frozenset(Scope) - {Scope.RUN}


@dataclass(frozen=True, slots=True)
class Rights:
    """The graphs that a client may read, append to and write, and the streams that it may publish to and consume.

    The right to write includes the right to append, but not the right to read. Equality ignores the streams, so that
    clients with the same graph rights can share subscriptions. `listed_streams` are those of the `consumable_streams`
    that the permissions grant explicitly, whichever graphs their data comes from. `runnable_updates` are the named
    updates that the client may run without any other right. Equality ignores them too.
    """

    readable_graphs: GraphSet = None
    appendable_graphs: GraphSet = None
    writable_graphs: GraphSet = None
    publishable_streams: StreamSet = field(default=None, compare=False)
    consumable_streams: StreamSet = field(default=None, compare=False)
    listed_streams: StreamSet = field(default=frozenset(), compare=False)
    runnable_updates: UpdateSet = field(default=frozenset(), compare=False)

    def may_read(self, graph: str) -> bool:
        """Return whether the client may read `graph`."""
        return self.readable_graphs is None or graph in self.readable_graphs

    def may_read_all(self, graphs: GraphSet) -> bool:
        """Return whether the client may read each of `graphs`."""
        return self.readable_graphs is None or (graphs is not None and graphs <= self.readable_graphs)

    def may_append(self, graph: str) -> bool:
        """Return whether the client may add quads to `graph`."""
        return self.appendable_graphs is None or graph in self.appendable_graphs or self.may_write(graph)

    def may_write(self, graph: str) -> bool:
        """Return whether the client may add quads to `graph`, remove quads from it, and drop it."""
        return self.writable_graphs is None or graph in self.writable_graphs

    @property
    def may_change_unreadable_graph(self) -> bool:
        """Whether the client may write or append to a graph that it may not read."""
        return not (self.may_read_all(self.writable_graphs) and self.may_read_all(self.appendable_graphs))

    def may_publish(self, stream: str) -> bool:
        """Return whether the client may publish events to `stream`."""
        return self.publishable_streams is None or stream in self.publishable_streams

    def may_consume(self, stream: str, source_graphs: GraphSet = NO_GRAPHS) -> bool:
        """Return whether the client may read the events of `stream`, which carry data of `source_graphs`."""
        if self.consumable_streams is not None and stream not in self.consumable_streams:
            return False
        return self.listed_streams is None or stream in self.listed_streams or self.may_read_all(source_graphs)

    @property
    def may_run_any(self) -> bool:
        """Whether the client may run at least one named update."""
        return self.runnable_updates != frozenset()

    def may_run(self, update_name: str) -> bool:
        """Return whether the client may run a named update, even without the rights that its text would need."""
        return self.runnable_updates is None or update_name in self.runnable_updates

    @property
    def has_own_graph(self) -> bool:
        """Whether any of the rights is on `OWN_GRAPH`."""
        graph_sets = self.readable_graphs, self.appendable_graphs, self.writable_graphs
        return any(graphs is not None and OWN_GRAPH in graphs for graphs in graph_sets)

    def resolve_own_graph(self, caller_iri: str | None) -> Rights:
        """Return the rights with the caller's IRI in place of `OWN_GRAPH`, or with neither if the IRI is None."""

        def resolve(graphs: GraphSet) -> GraphSet:
            if graphs is None or OWN_GRAPH not in graphs:
                return graphs
            others = graphs - {OWN_GRAPH}
            return others if caller_iri is None else others | {caller_iri}

        return replace(
            self,
            readable_graphs=resolve(self.readable_graphs),
            appendable_graphs=resolve(self.appendable_graphs),
            writable_graphs=resolve(self.writable_graphs),
        )

    def __or__(self, other: Rights) -> Rights:
        return Rights(
            unite_names(self.readable_graphs, other.readable_graphs),
            unite_names(self.appendable_graphs, other.appendable_graphs),
            unite_names(self.writable_graphs, other.writable_graphs),
            unite_names(self.publishable_streams, other.publishable_streams),
            unite_names(self.consumable_streams, other.consumable_streams),
            unite_names(self.listed_streams, other.listed_streams),
            unite_names(self.runnable_updates, other.runnable_updates),
        )


def unite_names(left: GraphSet, right: GraphSet) -> GraphSet:
    """Return the union of two sets of graphs, streams or updates, where None stands for all."""
    return None if left is None or right is None else left | right


ALL_RIGHTS = Rights()
NO_RIGHTS = Rights(frozenset(), frozenset(), frozenset(), frozenset(), frozenset())


def list_token_scopes(scopes: frozenset[Scope], rights: Rights) -> frozenset[Scope]:
    """Return the scopes that a token may name, for a client with these permissions."""
    return scopes | {Scope.RUN} if rights.may_run_any else scopes


def graph_name_for_rights(graph: NamedNode | BlankNode | DefaultGraph) -> str:
    """Return the string that identifies `graph` in `Rights`: its IRI, or "" for the default graph.

    For a blank node, return a string that no list of permitted graphs contains.
    """
    if isinstance(graph, NamedNode):
        return graph.value
    return DEFAULT_GRAPH if isinstance(graph, DefaultGraph) else str(graph)


def graph_name_to_term(name: str) -> NamedNode | DefaultGraph:
    """Return the graph that a string identifies in `Rights`."""
    return DefaultGraph() if name == DEFAULT_GRAPH else NamedNode(name)


def parse_graph_name(name: str) -> str:
    """Return the entry of a `GraphSet` for a graph that permissions name by its IRI, as "default" or as "self".

    Raises:
        ValueError: The name is invalid. The message also mentions "*", which the caller handles.
    """
    if name == "default":
        return DEFAULT_GRAPH
    if name == OWN_GRAPH:
        return OWN_GRAPH
    try:
        return NamedNode(name).value
    except ValueError:
        raise ValueError(f'{name!r:.200} is neither an absolute IRI, nor "default", "self" or "*"') from None


def describe_graph_pattern(name: str) -> str:
    """Return a warning if the name of a graph in the permissions looks like a pattern, and otherwise ""."""
    if not name.endswith("*") or name == "*":
        return ""
    remedy = 'write "self" for each user\'s own graph' if name.startswith(CALLER_NAMESPACE) else "list each graph"
    return f"{name!r:.200} grants only the graph with exactly that name, because rights have no patterns; {remedy}"


def resolve_readable_dataset(
    readable_graphs: frozenset[str],
    request_graphs: Sequence[Sequence[str]],
    from_graphs: Sequence[Sequence[str]],
    *,
    union: bool,
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the default graphs and the named graphs of a query's dataset, without those that the client may not read.

    See SPARQL 1.1 Protocol, 2.1.4, and SPARQL 1.1 Query, 13.2.

    Args:
        readable_graphs: The graphs that the client may read.
        request_graphs: The default and the named graphs that the request's parameters name.
        from_graphs: The graphs of the query's FROM and FROM NAMED clauses.
        union: Whether the store's default graph is the union of all graphs.
    """
    all_readable = tuple(sorted(readable_graphs))
    all_named = tuple(name for name in all_readable if name != DEFAULT_GRAPH)
    if any(request_graphs):
        default, named = request_graphs
    elif any(from_graphs):
        default, named = from_graphs
    else:
        default = all_readable if union else (DEFAULT_GRAPH,)
        named = all_named
    return tuple(filter(readable_graphs.__contains__, default)), tuple(filter(all_named.__contains__, named))


def qualify_client_id(name: str, issuer: str) -> str:
    """Return a client ID that differs from that of any other issuer's client with the same name."""
    return f"{name}{_ISSUER_SEPARATOR}{issuer}"


def strip_issuer(client_id: str) -> str:
    """Return a client's name without the issuer that `qualify_client_id` may have added."""
    return client_id.rsplit(_ISSUER_SEPARATOR, 1)[0]


@dataclass(frozen=True, slots=True)
class Access:
    """The permissions that a token grants to `client_id` until the Unix time `expires_at`.

    `client_id` is unique among all issuers, and owns the client's quotas and subscriptions.
    `issuer` is the token's claim `iss` (RFC 7519, 4.1).
    """

    client_id: str
    scopes: frozenset[Scope] = GRANTABLE_SCOPES
    rights: Rights = ALL_RIGHTS
    expires_at: float = math.inf
    issuer: str = ""
    groups: tuple[str, ...] = ()  # as an identity provider has sent them
    is_invited: bool = False
    subject: str = ""  # the claim `sub` of a provider's token, which tells apart the users of one application

    @property
    def name(self) -> str:
        """The client's name as its issuer knows it, for display. Another issuer may use the same name."""
        return strip_issuer(self.client_id)

    @property
    def author(self) -> str:
        """The name under which the journal records the client's updates."""
        return self.client_id

    @property
    def key_owner(self) -> str:
        """The owner of the client's idempotency keys (`broker/model/key_owners.py`)."""
        return self.client_id

    @property
    def is_anonymous(self) -> bool:
        """Whether the caller has sent no login to a broker with authentication. Its `client_id` names an address."""
        return False

    def require_scope(self, scope: Scope) -> None:
        """Raise `Forbidden` if the token lacks `scope`."""
        if scope not in self.scopes:
            raise Forbidden(f"this client has no scope {scope.value}", code="insufficient_scope")

    def require_any_update(self) -> None:
        """Raise `Forbidden` if the client may neither send updates nor run any named update."""
        if not self.rights.may_run_any:
            self.require_scope(Scope.UPDATE)


# The access of every client when authentication is off.
UNRESTRICTED_ACCESS = Access("")


def hash_token(token: str) -> bytes:
    """Return the digest under which caches store what they know about a token."""
    # JSON allows lone surrogates. Such a token is invalid, but must not raise an encoding error.
    return hashlib.sha256(token.encode("utf-8", "surrogatepass")).digest()
