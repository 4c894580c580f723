"""Literals as Oxigraph stores them: "020.50" is kept as "20.5", "+00:00" as "Z", xsd:int as xsd:integer.

A change of the dataset is made of what is stored.  Oxigraph itself is asked what that is: what goes into a store comes
out of it canonical.  Most literals of sensors are so already, and that can be seen.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

import pyoxigraph
from pyoxigraph import Literal, NamedNode, Quad, RdfFormat, Triple

from triplewire.broker.errors import TermTooLong
from triplewire.broker.model import Term
from triplewire.broker.sparql.long_texts import pieces

_XSD = "http://www.w3.org/2001/XMLSchema#"
_STRING = NamedNode(f"{_XSD}string")
# Not all that stays as it is, but nothing else: no sign, zero or fraction too many, no 24th hour, no 31st of February.
_DAY = "(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31"
_FORMS = {
    "boolean": "true|false",
    "integer": "0|-?[1-9][0-9]{0,17}",
    "decimal": r"0|-?[1-9][0-9]{0,14}|-?(?:0|[1-9][0-9]{0,14})\.[0-9]{0,2}[1-9]",
    # No more digits than they keep of any number: 15 and 6
    "double": r"0|-?[1-9][0-9]{0,8}|-?(?:0|[1-9][0-9]{0,8})\.[0-9]{0,5}[1-9]",
    "float": r"0|-?[1-9][0-9]{0,5}|-?(?:0|[1-9][0-9]{0,3})\.[0-9]?[1-9]",
    "dateTime": rf"[1-9][0-9]{{3}}-(?:{_DAY})T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:\.[0-9]{{0,8}}[1-9])?"
    "(?:Z|[+-](?:0[1-9]|1[0-3]):[03]0)?",
}
_CANONICAL = {NamedNode(f"{_XSD}{name}"): re.compile(form) for name, form in _FORMS.items()}
# In N-Quads, behind a predicate: a literal of XSD that has none of these forms.
_ODD_LITERAL = re.compile(
    (
        '> "(?!'
        + "|".join(rf'(?:{form})"\^\^<{re.escape(_XSD)}{name}>' for name, form in _FORMS.items())
        + rf')[^"\\]*+(?:\\.[^"\\]*+)*+"\^\^<{re.escape(_XSD)}'
    ).encode()
)

_LONG = TermTooLong.LIMIT // 6  # characters; each can take six bytes
_QUOTES = 2
_N_QUADS = RdfFormat.N_QUADS


def canonical(quads: Iterable[Quad]) -> list[Quad]:
    """Each quad as it would be stored, in any order.

    Raises:
        TermTooLong: a literal is.
    """
    kept: list[Quad] = []
    odd: list[Quad] = []
    for quad in quads:
        (odd if may_change(quad.object) else kept).append(quad)
    if odd:
        scratch = pyoxigraph.Store()
        scratch.extend(odd)
        kept += scratch
    return kept


def are_canonical(quads: list[Quad]) -> bool:
    """Whether it can be seen that all would be stored as they are; in one look at their text, so it is for a few."""
    text = pyoxigraph.serialize(quads, format=_N_QUADS)
    assert text is not None
    return _ODD_LITERAL.search(text) is None and b"<<(" not in text and len(text) <= _LONG


def check_lengths(terms: Iterable[Term | None]) -> None:
    """For terms that an expression may have made: no reader has refused them.  Raises TermTooLong."""
    for term in terms:
        if isinstance(term, Triple):
            check_lengths(term)
        elif isinstance(term, NamedNode):
            _check_length(term.value)
        elif isinstance(term, Literal):
            for text in (term.value, term.language or term.datatype.value):
                _check_length(text)


def _check_length(text: str) -> None:
    """Of the text as it is written, with its quotes and escapes."""
    if len(text) > _LONG:
        written = sum(len(str(Literal(piece)).encode()) - _QUOTES for piece in pieces(text, 0))
        if written + _QUOTES >= TermTooLong.LIMIT:
            raise TermTooLong


def may_change(term: Term) -> bool:
    """Whether a term may be stored as another one.  Raises TermTooLong."""
    if isinstance(term, Literal):
        datatype, text = term.datatype, term.value
        if len(text) > _LONG:
            _check_length(text)
        if datatype == _STRING:
            return False
        known = _CANONICAL.get(datatype)
        if known is not None:
            return known.fullmatch(text) is None
        return datatype.value.startswith(_XSD)
    if isinstance(term, Triple):
        check_lengths(term)
        return True
    return False
