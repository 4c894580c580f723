"""Static validation of a JSAP profile.

Each query and update is bound with its defaults, or with sample values where a value is required, and then
checked for
syntax errors. Nothing is evaluated and nothing reaches the network.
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

# Each checker yields problems, and may raise ProfileError for a member of the wrong type, which `check` reports
# too.


def check_member_names(parent: Members, known_names: Collection[str], path: str) -> Iterator[Problem]:
    """Warn about the members of a JSON object that are not in `known_names`."""
    for name in parent:
        if name not in known_names:
            yield warning(at(path, name), f"unknown member{did_you_mean(name, known_names)}")


def oauth_problems(document: Members) -> Iterator[Problem]:
    """Warn if OAuth is enabled without a token URL."""
    oauth = parts.oauth(document)
    if oauth.enable and not oauth.token:
        yield warning("oauth", "enabled, but no token URL is set")


def host_problems(document: Members) -> Iterator[Problem]:
    """Warn if the profile names no host to send operations to."""
    hosts = (text(members(document, protocol), "host", protocol) for protocol in (HTTP, SE))
    if not text(document, "host") and not all(hosts):
        yield warning("host", "missing; operations can't be sent anywhere")


def namespace_problems(document: Members) -> Iterator[Problem]:
    """Report the namespaces that are not valid IRIs."""
    for prefix, namespace in parts.namespaces(document).items():
        yield from _check_iri(namespace, at("namespaces", prefix))


def usable_namespaces(document: Members) -> dict[str, str]:
    """Read the namespaces, replacing invalid ones by placeholders so that each is reported once and not at every use."""
    declared = document.get("namespaces")
    namespaces: dict[str, str] = dict(parts.KNOWN_NAMESPACES)
    for prefix, namespace in declared.items() if isinstance(declared, dict) else ():
        is_valid = isinstance(namespace, str) and not any(_check_iri(namespace, ""))
        namespaces[prefix] = namespace if is_valid else f"urn:undeclared:{prefix}:"
    return namespaces


def graph_problems(parent: Members, path: str) -> Iterator[Problem]:
    """Report invalid IRIs and unknown members in the `graphs` of a profile or an entry."""
    graphs, graphs_path = members(parent, "graphs", path), at(path, "graphs")
    yield from check_member_names(graphs, GRAPHS, graphs_path)
    for name in GRAPHS:
        for graph in strings(graphs, name, graphs_path) or ():
            yield from _check_iri(graph, at(graphs_path, name))


def protocol_problems(parent: Members, path: str) -> Iterator[Problem]:
    """Check the protocol, port, paths, methods and formats in the `sparql11protocol` of a profile or an entry."""
    http, protocol_path = members(parent, HTTP, path), at(path, HTTP)
    yield from _check_choice(http, "protocol", (*SCHEMES[HTTP], "jena_api", "jena-api"), protocol_path)
    port_number(http.get("port"), protocol_path)
    for operation in ("query", "update"):
        settings = members(http, operation, protocol_path)
        yield from _path(settings, at(protocol_path, operation))
        yield from _check_choice(settings, "method", METHODS[operation], at(protocol_path, operation))
        yield from _check_choice(settings, "format", FORMATS[operation], at(protocol_path, operation))


def subscription_problems(parent: Members, path: str) -> Iterator[Problem]:
    """Check the schemes, ports and paths in the `sparql11seprotocol` of a profile or an entry."""
    protocol, protocol_path = members(parent, SE, path), at(path, SE)
    flag(protocol, "reconnect", protocol_path, default=True)
    available, available_path = (
        members(protocol, "availableProtocols", protocol_path),
        at(protocol_path, "availableProtocols"),
    )
    for name in available:
        settings = members(available, name, available_path)
        yield from _check_choice(settings, "scheme", SCHEMES[SE], at(available_path, name))
        port_number(settings.get("port"), at(available_path, name))
        yield from _path(settings, at(available_path, name))
    if available:
        yield from _check_choice(protocol, "protocol", available, protocol_path)


def _check_choice(parent: Members, name: str, choices: Collection[str], path: str) -> Iterator[Problem]:
    value = text(parent, name, path)
    if value is not None and value not in choices:
        yield error(at(path, name), f"{value!r} is not one of {', '.join(choices)}")


def _path(parent: Members, path: str) -> Iterator[Problem]:
    value = text(parent, "path", path)
    if value is None:
        return
    if value != value.strip():
        yield warning(at(path, "path"), f"{value!r} has surrounding whitespace, which is ignored")
    if not value.strip().startswith("/"):
        yield warning(at(path, "path"), f"{value!r} does not begin with /; one is added")


def _check_iri(value: str, path: str) -> Iterator[Problem]:
    try:
        checked(value)
    except ValueError as problem:
        yield error(path, str(problem))


_PROFILE_MEMBERS = ("host", "oauth", HTTP, SE, "graphs", "namespaces", "extended", "updates", "queries")
_ENTRY_MEMBERS = ("sparql", "forcedBindings", "graphs", HTTP, SE, "authentication", "host")
_BINDING_MEMBERS = ("type", "value", "datatype", "language")


def check(path: str | Path) -> list[Problem]:
    """Validate a profile without contacting a broker.

    Args:
        path: The JSON or YAML file of the profile.

    Returns:
        The problems in document order, or an empty list if the profile is valid.
    """
    try:
        document = load(Path(path))
    except MalformedProfile as malformed:
        return [error(malformed.path, malformed.reason, malformed.line, malformed.column)]
    except ProfileError as problem:
        return [error(problem.path, problem.description)]
    return [*_profile(document), *_check_entries(document)]


def _profile(document: Members) -> Iterator[Problem]:
    yield from check_member_names(document, _PROFILE_MEMBERS, "")
    if not document.get("updates") and not document.get("queries"):
        yield warning("", "there are no updates and no queries")
    yield from _catch_profile_error(host_problems(document))
    yield from _catch_profile_error(oauth_problems(document))
    yield from _catch_profile_error(protocol_problems(document, ""))
    yield from _catch_profile_error(subscription_problems(document, ""))
    yield from _catch_profile_error(graph_problems(document, ""))
    yield from _catch_profile_error(namespace_problems(document))


def _check_entries(document: Members) -> Iterator[Problem]:
    namespaces = usable_namespaces(document)
    for kind in ("updates", "queries"):
        yield from _catch_profile_error(_check_section(document, kind, namespaces))


def _check_section(document: Members, kind: str, namespaces: Mapping[str, str]) -> Iterator[Problem]:
    profile_graphs = parts.Graphs()
    with suppress(ProfileError):  # `_check_top_level` reports this error
        profile_graphs = parts.Graphs.of(document)
    for name, value in members(document, kind).items():
        yield from _catch_profile_error(_check_entry(value, kind, name, namespaces, profile_graphs))


def _check_entry(
    value: Members, kind: str, name: str, namespaces: Mapping[str, str], profile_graphs: parts.Graphs
) -> Iterator[Problem]:
    entry = parts.entry(name, value, at(kind, name))
    yield from check_member_names(value, _ENTRY_MEMBERS, entry.path)
    yield from protocol_problems(value, entry.path)
    yield from subscription_problems(value, entry.path)
    yield from graph_problems(value, entry.path)
    for variable, binding in members(value, "forcedBindings").items():
        binding_path = f"{entry.path}.forcedBindings.{variable}"
        yield from check_member_names(binding, _BINDING_MEMBERS, binding_path)
        if "type" not in binding:
            yield warning(at(binding_path, "type"), "missing; assumed to be literal")
    is_update = kind == "updates"
    yield from entry_problems(entry, namespaces, is_update=is_update)
    yield from _check_unreachable_graphs(entry, profile_graphs, namespaces, is_update=is_update)
    if is_update:
        yield from _check_dataset_conflict(entry, profile_graphs)


def _check_dataset_conflict(entry: parts.Entry, profile_graphs: parts.Graphs) -> Iterator[Problem]:
    # SPARQL 1.1 Protocol 2.2.3
    keyword = next((token for token in tokens(entry.sparql) if token.is_word("WITH", "USING")), None)
    if keyword is not None and any(entry.graphs.of_update(profile_graphs)):
        reason = (
            f"{keyword.text} cannot be combined with using-graph-uri or using-named-graph-uri in `graphs`"
        )
        yield error(at(entry.path, "sparql"), reason, *place(entry.sparql, keyword.start))


def _check_unreachable_graphs(
    entry: parts.Entry, profile_graphs: parts.Graphs, namespaces: Mapping[str, str], *, is_update: bool
) -> Iterator[Problem]:
    """Warn about GRAPH patterns that cannot match because `graphs` does not list their graph."""
    default, named = (
        entry.graphs.of_update(profile_graphs) if is_update else entry.graphs.of_query(profile_graphs)
    )
    if not (default or named):
        return
    all_tokens = list(tokens(entry.sparql))
    where_indexes = (index for index, token in enumerate(all_tokens) if token.is_word("WHERE"))
    start = next(where_indexes, len(all_tokens) if is_update else 0)
    for token, name in pairwise(all_tokens[start:]):
        if not token.is_word("GRAPH") or name.kind not in {"iri", "pname"}:
            continue
        with suppress(ValueError):
            graph = iri(name.text, namespaces)
            if graph not in named:
                reason = f"GRAPH {name.text} matches nothing: `graphs` does not list it"
                yield warning(at(entry.path, "sparql"), reason, *place(entry.sparql, name.start))


def _catch_profile_error(problems: Iterator[Problem]) -> Iterator[Problem]:
    """Yield the problems of a checker. If the checker raises ProfileError, yield that error as the last problem."""
    try:
        yield from problems
    except ProfileError as problem:
        yield error(problem.path, problem.description)
