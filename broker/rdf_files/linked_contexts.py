"""Replacing the links to contexts in a JSON-LD document by the contexts themselves.

pyoxigraph cannot be given a loader for contexts. So one scan finds the values of `@context`, and those with links are
replaced. The rest of the text stays as it is, with its numbers and its line breaks, and is never parsed into objects.

The result means the same as the original (JSON-LD 1.1 API, 4.1.2), with one limit: a context that links to itself
through a scoped context is valid, but would be infinite if it were inlined, and is refused.

APIs such as NGSI-LD return an array in which each element links to the same context. Oxigraph would process that
context again for each element. So a run of such elements is wrapped in one node, `{"@context": …, "@included": […]}`,
which adds no triple.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import groupby
from mmap import mmap
from typing import Any, Final, NamedTuple, TypeAlias

from triplewire.broker.runtime.text_files import transcode_to_utf8
from triplewire.broker.wire.depth import JSON_STRING_PATTERN

from .iri_resolution import resolve_iri

ContextReader: TypeAlias = Callable[[str], bytes]

MAX_CONTEXT_BYTES: Final = 4 << 20  # schema.org's context has 0.2 MB
MAX_LINK_DEPTH: Final = 10
_MIN_BYTES_PER_LINK: Final = 1024  # so that the limit on the size also limits the work for tiny contexts
_MAX_ELEMENTS_PER_RUN: Final = 1000  # Oxigraph holds a whole element of the outermost array in memory
_COPY_BYTES: Final = 1 << 20
_POSSIBLE_LINK_REGEX: Final = re.compile(rb'"@(?:context|import)"\s*+:\s*+["\[]')
_TOKEN_REGEX: Final = re.compile(rf"({JSON_STRING_PATTERN})(\s*+:\s*+)?|[\[\]{{}}]".encode(), re.DOTALL)
_CONTEXT_KEY: Final = b'"@context"'
_MAX_DOCUMENT_DEPTH: Final = 1000


class ContextError(ValueError):
    """A linked context is not available or invalid."""

    def __init__(self, url: str, problem: str) -> None:
        super().__init__(f"the @context <{url:.200}> {problem}")


def may_link_contexts(data: bytes) -> bool:
    """Return False if a quick search shows that a JSON-LD document links to no context."""
    return _POSSIBLE_LINK_REGEX.search(data) is not None


def inline_contexts(
    data: bytes | mmap, base_iri: str, read_context: ContextReader, max_added_bytes: int = sys.maxsize
) -> Iterator[bytes]:
    """Yield the chunks of a JSON-LD document without links to contexts. Invalid JSON is left for the parser to report.

    Args:
        data: The document in UTF-8.
        base_iri: The document's own address.
        read_context: Returns the document at an absolute URL, or raises `ContextError`. It is called once for each URL.
        max_added_bytes: The limit on the total size of the contexts, each counted as often as it is written.

    Raises:
        ContextError: A context is not available or invalid, or the contexts exceed a limit.
    """
    resolver = _ContextResolver(base_iri, read_context, max_added_bytes)
    members = []
    # Outer contexts first, because they say which properties have JSON literals, whose content is only data.
    for member in sorted(_find_context_members(data), key=lambda member: member.parent.depth):
        if member.value_end - member.value_start <= MAX_CONTEXT_BYTES and not resolver.has_literal_key(member.parent):
            member.context = resolver.resolve_text(data[member.value_start : member.value_end])
            if member.context is not None:
                members.append(member)
    position = 0
    for start, end, replacement in sorted(_plan_edits(members, resolver), key=lambda edit: edit[:2]):
        yield from _copy(data, position, start)
        yield from replacement
        yield b"\n" * data[start:end].count(b"\n")
        position = end
    yield from _copy(data, position, len(data))


def _copy(data: bytes | mmap, start: int, end: int) -> Iterator[bytes]:
    for position in range(start, end, _COPY_BYTES):
        yield data[position : min(position + _COPY_BYTES, end)]


@dataclass(slots=True)
class _Container:
    """A JSON object or array. `key` is its name in `parent`, and `index` its position among that one's containers."""

    parent: _Container | None
    key: bytes | None
    index: int
    depth: int
    is_array: bool
    start: int
    end: int = 0
    child_count: int = 0


class _InlinedContext(NamedTuple):
    text: bytes
    first_url: str


@dataclass(slots=True)
class _ContextMember:
    """A member `"@context": VALUE` of the object `parent`."""

    parent: _Container
    key_start: int
    value_start: int
    value_end: int = 0
    context: _InlinedContext | None = None


def _find_context_members(data: bytes | mmap) -> Iterator[_ContextMember]:
    """Yield the `@context` members of a document, except for the scoped contexts inside them."""
    container: _Container | None = None
    member: _ContextMember | None = None
    key = None
    for token in _TOKEN_REGEX.finditer(data):
        if token[2] is not None:
            key = token[1]
            if member is not None and member.parent is container:  # its value was null
                member = None
            if key == _CONTEXT_KEY and member is None and container is not None:
                member = _ContextMember(container, token.start(), token.end())
            continue
        if token[0] in {b"{", b"["}:
            container = _open_container(container, key, token)
            if container.depth > _MAX_DOCUMENT_DEPTH:
                return
        elif token[1] is None and container is not None:
            if member is not None and member.parent is container:
                member = None
            container.end = token.end()
            container = container.parent
        key = None
        if member is not None and member.parent is container:
            member.value_end = token.end()
            yield member
            member = None


def _open_container(parent: _Container | None, key: bytes | None, bracket: re.Match[bytes]) -> _Container:
    is_array = bracket[0] == b"["
    if parent is None:
        return _Container(None, key, 0, 0, is_array, bracket.start())
    parent.child_count += 1
    return _Container(parent, key, parent.child_count, parent.depth + 1, is_array, bracket.start())


def _plan_edits(members: list[_ContextMember], resolver: _ContextResolver) -> Iterator[tuple[int, int, list[bytes]]]:
    """Yield the start, the end and the replacement of each part of the document that changes."""
    for run in _group_into_runs(members):
        first, last = run[0], run[-1]
        assert first.context is not None
        resolver.count_bytes(len(first.context.text), first.context.first_url)
        if len(run) == 1:
            yield first.value_start, first.value_end, [first.context.text]
            continue
        yield first.parent.start, first.parent.start, [b'{"@context":', first.context.text, b',"@included":[']
        for member in run:
            # Oxigraph would copy all definitions even for an empty context. An empty `@included` costs nothing.
            yield member.key_start, member.value_end, [b'"@included":[]']
        yield last.parent.end, last.parent.end, [b"]}"]


def _group_into_runs(members: list[_ContextMember]) -> Iterator[list[_ContextMember]]:
    """Group adjacent elements of the outermost array that can share their context."""
    for context, group in groupby(members, key=lambda member: member.context):
        assert context is not None
        can_share = b'"@propagate"' not in context.text
        run: list[_ContextMember] = []
        for member in group:
            if run and not (can_share and len(run) < _MAX_ELEMENTS_PER_RUN and _is_next_element(member, run[-1])):
                yield run
                run = []
            run.append(member)
        yield run


def _is_next_element(member: _ContextMember, previous: _ContextMember) -> bool:
    array = member.parent.parent
    return (
        array is not None
        and array.is_array
        and array.parent is None
        and array is previous.parent.parent
        and member.parent.index == previous.parent.index + 1
        and member.parent.end > 0
    )


class _ContextResolver:
    """The replacement of links within the contexts of one document."""

    def __init__(self, base_iri: str, read_context: ContextReader, max_added_bytes: int) -> None:
        self._base_iri = base_iri
        self._read_context = read_context
        self._max_added_bytes = max_added_bytes
        self._added_bytes = 0
        self._linked_bytes = 0
        self._linked_urls: list[str] = []
        self._documents_by_url: dict[str, bytes] = {}
        self._contexts_by_text: dict[bytes, _InlinedContext | None] = {}
        self._literal_keys = {"@value"}

    def has_literal_key(self, container: _Container | None) -> bool:
        """Return whether a container is within the value of a property that any context so far defines as JSON."""
        while container is not None:
            if container.key is not None and _decode_key(container.key) in self._literal_keys:
                return True
            container = container.parent
        return False

    def resolve_text(self, text: bytes) -> _InlinedContext | None:
        """Return the value of a `@context` without links, or None if it has none or is not JSON."""
        if text not in self._contexts_by_text:
            self._contexts_by_text[text] = self._resolve_new_text(text)
        return self._contexts_by_text[text]

    def count_bytes(self, size: int, url: str) -> None:
        """Count a context that is written into the document, and raise `ContextError` beyond the limit."""
        self._added_bytes += size
        self._check_size(self._added_bytes, url)

    def _check_size(self, size: int, url: str) -> None:
        if size > self._max_added_bytes:
            raise ContextError(url, f"and the others add over {self._max_added_bytes} bytes (limits.body_bytes)")

    def _resolve_new_text(self, text: bytes) -> _InlinedContext | None:
        self._linked_urls.clear()
        try:
            context = self._resolve(json.loads(text), ())
            resolved = json.dumps(context, separators=(",", ":")).encode()
        except (json.JSONDecodeError, UnicodeError, RecursionError):
            return None
        return _InlinedContext(resolved, self._linked_urls[0]) if self._linked_urls else None

    def _resolve(self, context: Any, parents: tuple[str, ...]) -> Any:
        """Return a context without links. `parents` are the URLs through which it was reached."""
        if isinstance(context, str):
            url, linked = self._follow_link(context, parents)
            for definition in _as_list(linked):
                if isinstance(definition, dict):
                    definition.pop("@base", None)  # step 5.7: only the document itself can set its base
            return self._resolve(linked, (*parents, url))
        if isinstance(context, list):
            return [definition for entry in context for definition in _as_list(self._resolve(entry, parents))]
        return self._resolve_definitions(context, parents) if isinstance(context, dict) else context

    def _resolve_definitions(self, context: dict[str, Any], parents: tuple[str, ...]) -> dict[str, Any]:
        for term, definition in context.items():
            is_expanded = isinstance(definition, dict)
            if definition == "@value" or (is_expanded and _defines_literal(definition)):
                self._literal_keys.add(term)
            if is_expanded and "@context" in definition:
                definition["@context"] = self._resolve(definition["@context"], parents)
        if not isinstance(context.get("@import"), str):
            return context
        url, imported = self._follow_link(context.pop("@import"), parents)
        if not isinstance(imported, dict) or "@import" in imported:  # steps 5.6.6 and 5.6.7
            raise ContextError(url, "cannot be imported: it must be one object without an @import of its own")
        kept_definitions = {term: definition for term, definition in imported.items() if term not in context}
        return self._resolve_definitions(kept_definitions, (*parents, url)) | context

    def _follow_link(self, reference: str, parents: tuple[str, ...]) -> tuple[str, Any]:
        """Return the URL that a link stands for, and a new copy of the context there."""
        url = _resolve_reference(reference, parents[-1] if parents else self._base_iri)
        if url in parents:
            raise ContextError(url, "links to itself, which is not supported")
        if len(parents) >= MAX_LINK_DEPTH:
            raise ContextError(url, f"is more than {MAX_LINK_DEPTH} links away from the document")
        if url not in self._documents_by_url:
            self._documents_by_url[url] = self._read_context(url)
        data = self._documents_by_url[url]
        if len(data) > MAX_CONTEXT_BYTES:
            raise ContextError(url, f"has more than {MAX_CONTEXT_BYTES} bytes")
        self._linked_urls.append(url)
        self._linked_bytes += max(len(data), _MIN_BYTES_PER_LINK)
        self._check_size(self._linked_bytes, url)
        try:
            document = json.loads(transcode_to_utf8(data))
        except (ValueError, RecursionError) as error:
            raise ContextError(url, f"is not JSON: {error}") from error
        if not isinstance(document, dict) or "@context" not in document:
            raise ContextError(url, "is not a JSON object with the member @context")
        return url, document["@context"]


def _as_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]


def _defines_literal(definition: dict[str, Any]) -> bool:
    return definition.get("@type") == "@json" or definition.get("@id") == "@value"


def _decode_key(key: bytes) -> str:
    try:
        return str(json.loads(key) if b"\\" in key else key[1:-1].decode())
    except ValueError:
        return ""


def _resolve_reference(reference: str, base_iri: str) -> str:
    try:
        return resolve_iri(reference, base_iri).partition("#")[0]
    except ValueError as error:
        raise ContextError(ascii(reference)[1:-1], "is not a valid URL") from error
