"""Parsing of URL parameters and URL-encoded forms.

Percent-decoding takes about 0.1 microseconds per byte, and a body may have millions of bytes. Long forms are
therefore decoded in chunks. The event loop sleeps between chunks, because the threads that evaluate queries cannot
get the GIL while it is busy.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import parse_qsl, unquote_to_bytes

from triplewire.broker.errors import MalformedRequest

BODY_DECODE_CHUNK_BYTES = 8 * 1024
PAUSE_BETWEEN_DECODED_CHUNKS_S = 0.001
CACHE_BUSTER_PARAMETER = "_"  # jQuery adds it for `cache: false`
_PERCENT_ESCAPE_LENGTH = len(b"%XX")
_MAX_PARAMETER_COUNT = 1000


@dataclass(frozen=True, slots=True)
class UrlParameters:
    """The parameters of a URL or form, in their original order. A name may occur more than once."""

    pairs: tuple[tuple[str, str], ...]

    @classmethod
    def parse(cls, data: bytes, source: str) -> UrlParameters:
        """Parse a URL's query string or a form body. `source` names it in error messages, for example "the URL".

        Raises:
            MalformedRequest: The parameters are not UTF-8, or there are too many.
        """
        if not data:
            return _NO_PARAMETERS
        try:
            text = data.decode("utf-8")
            return cls(
                tuple(parse_qsl(text, keep_blank_values=True, errors="strict", max_num_fields=_MAX_PARAMETER_COUNT))
            )
        except UnicodeDecodeError as error:
            raise MalformedRequest(f"the parameters of {source} are not UTF-8") from error
        except ValueError as error:
            raise _too_many_parameters_error(source) from error

    @classmethod
    def from_scope(cls, scope: Mapping[str, Any]) -> UrlParameters:
        """Parse the URL's parameters in an ASGI scope. Raises like `parse`."""
        return cls.parse(scope.get("query_string", b""), "the URL")

    @classmethod
    async def parse_in_chunks(cls, data: bytes, source: str) -> UrlParameters:
        """Parse a long form like `parse`, but yield to the event loop between chunks.

        Raises:
            MalformedRequest: The parameters are not UTF-8, or there are too many.
        """
        fields = data.split(b"&", _MAX_PARAMETER_COUNT)
        if len(fields) > _MAX_PARAMETER_COUNT:
            raise _too_many_parameters_error(source)
        pairs = []
        try:
            for name, _, value in (field.partition(b"=") for field in fields if field):
                pairs.append(((await unquote_in_chunks(name)).decode(), (await unquote_in_chunks(value)).decode()))
        except UnicodeDecodeError as error:
            raise MalformedRequest(f"the parameters of {source} are not UTF-8") from error
        return cls(tuple(pairs))

    def get_all(self, name: str) -> tuple[str, ...]:
        """Return all values of the parameter `name`."""
        return tuple(value for key, value in self.pairs if key == name) if self.pairs else ()

    def get_nonempty(self, name: str) -> tuple[str, ...]:
        """Return the values of the parameter `name` without the empty ones, which a form sends for a blank field."""
        return tuple(value for key, value in self.pairs if key == name and value) if self.pairs else ()

    def get_single(self, name: str) -> str | None:
        """Return the value of the parameter `name`, or None if it is absent.

        Raises:
            MalformedRequest: The parameter occurs more than once.
        """
        values = self.get_all(name)
        if len(values) > 1:
            raise MalformedRequest(f"the parameter {name} is given {len(values)} times; it is allowed only once")
        return values[0] if values else None

    def refuse_unknown(self, *names: str) -> None:
        """Raise `MalformedRequest` for a parameter that is neither one of `names` nor the cache buster.

        To ignore a misspelled parameter would answer another question. The broker's own routes therefore call this,
        whereas those of standard protocols tolerate what other tools send.
        """
        for name, _ in self.pairs:
            if name not in names and name != CACHE_BUSTER_PARAMETER:
                known = f"the parameters here are {', '.join(names)}" if names else "this request has no parameters"
                raise MalformedRequest(f"the parameter {name!r:.100} is unknown; {known}")

    def __add__(self, other: UrlParameters) -> UrlParameters:
        return UrlParameters(self.pairs + other.pairs) if other.pairs else self

    def select(self, *names: str) -> UrlParameters:
        """Return only the parameters that have one of these names."""
        return UrlParameters(tuple(pair for pair in self.pairs if pair[0] in names)) if self.pairs else self

    def __contains__(self, name: str) -> bool:
        return bool(self.get_all(name))


_NO_PARAMETERS = UrlParameters(())


def _too_many_parameters_error(source: str) -> MalformedRequest:
    return MalformedRequest(f"{source} has more than {_MAX_PARAMETER_COUNT} parameters")


async def unquote_in_chunks(data: bytes) -> bytes:
    """Percent-decode the name or value of a form field, yielding to the event loop between chunks."""
    end = _find_split_outside_percent_escape(data, BODY_DECODE_CHUNK_BYTES)
    chunks = [_unquote_chunk(data[:end])]
    while end < len(data):
        await asyncio.sleep(PAUSE_BETWEEN_DECODED_CHUNKS_S)
        start = end
        end = _find_split_outside_percent_escape(data, end + BODY_DECODE_CHUNK_BYTES)
        chunks.append(_unquote_chunk(data[start:end]))
    return b"".join(chunks)


def _unquote_chunk(chunk: bytes) -> bytes:
    return unquote_to_bytes(chunk.replace(b"+", b" "))


def _find_split_outside_percent_escape(data: bytes, end: int) -> int:
    """Return `end`, or the start of the percent escape that a split at `end` would cut in two."""
    escape_start = data.find(b"%", end - _PERCENT_ESCAPE_LENGTH + 1, end)
    return end if escape_start < 0 else escape_start
