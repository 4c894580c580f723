"""The quads in the body of a stream's event, for filters."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from pyoxigraph import BlankNode, Literal, NamedNode, Quad, RdfFormat, Triple

from triplewire.broker.errors import BrokerError
from triplewire.broker.wire.event_bodies import BODY_BASE_IRI

from .encodings import apply_charset
from .parse_errors import describe_parse_error
from .parsing import open_parser

_MAX_BODY_NESTING_DEPTH = 100


def parse_body_quads(
    body: bytes,
    format_: RdfFormat,
    max_chars: int | None = None,
    on_invalid: Callable[[str], None] | None = None,
    *,
    syntax: str = "",
) -> tuple[Quad, ...]:
    """Return the quads in an event body, or an empty tuple if the body is malformed or nested too deeply.

    The result is also empty if the quads would take more than `max_chars` with their prefixes written out.
    If the body cannot be parsed, `on_invalid` is called with the reason. `syntax` is the media type, with any charset.
    """
    try:
        body = apply_charset(body, format_, syntax)
        with open_parser(body, format_, BODY_BASE_IRI, _MAX_BODY_NESTING_DEPTH, rename_blank_nodes=False) as parser:
            if max_chars is None:
                return tuple(parser)
            quads = []
            for quad in parser:
                max_chars -= len(str(quad))
                if max_chars < 0:
                    return ()
                quads.append(quad)
            return tuple(quads)
    except (BrokerError, ValueError, SyntaxError) as error:  # Oxigraph raises SyntaxError.
        if on_invalid is not None:
            on_invalid(describe_parse_error(error))
        return ()


def iter_iris(quad: Quad) -> Iterator[str]:
    """Yield the IRIs in a quad's triple, including datatype IRIs and IRIs inside triple terms."""
    pending_terms: list[NamedNode | BlankNode | Literal | Triple] = [
        quad.subject,
        quad.predicate,
        quad.object,
    ]
    while pending_terms:
        term = pending_terms.pop()
        if isinstance(term, NamedNode):
            yield term.value
        elif isinstance(term, Literal):
            yield term.datatype.value
        elif isinstance(term, Triple):
            pending_terms += [term.subject, term.predicate, term.object]
