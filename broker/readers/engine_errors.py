"""Translation of Oxigraph's exceptions into the broker's errors."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager

from triplewire.broker.errors import KeysChanged, RequestError, StoreError, explain_memory_error
from triplewire.broker.sparql.expressions.evaluation import KEYS_CHANGED_MESSAGE
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.validation import explain_oxigraph_syntax_error
from triplewire.broker.wire.xml_output import INEXPRESSIBLE_MESSAGE_START, InexpressibleInXml

from .query import ValidatedQuery

_MAX_MESSAGE_CHARS = 300


@contextmanager
def translate_oxigraph_errors(
    sparql: str, base_iri: str | None, prefixes: Mapping[str, str], *, update: bool = False
) -> Iterator[None]:
    """Translate what Oxigraph raises while it works on the client's text `sparql`.

    Raises:
        RequestError: The text is invalid, or asks for something that cannot be done.
        TermTooLong, NotEnoughMemory: An update has a term that is too long, or does not fit into memory.
        StoreError: Oxigraph failed.
    """
    try:
        yield
    except SyntaxError as error:
        raise explain_oxigraph_syntax_error(sparql, Prologue(base_iri, prefixes), str(error), update=update) from error
    except MemoryError as error:
        if not update:
            raise
        raise explain_memory_error(error) from error
    except (RuntimeError, OSError, ValueError) as error:
        if str(error) == KEYS_CHANGED_MESSAGE:
            raise KeysChanged(KEYS_CHANGED_MESSAGE) from error
        if str(error).startswith(INEXPRESSIBLE_MESSAGE_START):
            raise InexpressibleInXml(_shorten_message(str(error))) from error
        request_kind = "update" if update else "query"
        # An I/O error is the broker's fault. Any other error is the request's, such as an unknown function or a
        # graph that already exists.
        if isinstance(error, OSError):
            raise StoreError(f"the {request_kind} failed in the store: {_shorten_message(str(error))}") from error
        raise RequestError(
            f"the {request_kind} failed: {_shorten_message(str(error))}", code=f"{request_kind}_failed"
        ) from error


def translate_query_errors(query: ValidatedQuery) -> AbstractContextManager[None]:
    """Translate what Oxigraph raises while it evaluates a query."""
    return translate_oxigraph_errors(query.original_text or query.text, query.base_iri, query.prefixes)


def _shorten_message(text: str) -> str:
    text = " ".join(text.split())
    return text if len(text) <= _MAX_MESSAGE_CHARS else f"{text[:_MAX_MESSAGE_CHARS]}..."
