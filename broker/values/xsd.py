"""The datatypes of XML Schema and their lexical forms (XSD 1.1 part 2, 3.3 and 3.4). Each check takes linear time."""

from __future__ import annotations

import calendar
import math
import re

from pyoxigraph import Literal

from .namespaces import XSD

_RANGE_BY_INTEGER_TYPE_NAME: dict[str, tuple[float, float]] = {
    "long": (-(2**63), 2**63 - 1),
    "int": (-(2**31), 2**31 - 1),
    "short": (-(2**15), 2**15 - 1),
    "byte": (-(2**7), 2**7 - 1),
    "unsignedLong": (0, 2**64 - 1),
    "unsignedInt": (0, 2**32 - 1),
    "unsignedShort": (0, 2**16 - 1),
    "unsignedByte": (0, 2**8 - 1),
    "nonNegativeInteger": (0, math.inf),
    "positiveInteger": (1, math.inf),
    "nonPositiveInteger": (-math.inf, 0),
    "negativeInteger": (-math.inf, -1),
}
_DECIMAL = r"[+-]?(?:\d++(?:\.\d*+)?|\.\d++)"
_YEAR = r"(?P<year>-?(?:[1-9]\d{3,}+|0\d{3}))"
_MONTH = r"(?P<month>0[1-9]|1[0-2])"
_DAY = r"(?:0[1-9]|1\d|2[0-8]|(?P<late_day>29|3[01]))"  # only days after the 28th depend on the month
_TIME = r"(?:(?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d(?:\.\d++)?|24:00:00(?:\.0++)?)"
_ZONE = r"(?:Z|[+-](?:(?:0\d|1[0-3]):[0-5]\d|14:00))"
_MONTHS = r"(?:\d++Y)?(?:\d++M)?"
_SECONDS = r"(?:\d++D)?(?:T(?=\d)(?:\d++H)?(?:\d++M)?(?:\d++(?:\.\d++)?S)?)?"
_REGEX_BY_TIME_TYPE_NAME = {
    "dateTime": f"{_YEAR}-{_MONTH}-{_DAY}T{_TIME}{_ZONE}?",
    "dateTimeStamp": f"{_YEAR}-{_MONTH}-{_DAY}T{_TIME}{_ZONE}",
    "date": f"{_YEAR}-{_MONTH}-{_DAY}{_ZONE}?",
    "time": f"{_TIME}{_ZONE}?",
    "gYear": f"{_YEAR}{_ZONE}?",
    "gYearMonth": f"{_YEAR}-{_MONTH}{_ZONE}?",
    "gMonth": f"--{_MONTH}{_ZONE}?",
    "gMonthDay": f"--{_MONTH}-{_DAY}{_ZONE}?",
    "gDay": rf"---(?:0[1-9]|[12]\d|3[01]){_ZONE}?",
    "duration": f"-?P(?=.){_MONTHS}{_SECONDS}",
    "yearMonthDuration": f"-?P(?=.){_MONTHS}",
    "dayTimeDuration": f"-?P(?=.){_SECONDS}",
}
_REGEX_BY_TYPE_NAME = {
    **_REGEX_BY_TIME_TYPE_NAME,
    **dict.fromkeys(("integer", *_RANGE_BY_INTEGER_TYPE_NAME), r"[+-]?\d++"),
    **dict.fromkeys(("double", "float"), rf"{_DECIMAL}(?:[eE][+-]?\d++)?|[+-]?INF|NaN"),
    "decimal": _DECIMAL,
    "boolean": "true|false|0|1",
    "hexBinary": "(?>[0-9A-Fa-f]{2})*+",
    "language": "[A-Za-z]{1,8}(?>-[A-Za-z0-9]{1,8})*+",
}
_UNCHECKED_TYPE_NAMES = "string normalizedString token NMTOKEN Name NCName QName NOTATION anyURI base64Binary"
_PATTERN_BY_DATATYPE = {XSD + name: re.compile(regex, re.ASCII) for name, regex in _REGEX_BY_TYPE_NAME.items()}
RANGE_BY_DATATYPE = {XSD + name: bounds for name, bounds in _RANGE_BY_INTEGER_TYPE_NAME.items()}
_MAX_CHARS_OF_SHORT_INTEGER = 100

XSD_DATATYPE_NAMES = frozenset((*_REGEX_BY_TYPE_NAME, *_UNCHECKED_TYPE_NAMES.split()))
CHECKED_DATATYPES = frozenset(_PATTERN_BY_DATATYPE)
INTEGER_DATATYPES = frozenset((f"{XSD}integer", *RANGE_BY_DATATYPE))
EXACT_NUMBER_DATATYPES = INTEGER_DATATYPES | {f"{XSD}decimal"}
FLOAT_DATATYPES = frozenset((f"{XSD}double", f"{XSD}float"))
TIME_DATATYPES = frozenset(XSD + name for name in _REGEX_BY_TIME_TYPE_NAME)  # including the durations
BASE_BY_DERIVED_DATATYPE = {
    **dict.fromkeys(RANGE_BY_DATATYPE, f"{XSD}integer"),
    f"{XSD}dateTimeStamp": f"{XSD}dateTime",
}

# These match only the forms in which Oxigraph stores values, though not all of them: no redundant sign, zero or
# fraction, no hour 24, no February 31.
_MONTH_AND_DAY_PATTERN = "(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31"
CANONICAL_REGEX_BY_TYPE_NAME = {
    "boolean": "true|false",
    "integer": "0|-?[1-9][0-9]{0,17}",
    "decimal": r"0|-?[1-9][0-9]{0,14}|-?(?:0|[1-9][0-9]{0,14})\.[0-9]{0,2}[1-9]",
    # At most 15 and 6 digits, which doubles and floats preserve for every number.
    "double": r"0|-?[1-9][0-9]{0,8}|-?(?:0|[1-9][0-9]{0,8})\.[0-9]{0,5}[1-9]",
    "float": r"0|-?[1-9][0-9]{0,5}|-?(?:0|[1-9][0-9]{0,3})\.[0-9]?[1-9]",
    "dateTime": rf"[1-9][0-9]{{3}}-(?:{_MONTH_AND_DAY_PATTERN})T(?:[01][0-9]|"
    rf"2[0-3]):[0-5][0-9]:[0-5][0-9](?:\.[0-9]{{0,"
    rf"8}}[1-9])?"
    "(?:Z|[+-](?:0[1-9]|1[0-3]):[03]0)?",
}


def get_base_datatype(literal: Literal) -> str:
    """Return the IRI of the datatype in which a literal has its value, such as `xsd:integer` for an `xsd:int`.

    An integer outside its type's range has no value, so it keeps its own datatype.
    """
    datatype = literal.datatype.value
    if datatype in RANGE_BY_DATATYPE and not is_well_formed(literal.value, datatype):
        return datatype
    return BASE_BY_DERIVED_DATATYPE.get(datatype, datatype)


def get_lexical_pattern(datatype: str) -> str:
    """Return the ASCII regular expression of a checked datatype. It ignores ranges, and the lengths of months."""
    return _PATTERN_BY_DATATYPE[datatype].pattern


def is_well_formed(text: str, datatype: str) -> bool:
    """Check whether a text is a value of a datatype. Any text passes unless the IRI is in `CHECKED_DATATYPES`."""
    pattern = _PATTERN_BY_DATATYPE.get(datatype)
    if pattern is None:
        return True
    match = pattern.fullmatch(text)
    if match is None:
        return False
    if match.lastgroup == "late_day":
        year_text = match.groupdict().get("year", "0")
        year = 2000 + int(year_text[-4:]) % 400  # the calendar repeats after 400 years
        return int(match["late_day"]) <= calendar.monthrange(year, int(match["month"]))[1]
    if datatype in RANGE_BY_DATATYPE:
        low, high = RANGE_BY_DATATYPE[datatype]
        return low <= _parse_integer(text) <= high
    return True


def _parse_integer(text: str) -> float:
    """Return an integer's value, or an infinity if it is beyond all ranges. `int` refuses thousands of digits."""
    if len(text) <= _MAX_CHARS_OF_SHORT_INTEGER:
        return int(text)
    digits = text.lstrip("+-").lstrip("0") or "0"
    magnitude = int(digits) if len(digits) <= _MAX_CHARS_OF_SHORT_INTEGER else math.inf
    return -magnitude if text.startswith("-") else magnitude
