"""What is wrong with a profile: everything that can be told without sending it anywhere.

Each query and update is bound with its defaults, or with samples where a value is required, and Oxigraph is asked
whether it is SPARQL; nothing is evaluated and nothing reaches the network.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

from triplewire.broker.errors import ProfileError
from triplewire.broker.sparql.lexer import tokens

from . import entries as parts
from .check_entries import Problem, entry_problems, error, place, warning
from .documents import GRAPHS, MalformedProfile, load
from .endpoints import FORMATS, HTTP, METHODS, SCHEMES, SE, port_number
from .forced_bindings import did_you_mean
from .shape import Members, at, flag, members, strings, text
from .terms import checked, iri

# Each finds problems and may raise ProfileError at a member that is not of its shape; `check` reports that too.


def unknown_members(holder: Members, known: Collection[str], path: str) -> Iterator[Problem]:
    """Members that nobody reads."""
    for name in holder:
        if name not in known:
            yield warning(at(path, name), f"not a member that is read{did_you_mean(name, known)}")


def oauth_problems(document: Members) -> Iterator[Problem]:
    """OAuth switched on, and no way to get a token."""
    found = parts.oauth(document)
    if found.enable and not found.token:
        yield warning("oauth", "enabled, but there is no URL to get tokens from")


def host_problems(document: Members) -> Iterator[Problem]:
    """A profile that can be sent nowhere."""
    hosts = (text(members(document, protocol), "host", protocol) for protocol in (HTTP, SE))
    if not text(document, "host") and not all(hosts):
        yield warning("host", "missing; operations can't be sent anywhere")


def namespace_problems(document: Members) -> Iterator[Problem]:
    """Namespaces that are not IRIs."""
    for prefix, namespace in parts.namespaces(document).items():
        yield from _iri(namespace, at("namespaces", prefix))


def usable_namespaces(document: Members) -> dict[str, str]:
    """The namespaces, with something in the place of those that are not IRIs: they are a problem once, not at each use."""
    own = document.get("namespaces")
    found: dict[str, str] = dict(parts.KNOWN_NAMESPACES)
    for prefix, namespace in own.items() if isinstance(own, dict) else ():
        usable = isinstance(namespace, str) and not any(_iri(namespace, ""))
        found[prefix] = namespace if usable else f"urn:undeclared:{prefix}:"
    return found


def graph_problems(holder: Members, path: str) -> Iterator[Problem]:
    """Graphs that are not IRIs, and names of lists that nobody reads."""
    found, where = members(holder, "graphs", path), at(path, "graphs")
    yield from unknown_members(found, GRAPHS, where)
    for name in GRAPHS:
        for graph in strings(found, name, where) or ():
            yield from _iri(graph, at(where, name))


def protocol_problems(holder: Members, path: str) -> Iterator[Problem]:
    """Protocol, port, paths, methods and formats for queries and updates, of a profile or an entry."""
    http, where = members(holder, HTTP, path), at(path, HTTP)
    yield from _one_of(http, "protocol", (*SCHEMES[HTTP], "jena_api", "jena-api"), where)
    port_number(http.get("port"), where)
    for operation in ("query", "update"):
        found = members(http, operation, where)
        yield from _path(found, at(where, operation))
        yield from _one_of(found, "method", METHODS[operation], at(where, operation))
        yield from _one_of(found, "format", FORMATS[operation], at(where, operation))


def subscription_problems(holder: Members, path: str) -> Iterator[Problem]:
    """The same of the SE Protocol."""
    protocol, here = members(holder, SE, path), at(path, SE)
    flag(protocol, "reconnect", here, default=True)
    available, where = members(protocol, "availableProtocols", here), at(here, "availableProtocols")
    for name in available:
        found = members(available, name, where)
        yield from _one_of(found, "scheme", SCHEMES[SE], at(where, name))
        port_number(found.get("port"), at(where, name))
        yield from _path(found, at(where, name))
    if available:
        yield from _one_of(protocol, "protocol", available, here)


def _one_of(holder: Members, name: str, known: Collection[str], path: str) -> Iterator[Problem]:
    value = text(holder, name, path)
    if value is not None and value not in known:
        yield error(at(path, name), f"{value!r} is none of {', '.join(known)}")


def _path(holder: Members, path: str) -> Iterator[Problem]:
    value = text(holder, "path", path)
    if value is None:
        return
    if value != value.strip():
        yield warning(at(path, "path"), f"{value!r} has blanks around it; they are dropped")
    if not value.strip().startswith("/"):
        yield warning(at(path, "path"), f"{value!r} does not begin with /; one is added")


def _iri(value: str, path: str) -> Iterator[Problem]:
    try:
        checked(value)
    except ValueError as problem:
        yield error(path, str(problem))


_PROFILE = ("host", "oauth", HTTP, SE, "graphs", "namespaces", "extended", "updates", "queries")
_ENTRY = ("sparql", "forcedBindings", "graphs", HTTP, SE, "authentication", "host")
_BINDING = ("type", "value", "datatype", "language")


def check(path: str | Path) -> list[Problem]:
    """The problems of the profile at `path`, in the order of the document; none if it is as it should be."""
    try:
        document = load(Path(path))
    except MalformedProfile as malformed:
        return [error(malformed.path, malformed.reason, malformed.line, malformed.column)]
    except ProfileError as problem:
        return [error(problem.path, problem.description)]
    return [*_profile(document), *_entries(document)]


def _profile(document: Members) -> Iterator[Problem]:
    yield from unknown_members(document, _PROFILE, "")
    if not document.get("updates") and not document.get("queries"):
        yield warning("", "there are no updates and no queries")
    yield from _guarded(host_problems(document))
    yield from _guarded(oauth_problems(document))
    yield from _guarded(protocol_problems(document, ""))
    yield from _guarded(subscription_problems(document, ""))
    yield from _guarded(graph_problems(document, ""))
    yield from _guarded(namespace_problems(document))


def _entries(document: Members) -> Iterator[Problem]:
    namespaces = usable_namespaces(document)
    for kind in ("updates", "queries"):
        yield from _guarded(_kind(document, kind, namespaces))


def _kind(document: Members, kind: str, namespaces: Mapping[str, str]) -> Iterator[Problem]:
    general = parts.Graphs()
    with suppress(ProfileError):  # that is told where the profile's own members are
        general = parts.Graphs.of(document)
    for name, value in members(document, kind).items():
        yield from _guarded(_entry(value, kind, name, namespaces, general))


def _entry(
    value: Members, kind: str, name: str, namespaces: Mapping[str, str], general: parts.Graphs
) -> Iterator[Problem]:
    entry = parts.entry(name, value, at(kind, name))
    yield from unknown_members(value, _ENTRY, entry.path)
    yield from protocol_problems(value, entry.path)
    yield from subscription_problems(value, entry.path)
    yield from graph_problems(value, entry.path)
    for variable, binding in members(value, "forcedBindings").items():
        where = f"{entry.path}.forcedBindings.{variable}"
        yield from unknown_members(binding, _BINDING, where)
        if "type" not in binding:
            yield warning(at(where, "type"), "missing; taken for a literal")
    is_update = kind == "updates"
    yield from entry_problems(entry, namespaces, is_update=is_update)
    yield from _unreachable(entry, general, namespaces, is_update=is_update)
    if is_update:
        yield from _two_datasets(entry, general)


def _two_datasets(entry: parts.Entry, general: parts.Graphs) -> Iterator[Problem]:
    # SPARQL 1.1 Protocol 2.2.3
    own = next((token for token in tokens(entry.sparql) if token.is_word("WITH", "USING")), None)
    if own is not None and any(entry.graphs.of_update(general)):
        reason = f"{own.text} is refused beside using-graph-uri or using-named-graph-uri in `graphs`"
        yield error(at(entry.path, "sparql"), reason, *place(entry.sparql, own.start))


def _unreachable(
    entry: parts.Entry, general: parts.Graphs, namespaces: Mapping[str, str], *, is_update: bool
) -> Iterator[Problem]:
    """Patterns that find nothing, as the graph that they name is not in the dataset that `graphs` says."""
    default, named = entry.graphs.of_update(general) if is_update else entry.graphs.of_query(general)
    if not (default or named):
        return
    found = list(tokens(entry.sparql))
    wheres = (number for number, token in enumerate(found) if token.is_word("WHERE"))
    begin = next(wheres, len(found) if is_update else 0)
    for token, name in pairwise(found[begin:]):
        if not token.is_word("GRAPH") or name.kind not in {"iri", "pname"}:
            continue
        with suppress(ValueError):
            graph = iri(name.text, namespaces)
            if graph not in named:
                reason = f"GRAPH {name.text} finds nothing: `graphs` does not list it"
                yield warning(at(entry.path, "sparql"), reason, *place(entry.sparql, name.start))


def _guarded(problems: Iterator[Problem]) -> Iterator[Problem]:
    """These problems; a member of the wrong shape is one too, and ends them."""
    try:
        yield from problems
    except ProfileError as problem:
        yield error(problem.path, problem.description)
