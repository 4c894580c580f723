"""The author that the journal records for a client's write. A broker that forwards the write passes the author on."""

from __future__ import annotations

from dataclasses import replace
from typing import TypeVar
from urllib.parse import quote, unquote

from triplewire.broker.model import GraphStoreWrite, Update
from triplewire.broker.rights import Scope
from triplewire.gates.http.request import HttpRequest

AUTHOR_HEADER = "Triplewire-Author"
_MAX_HEADER_CHARS = 2048

_Write = TypeVar("_Write", Update, GraphStoreWrite)


def identify_author(request: HttpRequest) -> str:
    """Return the author of a request. Only an administrator, as a forwarding broker is, can name another client."""
    forwarded = request.header("triplewire-author")
    if forwarded and Scope.ADMIN in request.client_access.scopes:
        return unquote(forwarded[:_MAX_HEADER_CHARS])
    return request.client_access.author


def attach_author(write: _Write, request: HttpRequest) -> _Write:
    """Return a write with the author of its request."""
    author = identify_author(request)
    return write if write.author == author else replace(write, author=author)


def build_author_header(author: str) -> dict[str, str]:
    """Return the HTTP header that passes an author on to another broker, unless the author is unknown."""
    return {AUTHOR_HEADER: quote(author, safe="")} if author else {}
