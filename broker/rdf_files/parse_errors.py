"""The description of an error of Oxigraph's RDF parsers, for files, request bodies and LOAD."""

from __future__ import annotations

import re

from triplewire.broker.errors import explain_memory_error

_MAX_REASON_CHARS = 300
_POSITION_REGEX = re.compile(r"^Parser error [^:]*: ")
# In N-Triples and N-Quads, Oxigraph takes any text in place of the final dot for the subject of another triple.
_BAD_SUBJECT_REASON = "The subject of a triple must be an IRI or a blank node"
_STRAY_TEXT_REASON = "Expected a final dot or a valid subject; a quote within a string needs a backslash"


def describe_parse_error(error: Exception, *, with_position: bool = True) -> str:
    """Return what is wrong with a document, after the line and the column if the parser knows them."""
    if isinstance(error, MemoryError):
        return explain_memory_error(error).description
    if not isinstance(error, SyntaxError):
        return str(error)[: 2 * _MAX_REASON_CHARS]  # a `ContextError` has a URL twice, and ends with the remedy
    if "LoadDocumentCallback" in error.msg:
        return "it links to a @context that is not fetched here: write the context into the document"
    reason = _POSITION_REGEX.sub("", error.msg)[:_MAX_REASON_CHARS]
    if reason == _BAD_SUBJECT_REASON and error.offset != 1:
        reason = _STRAY_TEXT_REASON
    if not error.lineno or not with_position:
        return reason
    column = f", column {error.offset}" if error.offset else ""
    return f"line {error.lineno}{column}: {reason}"
