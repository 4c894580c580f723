"""Restriction of SERVICE and LOAD, with which Oxigraph reaches the network, to the hosts that the settings allow.

A client could otherwise make the broker fetch addresses that the client cannot reach itself (server-side request
forgery). So no host is allowed by default.

A SERVICE that names a history reaches no host. A query has such clauses replaced before it gets here, so any that
remain are refused.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import replace
from urllib.parse import urlsplit

from triplewire.broker.config import SparqlConfig
from triplewire.broker.errors import HistoryNotLive, UnsupportedOperation
from triplewire.broker.values.namespaces import HISTORY

from .diagnosis import raise_if_text_is_file_name
from .lexer import Token, replace_text_spans, tokens
from .long_texts import contains_any, iter_chunks
from .prologue import Prologue, has_scheme
from .tables import TABLE_IRI_PREFIX

# Oxigraph reads `SERVICEex:a {` and `LOADex:a` as a keyword and a name, where the standard reads one name.
_SERVICE_WITHOUT_SPACE_PATTERN = re.compile(
    r"(?:[^:]*[.0-9])?(?:A|TRUE|FALSE){0,4}SERVICE(?:SILENT)?.*:", re.IGNORECASE
)
_LOAD_WITHOUT_SPACE_PATTERN = re.compile(r"LOAD(?:SILENT)?.*:", re.IGNORECASE)
_SERVICE_WORD_PATTERN = re.compile(r"SERVICE(?<![A-Z_:/#?$]SERVICE)")
_OWN_IRI_PREFIX = "urn:triplewire:"


def restrict_remote_access(sparql: str, config: SparqlConfig) -> str:
    """Check that SERVICE and LOAD name only allowed hosts, and return the text to execute.

    `LOAD SILENT` from a forbidden host counts as a silent failure, and is replaced by an empty operation.

    Raises:
        UnsupportedOperation: SERVICE or LOAD names a host that is not in the settings.
        HistoryNotLive: SERVICE names a history.
    """
    if not may_have_remote_access(sparql):
        return sparql
    raise_if_text_is_file_name(sparql)  # such as load_rooms.ru
    refuse_history_clauses(sparql, config)
    return _restrict_hosts(sparql, list(tokens(sparql)), config)


def _restrict_hosts(sparql: str, all_tokens: list[Token], config: SparqlConfig) -> str:
    changes: list[tuple[int, int, str]] = []
    for index, token in enumerate(all_tokens):
        if token.is_keyword("SERVICE"):
            _check_service_host(_find_service_or_load_target(all_tokens, index), config.service_hosts)
        elif token.is_keyword("LOAD"):
            changes += _check_load_host(all_tokens, index, config.load_hosts)
        elif token.kind == "pname":
            if _is_service_keyword_without_space(all_tokens, index):
                _check_service_host(token, config.service_hosts)
            elif _is_load_keyword_without_space(all_tokens, index) and not _is_host_allowed(token, config.load_hosts):
                raise _build_forbidden_load_error(token)
    return replace_text_spans(sparql, changes)


def may_have_remote_access(sparql: str) -> bool:
    """Return whether a text has the word SERVICE or LOAD anywhere. This is much cheaper than `has_remote_access`."""
    return contains_any(sparql, "SERVICE", "LOAD")


def has_remote_access(sparql: str, config: SparqlConfig | None = None) -> bool:
    """Return whether a text has a SERVICE or LOAD that needs an allowed host. `config` has the default prefixes."""
    raise_if_text_is_file_name(sparql)
    config = replace(config or SparqlConfig(), service_hosts=(), load_hosts=())
    all_tokens = list(tokens(sparql))
    history_clauses = _find_history_clauses(sparql, all_tokens, config)
    other_tokens = [token for index, token in enumerate(all_tokens) if index not in history_clauses]
    try:
        return _restrict_hosts(sparql, other_tokens, config) != sparql
    except UnsupportedOperation:
        return True


def may_read_history(sparql: str, config: SparqlConfig) -> bool:
    """Return whether a text may have a SERVICE that names a history. This is cheap enough for every query."""
    if not any(_SERVICE_WORD_PATTERN.search(chunk.upper()) for chunk in iter_chunks(sparql)):
        return False
    return any(_OWN_IRI_PREFIX in text for text in (sparql, *config.prefixes.values()))


def refuse_history_clauses(sparql: str, config: SparqlConfig) -> None:
    """Raise `HistoryNotLive` if a text has a SERVICE that names a history."""
    if may_read_history(sparql, config) and _find_history_clauses(sparql, list(tokens(sparql)), config):
        raise HistoryNotLive(
            "only a query can read a history with SERVICE, and not a subscription, a trigger or an update; "
            "let a summary ([summaries.NAME] in the settings) write the result into a graph, and read that graph"
        )


def _find_history_clauses(sparql: str, all_tokens: list[Token], config: SparqlConfig) -> set[int]:
    """Return the index of each keyword SERVICE that names a history."""
    prologue = Prologue(config.base_iri, config.prefixes)
    prologue.apply_declarations(sparql)
    indexes = set()
    depth = 0
    for index, token in enumerate(all_tokens):
        depth += (token.text == "{") - (token.text == "}")
        if token.text == ";" and depth == 0:  # each operation of an update can declare prefixes
            prologue.apply_declarations(sparql, token.end_offset)
        elif token.is_keyword("SERVICE") and (target := _find_service_or_load_target(all_tokens, index)):
            iri = prologue.expand_prefixed_name(target.text) if target.kind == "pname" else target.text
            if iri is not None and iri.startswith(f"<{HISTORY}"):
                indexes.add(index)
    return indexes


def _check_service_host(target: Token | None, hosts: Iterable[str]) -> None:
    if target is not None and target.text.startswith(f"<{TABLE_IRI_PREFIX}"):
        return
    if not _is_host_allowed(target, hosts):
        raise UnsupportedOperation(
            f"SERVICE {target.text if target else ''} is not allowed here (sparql.service_hosts)"
        )


def _find_service_or_load_target(all_tokens: list[Token], index: int) -> Token | None:
    for token in all_tokens[index + 1 : index + 3]:
        if not token.is_keyword("SILENT"):
            return token
    return None


def _is_service_keyword_without_space(all_tokens: list[Token], index: int) -> bool:
    """Return whether Oxigraph could read a prefixed name as SERVICE plus a name: before a brace, not after GRAPH."""
    return (
        _SERVICE_WITHOUT_SPACE_PATTERN.match(all_tokens[index].text) is not None
        and index + 1 < len(all_tokens)
        and all_tokens[index + 1].text == "{"
        and not all_tokens[index - 1].is_keyword("GRAPH")
    )


def _is_load_keyword_without_space(all_tokens: list[Token], index: int) -> bool:
    """Return whether Oxigraph could read a prefixed name as LOAD plus a name, because it starts an operation."""
    if _LOAD_WITHOUT_SPACE_PATTERN.match(all_tokens[index].text) is None:
        return False
    if index == 0 or all_tokens[index - 1].text == ";" or all_tokens[index - 1].kind == "string":
        return True
    follows_declaration = index > 1 and (
        all_tokens[index - 2].is_keyword("BASE") or all_tokens[index - 2].text.endswith(":")
    )
    return all_tokens[index - 1].kind == "iri" and follows_declaration


def _check_load_host(all_tokens: list[Token], index: int, hosts: Iterable[str]) -> list[tuple[int, int, str]]:
    target = _find_service_or_load_target(all_tokens, index)
    if _is_host_allowed(target, hosts):
        return []
    if index + 1 < len(all_tokens) and all_tokens[index + 1].is_keyword("SILENT"):
        end = next(
            (token.start_offset for token in all_tokens[index:] if token.text == ";"),
            all_tokens[-1].end_offset,
        )
        return [(all_tokens[index].start_offset, end, "INSERT DATA {} ")]
    raise _build_forbidden_load_error(target)


def _build_forbidden_load_error(target: Token | None) -> UnsupportedOperation:
    return UnsupportedOperation(f"LOAD {target.text if target else ''} is not allowed here (sparql.load_hosts)")


def _is_host_allowed(target: Token | None, hosts: Iterable[str]) -> bool:
    allowed_hosts = {host.lower() for host in hosts}
    if "*" in allowed_hosts:
        return True
    # A prefixed name, a relative IRI or an escape hides the host, and a variable could become any host.
    if target is None or target.kind != "iri" or "\\" in target.text:
        return False
    if not has_scheme(target.text):
        return False
    return is_url_allowed(target.text[1:-1], allowed_hosts)


def is_url_allowed(url: str, hosts: Iterable[str]) -> bool:
    """Return whether a URL is an HTTP URL on one of the hosts of a setting, in which "*" stands for all."""
    allowed_hosts = {host.lower() for host in hosts}
    try:
        parts = urlsplit(url)
    except ValueError:
        return False
    if parts.scheme not in {"http", "https"} or "\\" in url:
        return False
    return not allowed_hosts.isdisjoint({"*", (parts.hostname or "").lower(), parts.netloc.lower()})
