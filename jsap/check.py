"""Static validation of a JSAP profile.

Each query and update is bound with its defaults, or with sample values where a value is required, and then
checked for syntax errors. Nothing is evaluated and nothing reaches the network.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

from triplewire.broker.errors import ProfileError
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.values.namespaces import STANDARD_PREFIXES

from . import entries as parts
from .documents import GRAPH_URI_KEYS, MalformedProfile, load_document_with_includes
from .endpoints import (
    HTTP_METHODS_BY_OPERATION,
    HTTP_PROTOCOL_KEY,
    RESPONSE_FORMATS_BY_OPERATION,
    SUBSCRIBE_PROTOCOL_KEY,
    URL_SCHEMES_BY_PROTOCOL,
    parse_port,
)
from .forced_bindings import format_did_you_mean_hint
from .json_members import JsonMembers, get_boolean, get_object, get_string, get_strings, join_dotted_path
from .problems import Problem, line_and_column, make_error, make_warning
from .terms import expand_iri, validate_iri

# Each checker yields problems, and may raise ProfileError for a member of the wrong type, which `check` reports
# too.


def warn_about_unknown_keys(parent: JsonMembers, known_names: Collection[str], path: str) -> Iterator[Problem]:
    """Warn about the members of a JSON object that are not in `known_names`."""
    for name in parent:
        if name not in known_names:
            yield make_warning(
                join_dotted_path(path, name), f"unknown member{format_did_you_mean_hint(name, known_names)}"
            )


def check_oauth(document: JsonMembers) -> Iterator[Problem]:
    """Warn if OAuth is enabled without a token URL."""
    oauth = parts.read_oauth(document)
    if oauth.enable and not oauth.token:
        yield make_warning("oauth", "enabled, but no token URL is set")


def check_host(document: JsonMembers) -> Iterator[Problem]:
    """Warn if the profile names no host to send operations to."""
    hosts = (
        get_string(get_object(document, protocol), "host", protocol)
        for protocol in (HTTP_PROTOCOL_KEY, SUBSCRIBE_PROTOCOL_KEY)
    )
    if not get_string(document, "host") and not all(hosts):
        yield make_warning("host", "missing; queries and updates have no address to be sent to")


def check_namespaces(document: JsonMembers) -> Iterator[Problem]:
    """Report the namespaces that are not valid IRIs."""
    for prefix, namespace in parts.read_namespaces(document).items():
        yield from _check_iri(namespace, join_dotted_path("namespaces", prefix))


def read_namespaces_or_placeholders(document: JsonMembers) -> dict[str, str]:
    """Return a profile's namespace IRIs by prefix, with placeholders for the invalid ones.

    An invalid namespace is then reported once, and not at every use.
    """
    declared = document.get("namespaces")
    namespaces: dict[str, str] = dict(STANDARD_PREFIXES)
    for prefix, namespace in declared.items() if isinstance(declared, dict) else ():
        is_valid = isinstance(namespace, str) and not any(_check_iri(namespace, ""))
        namespaces[prefix] = namespace if is_valid else f"urn:undeclared:{prefix}:"
    return namespaces


def check_graph_iris(parent: JsonMembers, path: str) -> Iterator[Problem]:
    """Report invalid IRIs and unknown keys in the `graphs` member of a profile, or of one of its queries or updates."""
    graphs = get_object(parent, "graphs", path)
    graphs_path = join_dotted_path(path, "graphs")
    yield from warn_about_unknown_keys(graphs, GRAPH_URI_KEYS, graphs_path)
    for name in GRAPH_URI_KEYS:
        for graph in get_strings(graphs, name, graphs_path) or ():
            yield from _check_iri(graph, join_dotted_path(graphs_path, name))


def check_http_protocol(parent: JsonMembers, path: str) -> Iterator[Problem]:
    """Report an invalid scheme, port, path, method or format in the HTTP settings (`sparql11protocol`) of `parent`.

    `parent` is a profile, or one of its queries or updates.
    """
    http = get_object(parent, HTTP_PROTOCOL_KEY, path)
    protocol_path = join_dotted_path(path, HTTP_PROTOCOL_KEY)
    yield from _check_value_is_in_choices(
        http, "protocol", (*URL_SCHEMES_BY_PROTOCOL[HTTP_PROTOCOL_KEY], "jena_api", "jena-api"), protocol_path
    )
    parse_port(http.get("port"), protocol_path)
    for operation in ("query", "update"):
        settings = get_object(http, operation, protocol_path)
        yield from _check_url_path(settings, join_dotted_path(protocol_path, operation))
        yield from _check_value_is_in_choices(
            settings,
            "method",
            HTTP_METHODS_BY_OPERATION[operation],
            join_dotted_path(protocol_path, operation),
        )
        yield from _check_value_is_in_choices(
            settings,
            "format",
            RESPONSE_FORMATS_BY_OPERATION[operation],
            join_dotted_path(protocol_path, operation),
        )


def check_subscribe_protocol(parent: JsonMembers, path: str) -> Iterator[Problem]:
    """Report invalid schemes, ports and paths in the WebSocket settings (`sparql11seprotocol`) of `parent`.

    `parent` is a profile, or one of its queries or updates.
    """
    protocol = get_object(parent, SUBSCRIBE_PROTOCOL_KEY, path)
    protocol_path = join_dotted_path(path, SUBSCRIBE_PROTOCOL_KEY)
    get_boolean(protocol, "reconnect", protocol_path, default=True)
    available = get_object(protocol, "availableProtocols", protocol_path)
    available_path = join_dotted_path(protocol_path, "availableProtocols")
    for name in available:
        settings = get_object(available, name, available_path)
        yield from _check_value_is_in_choices(
            settings,
            "scheme",
            URL_SCHEMES_BY_PROTOCOL[SUBSCRIBE_PROTOCOL_KEY],
            join_dotted_path(available_path, name),
        )
        parse_port(settings.get("port"), join_dotted_path(available_path, name))
        yield from _check_url_path(settings, join_dotted_path(available_path, name))
    if available:
        yield from _check_value_is_in_choices(protocol, "protocol", available, protocol_path)


def _check_value_is_in_choices(
    parent: JsonMembers, name: str, choices: Collection[str], path: str
) -> Iterator[Problem]:
    value = get_string(parent, name, path)
    if value is not None and value not in choices:
        yield make_error(join_dotted_path(path, name), f"{value!r} is not one of {', '.join(choices)}")


def _check_url_path(parent: JsonMembers, path: str) -> Iterator[Problem]:
    value = get_string(parent, "path", path)
    if value is None:
        return
    if value != value.strip():
        yield make_warning(join_dotted_path(path, "path"), f"{value!r} has surrounding whitespace, which is ignored")
    if not value.strip().startswith("/"):
        yield make_warning(join_dotted_path(path, "path"), f"{value!r} does not begin with /; one is added")


def _check_iri(value: str, path: str) -> Iterator[Problem]:
    try:
        validate_iri(value)
    except ValueError as problem:
        yield make_error(path, str(problem))


_KNOWN_PROFILE_KEYS = (
    "host",
    "oauth",
    HTTP_PROTOCOL_KEY,
    SUBSCRIBE_PROTOCOL_KEY,
    "graphs",
    "namespaces",
    "extended",
    "updates",
    "queries",
)
_KNOWN_QUERY_OR_UPDATE_KEYS = (
    "sparql",
    "forcedBindings",
    "graphs",
    HTTP_PROTOCOL_KEY,
    SUBSCRIBE_PROTOCOL_KEY,
    "authentication",
    "host",
)
_KNOWN_FORCED_BINDING_KEYS = ("type", "value", "datatype", "language")


def check(path: str | Path) -> list[Problem]:
    """Validate a JSON SPARQL Application Profile without contacting a broker, and return its errors and warnings.

    Args:
        path: The JSON or YAML file of the profile.

    Returns:
        The problems in document order, or an empty list if the profile is valid.
    """
    try:
        document = load_document_with_includes(Path(path))
    except MalformedProfile as malformed:
        return [make_error(malformed.path, malformed.reason, malformed.line, malformed.column)]
    except ProfileError as problem:
        return [make_error(problem.path, problem.description)]
    return [*_check_top_level_settings(document), *_check_queries_and_updates(document)]


def _check_top_level_settings(document: JsonMembers) -> Iterator[Problem]:
    yield from warn_about_unknown_keys(document, _KNOWN_PROFILE_KEYS, "")
    if not document.get("updates") and not document.get("queries"):
        yield make_warning("", "there are no updates and no queries")
    yield from _yield_profile_error_as_problem(check_host(document))
    yield from _yield_profile_error_as_problem(check_oauth(document))
    yield from _yield_profile_error_as_problem(check_http_protocol(document, ""))
    yield from _yield_profile_error_as_problem(check_subscribe_protocol(document, ""))
    yield from _yield_profile_error_as_problem(check_graph_iris(document, ""))
    yield from _yield_profile_error_as_problem(check_namespaces(document))


def _check_queries_and_updates(document: JsonMembers) -> Iterator[Problem]:
    namespaces = read_namespaces_or_placeholders(document)
    for kind in ("updates", "queries"):
        yield from _yield_profile_error_as_problem(_check_query_or_update_section(document, kind, namespaces))


def _check_query_or_update_section(
    document: JsonMembers, kind: str, namespaces: Mapping[str, str]
) -> Iterator[Problem]:
    profile_graphs = parts.ProfileGraphs()
    with suppress(ProfileError):  # `_check_top_level_settings` reports this error
        profile_graphs = parts.ProfileGraphs.of(document)
    for name, value in get_object(document, kind).items():
        yield from _yield_profile_error_as_problem(
            _check_query_or_update_json(value, kind, name, namespaces, profile_graphs)
        )


def _check_query_or_update_json(
    value: JsonMembers,
    kind: str,
    name: str,
    namespaces: Mapping[str, str],
    profile_graphs: parts.ProfileGraphs,
) -> Iterator[Problem]:
    entry = parts.read_query_or_update(name, value, join_dotted_path(kind, name))
    yield from warn_about_unknown_keys(value, _KNOWN_QUERY_OR_UPDATE_KEYS, entry.path)
    yield from check_http_protocol(value, entry.path)
    yield from check_subscribe_protocol(value, entry.path)
    yield from check_graph_iris(value, entry.path)
    for variable, binding in get_object(value, "forcedBindings").items():
        binding_path = f"{entry.path}.forcedBindings.{variable}"
        yield from warn_about_unknown_keys(binding, _KNOWN_FORCED_BINDING_KEYS, binding_path)
        if "type" not in binding:
            yield make_warning(join_dotted_path(binding_path, "type"), "missing; assumed to be literal")
    # This needs the broker's whole analysis of SPARQL, whose import would double the start of every client.
    from .check_entries import check_query_or_update

    is_update = kind == "updates"
    yield from check_query_or_update(entry, namespaces, is_update=is_update)
    yield from _check_graphs_outside_dataset(entry, profile_graphs, namespaces, is_update=is_update)
    if is_update:
        yield from _check_using_clause_conflict(entry, profile_graphs)


def _check_using_clause_conflict(entry: parts.Entry, profile_graphs: parts.ProfileGraphs) -> Iterator[Problem]:
    # SPARQL 1.1 Protocol 2.2.3
    keyword = next((token for token in tokens(entry.sparql) if token.is_keyword("WITH", "USING")), None)
    if keyword is not None and any(entry.graphs.update_dataset(profile_graphs)):
        reason = f"{keyword.text} cannot be combined with using-graph-uri or using-named-graph-uri in `graphs`"
        yield make_error(
            join_dotted_path(entry.path, "sparql"),
            reason,
            *line_and_column(entry.sparql, keyword.start_offset),
        )


def _check_graphs_outside_dataset(
    entry: parts.Entry, profile_graphs: parts.ProfileGraphs, namespaces: Mapping[str, str], *, is_update: bool
) -> Iterator[Problem]:
    """Warn about GRAPH patterns that cannot match, because the profile's `graphs` setting omits their graph."""
    default, named = (
        entry.graphs.update_dataset(profile_graphs) if is_update else entry.graphs.query_dataset(profile_graphs)
    )
    if not (default or named):
        return
    all_tokens = list(tokens(entry.sparql))
    where_indexes = (index for index, token in enumerate(all_tokens) if token.is_keyword("WHERE"))
    start = next(where_indexes, len(all_tokens) if is_update else 0)
    for token, name in pairwise(all_tokens[start:]):
        if not token.is_keyword("GRAPH") or name.kind not in {"iri", "pname"}:
            continue
        with suppress(ValueError):
            graph = expand_iri(name.text, namespaces)
            if graph not in named:
                reason = f"GRAPH {name.text} matches nothing: `graphs` does not list it"
                yield make_warning(
                    join_dotted_path(entry.path, "sparql"),
                    reason,
                    *line_and_column(entry.sparql, name.start_offset),
                )


def _yield_profile_error_as_problem(problems: Iterator[Problem]) -> Iterator[Problem]:
    """Yield the problems of a checker. If the checker raises ProfileError, yield that error as the last problem."""
    try:
        yield from problems
    except ProfileError as problem:
        yield make_error(problem.path, problem.description)
