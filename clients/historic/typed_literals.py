"""The check that a literal is valid for its datatype, if no format has parsed its value (R2RML 10.3).

Both engines use the same regular expressions, which mean the same in Python and in Java.
"""

from __future__ import annotations

import re
from functools import cache
from typing import Final, NamedTuple

from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import FLOAT_DATATYPES, INTEGER_DATATYPES, TIME_DATATYPES, get_lexical_pattern

from .plan import ConstantTerm, RowRejectionReason, SourceFieldReference, TermMap, list_field_references

MAX_QUOTED_CHARS: Final = 60
_REASON_BY_DATATYPE: Final = {
    **dict.fromkeys(TIME_DATATYPES, RowRejectionReason.IMPOSSIBLE_TIME),
    **dict.fromkeys((*INTEGER_DATATYPES, *FLOAT_DATATYPES, f"{XSD}decimal"), RowRejectionReason.BAD_NUMBER),
    f"{XSD}boolean": RowRejectionReason.UNKNOWN_STATE,
}
_EXAMPLE_BY_NAME: Final = {"date": "2024-03-31", "time": "06:30:00", "duration": "PT1H30M", "boolean": "true"}
_LEAP_YEAR_PATTERN: Final = "[0-9]*(?:0[48]|[2468][048]|[13579][26]|(?:[02468][048]|[13579][26])00)-"
# The year is optional, because an xsd:gMonthDay starts with two hyphens.
_MISSING_DAY_PATTERN: Final = (
    rf"-?(?:[0-9]*-(?:02-3[01]|(?:0[469]|11)-31)|(?!{_LEAP_YEAR_PATTERN})[0-9]{{4,}}-02-29)(?!:)"
)


class LiteralCheck(NamedTuple):
    """The `pattern` that a whole text must match, and the rejection of any other: `label`, the text, `complaint`."""

    pattern: str
    reason: RowRejectionReason
    label: str
    complaint: str


def find_literal_check(term: TermMap) -> LiteralCheck | None:
    """Return the check for the texts of a term map, or None if they need none."""
    datatype, expression = term.datatype, term.expression
    if term.value_format is not None or not isinstance(datatype, str) or datatype not in _REASON_BY_DATATYPE:
        return None
    if isinstance(expression, ConstantTerm) or (
        isinstance(expression, SourceFieldReference) and expression.value_format
    ):
        return None
    name = datatype.removeprefix(XSD)
    example = f", such as {_EXAMPLE_BY_NAME[name]}" if name in _EXAMPLE_BY_NAME else ""
    label = ", ".join(field.name for field in list_field_references(expression))
    return LiteralCheck(
        _build_pattern(datatype), _REASON_BY_DATATYPE[datatype], label, f"is not an xsd:{name}{example}"
    )


@cache
def _build_pattern(datatype: str) -> str:
    pattern = re.sub(r"\(\?P<\w+>", "(?:", get_lexical_pattern(datatype))
    return f"(?!{_MISSING_DAY_PATTERN})(?:{pattern})"
