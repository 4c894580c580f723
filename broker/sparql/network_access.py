"""Restriction of SERVICE and LOAD, with which Oxigraph reaches the network, to the hosts that the settings allow.

A client could otherwise make the broker fetch addresses that the client cannot reach itself (server-side request
forgery). So no host is allowed by default.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from urllib.parse import urlsplit

from triplewire.broker.config import SparqlConfig
from triplewire.broker.errors import UnsupportedOperation

from .diagnosis import raise_if_text_is_file_name
from .lexer import Token, replace_text_spans, tokens
from .long_texts import contains_any
from .prologue import has_scheme

# Oxigraph reads `SERVICEex:a {` and `LOADex:a` as a keyword and a name, where the standard reads one name.
_SERVICE_WITHOUT_SPACE_PATTERN = re.compile(
    r"(?:[^:]*[.0-9])?(?:A|TRUE|FALSE){0,4}SERVICE(?:SILENT)?.*:", re.IGNORECASE
)
_LOAD_WITHOUT_SPACE_PATTERN = re.compile(r"LOAD(?:SILENT)?.*:", re.IGNORECASE)


def restrict_remote_access(sparql: str, config: SparqlConfig) -> str:
    """Check that SERVICE and LOAD name only allowed hosts, and return the text to execute.

    `LOAD SILENT` from a forbidden host counts as a silent failure, and is replaced by an empty operation.

    Raises:
        UnsupportedOperation: SERVICE or LOAD names a host that is not in the settings.
    """
    if not may_have_remote_access(sparql):
        return sparql
    raise_if_text_is_file_name(sparql)  # such as load_rooms.ru
    all_tokens = list(tokens(sparql))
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


def has_remote_access(sparql: str) -> bool:
    """Return whether a text has a SERVICE clause or a LOAD operation, which is what needs an allowed host."""
    try:
        return restrict_remote_access(sparql, SparqlConfig(service_hosts=(), load_hosts=())) != sparql
    except UnsupportedOperation:
        return True


def _check_service_host(target: Token | None, hosts: Iterable[str]) -> None:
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
