"""Parses the parameters of a URL or a form; long ones in turns, so that others need not wait.

Python needs a tenth of a microsecond a byte to undo percent-encoding, and a body has millions.  Between two pieces the
event loop rests: threads that answer queries wait for Python's lock as long as it does not.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from urllib.parse import parse_qsl, unquote_to_bytes

from triplewire.broker.errors import MalformedRequest

PIECE = 8 * 1024
REST_S = 0.001
_ESCAPE = len(b"%XX")
_MAX_FIELDS = 1000


@dataclass(frozen=True, slots=True)
class Parameters:
    """Parameters of a URL or form, in order; names may repeat."""

    pairs: tuple[tuple[str, str], ...]

    @classmethod
    def parse(cls, data: bytes, where: str) -> Parameters:
        """Percent-decoded once, strictly.

        Raises:
            MalformedRequest: they are not UTF-8, or there are too many.
        """
        if not data:
            return _NO_PARAMETERS
        try:
            text = data.decode("utf-8")
            return cls(
                tuple(parse_qsl(text, keep_blank_values=True, errors="strict", max_num_fields=_MAX_FIELDS))
            )
        except UnicodeDecodeError as error:
            raise MalformedRequest(f"the parameters of {where} are not UTF-8") from error
        except ValueError as error:
            raise _too_many(where) from error

    @classmethod
    async def parse_in_turns(cls, data: bytes, where: str) -> Parameters:
        """The same of a long text, while others have their turn.

        Raises:
            MalformedRequest: see `parse`.
        """
        fields = data.split(b"&", _MAX_FIELDS)
        if len(fields) > _MAX_FIELDS:
            raise _too_many(where)
        pairs = []
        try:
            for name, _, value in (one.partition(b"=") for one in fields if one):
                pairs.append(((await unescaped(name)).decode(), (await unescaped(value)).decode()))
        except UnicodeDecodeError as error:
            raise MalformedRequest(f"the parameters of {where} are not UTF-8") from error
        return cls(tuple(pairs))

    def all(self, name: str) -> tuple[str, ...]:
        """Every value of a parameter."""
        return tuple(value for key, value in self.pairs if key == name) if self.pairs else ()

    def one(self, name: str) -> str | None:
        """The value of a parameter that may be there once.

        Raises:
            MalformedRequest: it is there more than once.
        """
        found = self.all(name)
        if len(found) > 1:
            raise MalformedRequest(f"the parameter {name} is given {len(found)} times; once is right")
        return found[0] if found else None

    def __contains__(self, name: str) -> bool:
        return bool(self.all(name))


_NO_PARAMETERS = Parameters(())


def _too_many(where: str) -> MalformedRequest:
    return MalformedRequest(f"{where} has more than {_MAX_FIELDS} parameters")


async def unescaped(data: bytes) -> bytes:
    """What the value of a form's field says; others have their turn while a long one is decoded."""
    end = _before_an_escape(data, PIECE)
    parts = [_decoded(data[:end])]
    while end < len(data):
        await asyncio.sleep(REST_S)
        start, end = end, _before_an_escape(data, end + PIECE)
        parts.append(_decoded(data[start:end]))
    return b"".join(parts)


def _decoded(piece: bytes) -> bytes:
    return unquote_to_bytes(piece.replace(b"+", b" "))


def _before_an_escape(data: bytes, end: int) -> int:
    """`end`, or the beginning of the escape that it would cut."""
    found = data.find(b"%", end - _ESCAPE + 1, end)
    return end if found < 0 else found
