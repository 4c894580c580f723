"""The author that the journal records for a client's write. A broker that forwards the write passes the author on."""

from __future__ import annotations

from dataclasses import replace
from typing import TypeVar
from urllib.parse import quote, unquote

from triplewire.broker.model import GraphStoreWrite, Update
from triplewire.broker.rights import Access, Scope
from triplewire.broker.security.anonymous import ANONYMOUS_SENDER_ID
from triplewire.gates.http.request import HttpRequest

AUTHOR_HEADER = "Triplewire-Author"
_MAX_HEADER_CHARS = 2048

_Write = TypeVar("_Write", Update, GraphStoreWrite)


def get_author(access: Access) -> str:
    """Return the author of a client's writes. The journal does not get the address of an anonymous caller."""
    return ANONYMOUS_SENDER_ID if access.is_anonymous else access.client_id


def read_author(request: HttpRequest) -> str:
    """Return the author of a request. Only an administrator, as a forwarding broker is, can name another client."""
    forwarded = request.header("triplewire-author")
    if forwarded and Scope.ADMIN in request.client_access.scopes:
        return unquote(forwarded[:_MAX_HEADER_CHARS])
    return get_author(request.client_access)


def attach_author(write: _Write, request: HttpRequest) -> _Write:
    """Return a write with the author of its request."""
    author = read_author(request)
    return write if write.author == author else replace(write, author=author)


def build_author_header(author: str) -> dict[str, str]:
    """Return the HTTP header that passes an author on to another broker, unless the author is unknown."""
    return {AUTHOR_HEADER: quote(author, safe="")} if author else {}
