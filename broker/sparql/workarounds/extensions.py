"""Three extensions: named time zones in ADJUST, `tw:weekday`, and XPath's `fn:normalize-unicode`.

Oxigraph reads and writes the times, and Python only supplies the numbers that Oxigraph lacks:

    ADJUST(?t, ?z)    COALESCE(ADJUST(?t, ?z), ADJUST(?t, <urn:x-triplewire:zone-offset>(xsd:dateTime(?t), ?z)))
    tw:weekday(?t)    <urn:x-triplewire:weekday>(YEAR(?t), MONTH(?t), DAY(?t))
"""

from __future__ import annotations

import unicodedata
from collections.abc import Callable
from datetime import date, timedelta, tzinfo
from functools import lru_cache
from typing import Any, Final

from pyoxigraph import Literal, NamedNode

from triplewire.broker.sparql.tree import Constant, Expression, FunctionCall, Term, TermKind, TreeNode
from triplewire.broker.values.namespaces import XSD, XSD_STRING
from triplewire.broker.values.times import parse_xsd_datetime
from triplewire.broker.values.xsd_durations import DAY_TIME_DURATION
from triplewire.broker.values.zones import MAX_XSD_OFFSET, parse_zone

from .copies import OperandCopier
from .geometries import GEOMETRY_IRIS, rewrite_geometry_call
from .mathematics import MATH_IRIS, rewrite_math_call

WEEKDAY = "<urn:triplewire:weekday>"
NORMALIZE_UNICODE = "<http://www.w3.org/2005/xpath-functions#normalize-unicode>"
EXTENSION_IRIS = frozenset({WEEKDAY, NORMALIZE_UNICODE, *GEOMETRY_IRIS, *MATH_IRIS})

_ZONE_OFFSET_FUNCTION = NamedNode("urn:x-triplewire:zone-offset")
_WEEKDAY_FUNCTION = NamedNode("urn:x-triplewire:weekday")
_NORMALIZE_FUNCTION = NamedNode("urn:x-triplewire:normalize-unicode")
_MAX_ZONE_CHARS = 100
_YEARS_OF_CALENDAR_CYCLE = 400
_NORMALIZATION_FORMS: Final = ("NFC", "NFD", "NFKC", "NFKD")


def rewrite_extension_call(expression: Expression, copier: OperandCopier) -> None:
    """If an expression may use one of the extensions, `math:` or GeoSPARQL, rewrite it for Oxigraph."""
    match expression:
        case FunctionCall("ADJUST", [time, zone]) if find_zone_constant(expression) or not isinstance(zone, Term):
            template = f"ADJUST( {{0}} , {_ZONE_OFFSET_FUNCTION} ( <{XSD}dateTime> ( {{0}} ) , {{1}} ) )"
            if not isinstance(zone, Term):
                template = f"COALESCE( ADJUST( {{0}} , {{1}} ) , {template} )"
            copier.rewrite(expression, template, [time, zone])
        case FunctionCall(name, [time]) if name == WEEKDAY:
            copier.rewrite(expression, f"{_WEEKDAY_FUNCTION} ( YEAR( {{0}} ) , MONTH( {{0}} ) , DAY( {{0}} ) )", [time])
        case FunctionCall(name, [_] | [_, _] as arguments) if name == NORMALIZE_UNICODE:
            form = "{1}" if arguments[1:] else '"NFC"'
            copier.rewrite(expression, f"{_NORMALIZE_FUNCTION} ( {{0}} , {form} )", arguments)
        case FunctionCall(name) if name in MATH_IRIS:
            rewrite_math_call(expression, copier)
        case FunctionCall(name) if name in GEOMETRY_IRIS:
            rewrite_geometry_call(expression, copier)


def find_zone_constant(node: TreeNode) -> Constant | None:
    """Return the string that a call of ADJUST has as its zone, or None for any other node."""
    match node:
        case FunctionCall("ADJUST", [_, Term(Constant(TermKind.STRING) as constant)]):
            return constant if constant.language_or_datatype_suffix in {"", f"^^<{XSD_STRING}>"} else None
    return None


def read_zone_constant(text: str) -> tzinfo | None:
    """Return the zone that a string in SPARQL's syntax names, or None if there is no such zone."""
    text = text.removesuffix(f"^^<{XSD_STRING}>")
    return _find_zone(text.strip(text[0]))


def _find_zone(name: str) -> tzinfo | None:
    return _find_zone_by_short_name(name) if len(name) <= _MAX_ZONE_CHARS else None


@lru_cache(maxsize=1024)
def _find_zone_by_short_name(name: str) -> tzinfo | None:
    try:
        return parse_zone(name, MAX_XSD_OFFSET)
    except ValueError:
        return None


def _is_string(term: object) -> bool:
    return isinstance(term, Literal) and term.datatype.value == XSD_STRING


def _compute_zone_offset(time: Literal, name: Literal) -> Literal | None:
    """Return a zone's offset at a time. A local time that is skipped or repeated has the offset before the change."""
    zone = _find_zone(name.value) if _is_string(name) else None
    if zone is None:
        return None
    try:
        moment = parse_xsd_datetime(time.value, None)
        offset = zone.utcoffset(moment) if moment.tzinfo is None else moment.astimezone(zone).utcoffset()
    except (ValueError, OverflowError):  # Python's years are 1 to 9999
        return None
    minutes = round((offset or timedelta()) / timedelta(minutes=1))
    return Literal(f"{'-' if minutes < 0 else ''}PT{abs(minutes)}M", datatype=DAY_TIME_DURATION)


def _compute_weekday(year: Literal, month: Literal, day: Literal) -> Literal:
    equivalent_year = _YEARS_OF_CALENDAR_CYCLE + int(year.value) % _YEARS_OF_CALENDAR_CYCLE
    return Literal(date(equivalent_year, int(month.value), int(day.value)).isoweekday())


def _normalize_unicode(text: Literal, form: Literal) -> Literal | None:
    """Compute `fn:normalize-unicode` (XPath Functions and Operators 3.1, 5.4.6). The text keeps its language."""
    if not _is_string(form) or not (_is_string(text) or (isinstance(text, Literal) and text.language)):
        return None
    name = form.value.strip().upper()
    for known_form in _NORMALIZATION_FORMS:
        if name == known_form:
            normalized = unicodedata.normalize(known_form, text.value)
            return Literal(normalized, language=text.language, direction=text.direction)
    return None if name else text


EXTENSION_FUNCTIONS: dict[NamedNode, Callable[..., Any]] = {
    _ZONE_OFFSET_FUNCTION: _compute_zone_offset,
    _WEEKDAY_FUNCTION: _compute_weekday,
    _NORMALIZE_FUNCTION: _normalize_unicode,
}
