"""Oxigraph's errors as ours."""

from __future__ import annotations

import re
from contextlib import contextmanager
from typing import TYPE_CHECKING

from triplewire.broker.errors import RequestError, SparqlSyntaxError, StoreError, TermTooLong
from triplewire.broker.sparql.names import undeclared
from triplewire.broker.sparql.texts import is_update

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

_POSITION = re.compile(r"error at (\d+):(\d+)[^:]*: (.*)", re.DOTALL)
_MESSAGE_CHARS = 300
_NEAR_CHARS = 40
_CLASSES = re.compile(r"\[['_]")  # Oxigraph lists the character classes that could go on: of no help


@contextmanager
def told(sparql: str, prefixes: Iterable[str], *, update: bool = False) -> Iterator[None]:
    """What Oxigraph raises over this text, as ours; `prefixes` are known without a declaration.

    Raises:
        RequestError: the text is wrong, or asks for what can't be done.
        TermTooLong: an update has a term that is too long.
        StoreError: Oxigraph failed.
    """
    try:
        yield
    except SyntaxError as error:
        raise _syntax_error(error, sparql, prefixes, update=update) from error
    except MemoryError as error:
        if not update:
            raise
        raise TermTooLong from error
    except (RuntimeError, OSError, ValueError) as error:
        what = "update" if update else "query"
        # Evaluation refuses what the text asks for (an unknown function, a graph that is there already); I/O is ours.
        if isinstance(error, OSError):
            raise StoreError(f"the {what} failed in the store: {_clip(str(error))}") from error
        raise RequestError(f"the {what} failed: {_clip(str(error))}", code=f"{what}_failed") from error


def _syntax_error(
    error: SyntaxError, sparql: str, prefixes: Iterable[str], *, update: bool
) -> SparqlSyntaxError:
    """Oxigraph's error as ours: short, with its place; first whether the text went to the wrong path.

    Oxigraph reads on for a while behind a prefix that is not declared, and tells of what it finds there: so that is
    looked at here.
    """
    hint = _hint(sparql, update=update)
    found = _POSITION.match(str(error))
    if found is None:
        return SparqlSyntaxError(f"Parsing failed: {hint}{_clip(str(error))}")
    line, column = int(found[1]), int(found[2])
    near = _near(sparql, line, column)
    reason = _clip(_CLASSES.split(found[3], maxsplit=1)[0].rstrip(", "))
    if reason in {"expected", "expected one of"}:
        reason = "something else is expected here"
    if not hint and (prefix := undeclared(sparql, _offset(sparql, line, column), prefixes)):
        reason = f"Prefix not found: {prefix} needs a declaration, PREFIX {prefix} <IRI>"
    description = f"Parsing failed: {hint}line {line}, column {column}{near}: {reason}"
    return SparqlSyntaxError(description, line=line, column=column)


def _offset(sparql: str, line: int, column: int) -> int:
    return sum(len(one) + 1 for one in sparql.split("\n")[: line - 1]) + column - 1


def _near(sparql: str, line: int, column: int) -> str:
    lines = sparql.split("\n")
    rest = lines[line - 1][column - 1 :][:_NEAR_CHARS].strip() if line <= len(lines) else ""
    return f", near {rest!r}" if rest else ", at the end"


def _hint(sparql: str, *, update: bool) -> str:
    if update == is_update(sparql):
        return ""
    return "an update is expected here; " if update else "this is an update, where a query is expected; "


def _clip(text: str) -> str:
    text = " ".join(text.split())
    return text if len(text) <= _MESSAGE_CHARS else f"{text[:_MESSAGE_CHARS]}..."
