"""How a query reckons with the clock and with durations: at which moments time alone can change its answer.

    ?seen < NOW() - "PT5M"^^xsd:duration      when it is five minutes later than a ?seen
    NOW() - ?seen > "PT5M"^^xsd:duration      the same
    HOURS(NOW()) >= 22                        when an hour begins
    (NOW() AS ?now)                           all the time

A comparison is a sum on either side, in which NOW() and one variable stand once; it turns when NOW() is the variable's
value and some time more or less.  What is bound to such a sum stands for it.  All else is not foreseen.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from triplewire.broker.sparql.lexer import splice, tokens

from .syntax import TURNED, NotUnderstood

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from triplewire.broker.sparql.lexer import Token

_COMPARE = frozenset({"=", "!=", "<", ">", "<=", ">="})
# Functions whose value is one of those that they are given.
_SAME = ("MAX", "MIN", "SAMPLE", "XSD:DATETIME")
_CONSTANT = ("TZ", "TIMEZONE")
# Functions of a date, and what part of it they tell.
PERIODS = {
    "MINUTES": "minute",
    "HOURS": "hour",
    "DAY": "day",
    "XSD:DATE": "day",
    "MONTH": "month",
    "YEAR": "year",
}
# By their length, what the beginnings of a date as a text tell.
_BEGINNINGS = {"4": "year", "7": "month", "10": "day", "13": "hour", "16": "minute"}
_SHOWS = ("SELECT", "DISTINCT", "REDUCED")
_NO_FUNCTIONS = ("AS", "BY", "SELECT", "DISTINCT", "REDUCED", "FILTER", "HAVING", "IN", "NOT", "ASC", "DESC")
_DURATION = re.compile(r"(-)?P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+)(?:\.(\d{1,9})0*)?S)?)?", re.ASCII)
_ADDED = re.compile(r"\+[ \t\r\n]*[\"']{1,3}-?P")
_TYPES = ("duration", "dayTimeDuration", "yearMonthDuration")


class Turning(NamedTuple):
    """A comparison that turns when NOW() is a value of this variable, and so many ns later."""

    variable: str
    after: int


class Period(NamedTuple):
    """What is read of the date: a minute, an hour, a day, a month or a year, of NOW() and so many ns more."""

    part: str
    ahead: int


@dataclass(frozen=True, slots=True)
class Clock:
    """All that a query reads of the clock."""

    turnings: frozenset[Turning] = frozenset()
    periods: frozenset[Period] = frozenset()
    foreseen: bool = True  # there is nothing else


class Compared(NamedTuple):
    """`?variable operator NOW() - after`, in ns; `text` is how the query says it, without prefixes."""

    variable: str
    operator: str
    after: int
    text: str


class _Sum(NamedTuple):
    """`now` times NOW(), `sign` times the variable, and a duration."""

    now: int = 0
    sign: int = 0
    variable: str = ""
    length: int = 0

    def plus(self, other: _Sum, sign: int) -> _Sum | None:
        if self.sign and other.sign:
            return None
        return _Sum(
            self.now + sign * other.now,
            self.sign + sign * other.sign,
            self.variable or other.variable,
            self.length + sign * other.length,
        )


def clock_of(sparql: str) -> Clock | None:
    """What a query reads of the clock; None where that is nothing."""
    if "NOW" not in sparql.upper():
        return None
    found = list(tokens(sparql))
    places = [place for place, token in enumerate(found) if token.is_word("NOW")]
    return _Reading(found).clock(places) if places else None


def compared(sparql: str) -> tuple[Compared, ...] | None:
    """What the FILTERs of a query compare with NOW(), where they do nothing else; all of it must be true."""
    if "FILTER" not in sparql.upper():
        return ()
    reading = _Reading(list(tokens(sparql)))
    try:
        return tuple(reading.filters())
    except NotUnderstood:
        return None


class _Reading:
    """One walk over a query's terminals."""

    def __init__(self, found: list[Token]) -> None:
        self._found = found
        self._place = 0
        self._names: dict[str, _Sum] = {}  # variables that stand for such a sum
        self._turnings: set[Turning] = set()
        self._periods: set[Period] = set()

    def clock(self, places: list[int]) -> Clock:
        foreseen = all(self._use(place) for place in places)
        return Clock(frozenset(self._turnings), frozenset(self._periods), foreseen)

    def _use(self, place: int) -> bool:
        """One place where the clock is read; false where it is not understood what for."""
        start = end = place
        while True:
            start, end = self._between(start, end)
            compared = self._comparison(start, end)
            if compared is not None:
                return self._turns(compared[0], compared[2])
            value = self._whole(start, end)
            if value is None:
                return False
            before, function = self._text(start - 1), self._function(start - 2)
            if before == "(" and self._text(end) == "AS":
                return function == "BIND" and self._stands_for(end + 1, value)
            if before != "(" or self._text(end) != ")":
                return False
            if function in _CONSTANT:
                return True
            part = self._beginning(start - 4, end + 1) if function == "STR" else PERIODS.get(function)
            if part is not None and not value.sign:
                self._periods.add(Period(part, value.length))
                return True
            if function and function not in _SAME:
                return False
            start, end = start - 1 - bool(function), end + 1

    def _beginning(self, before: int, place: int) -> str | None:
        """What is cut off a date as a text: `STRBEFORE(STR(NOW()), "T")`, or `SUBSTR(STR(NOW()), 1, 10)`."""
        function = self._function(before)
        rest = [self._text(at).strip("\"'") for at in range(place, place + 6)]
        if function == "STRBEFORE" and rest[:3] == [",", "T", ")"]:
            return "day"
        if function == "SUBSTR" and rest[:3] == [",", "1", ","] and rest[4] == ")":
            return _BEGINNINGS.get(rest[3])
        return None

    def _between(self, start: int, end: int) -> tuple[int, int]:
        """The operands and operators around, as far as `&&`, `||`, a comma or a bracket of others."""
        depth = 0
        while start and not (depth == 0 and self._ends(start - 1, "(")):
            start -= 1
            depth += {")": 1, "(": -1}.get(self._text(start), 0)
        depth = 0
        while end < len(self._found) and not (depth == 0 and self._ends(end, ")")):
            depth += {"(": 1, ")": -1}.get(self._text(end), 0)
            end += 1
        return start, end

    def _ends(self, place: int, bracket: str) -> bool:
        token = self._found[place]
        return token.text in {"&&", "||", ",", "{", "}", ";", bracket} or token.is_word("AS", "BY", "FILTER")

    def _text(self, place: int) -> str:
        if not 0 <= place < len(self._found):
            return ""
        token = self._found[place]
        return token.text.upper() if token.kind == "word" else token.text

    def _function(self, place: int) -> str:
        """What stands before a bracket, in upper case; empty where that is no function."""
        if place < 0:
            return ""
        token = self._found[place]
        if token.kind == "word":
            return "" if token.is_word(*_NO_FUNCTIONS) else token.text.upper()
        if token.kind in {"iri", "pname"}:
            return f"XSD:{re.split('[:#]', token.text.rstrip('>'))[-1].upper()}"
        return ""

    def _stands_for(self, place: int, value: _Sum) -> bool:
        name = self._found[place].text if place < len(self._found) else ""
        shows_all = any(
            self._text(at) == "*" and self._text(at - 1) in _SHOWS for at in range(len(self._found))
        )
        if name in self._names or shows_all:
            return False
        self._names[name] = value
        return all(
            self._use(at) for at, token in enumerate(self._found) if token.text == name and at != place
        )

    # --- comparisons and sums ---------------------------------------------------------------------------------------

    def _turns(self, left: _Sum, right: _Sum) -> bool:
        found = left.plus(right, -1)
        if found is None:
            return False
        if not found.now:
            return True  # it does not matter what the time is
        if abs(found.now) != 1 or found.sign != -found.now:
            return False
        self._turnings.add(Turning(found.variable, -found.now * found.length))
        return True

    def _comparison(self, start: int, end: int) -> tuple[_Sum, str, _Sum] | None:
        self._place = start
        left = self._sum(end)
        operator = self._text(self._place)
        if left is None or operator not in _COMPARE or self._place >= end:
            return None
        self._place += 1
        right = self._sum(end)
        return None if right is None or self._place != end else (left, operator, right)

    def _whole(self, start: int, end: int) -> _Sum | None:
        self._place = start
        found = self._sum(end)
        return found if self._place == end else None

    def _sum(self, end: int) -> _Sum | None:
        found = self._term(end)
        while found is not None and self._place < end and self._text(self._place) in {"+", "-"}:
            sign = 1 if self._text(self._place) == "+" else -1
            self._place += 1
            more = self._term(end)
            found = None if more is None else found.plus(more, sign)
        return found

    def _term(self, end: int) -> _Sum | None:
        place = self._place
        if place >= end:
            return None
        token = self._found[place]
        self._place += 1
        if token.kind == "variable":
            return self._names.get(token.text, _Sum(sign=1, variable=token.text[1:]))
        if _is_duration(self._found, place):
            self._place += 2
            length = nanoseconds(token.text.strip("\"'"))
            return None if length is None else _Sum(length=length)
        if self._text(place) == "NOW":
            self._place += 2
            return _Sum(now=1)
        if self._function(place) in _SAME:
            self._place += 1
        elif token.text != "(":
            return None
        found = self._sum(end)
        if self._text(self._place) != ")":
            return None
        self._place += 1
        return found

    # --- FILTERs ----------------------------------------------------------------------------------------------------

    def filters(self) -> Iterator[Compared]:
        """What they compare with NOW().  Raises NotUnderstood where there is more in them."""
        for place, token in enumerate(self._found):
            if token.is_word("FILTER"):
                yield from self._all_of(place + 1, self._closing(place + 1) + 1)

    def _closing(self, place: int) -> int:
        """Where the bracket that opens here is closed; the place itself where none does."""
        depth, end = 0, place
        while end < len(self._found):
            depth += {"(": 1, ")": -1}.get(self._text(end), 0)
            if depth == 0:
                return end
            end += 1
        raise NotUnderstood("a bracket is not closed")

    def _all_of(self, start: int, end: int) -> Iterator[Compared]:
        """Comparisons that are joined by `&&`, some of them in brackets."""
        while start < end:
            behind = start
            while behind < end and self._text(behind) != "&&":
                behind = self._closing(behind) + 1
            if self._text(start) == "(" and self._closing(start) == behind - 1:
                yield from self._all_of(start + 1, behind - 1)
            else:
                yield self._compared(start, behind)
            start = behind + 1

    def _compared(self, start: int, end: int) -> Compared:
        found = self._comparison(start, end)
        sum_ = None if found is None else found[0].plus(found[2], -1)
        if found is None or sum_ is None or abs(sum_.now) != 1 or sum_.sign != -sum_.now:
            raise NotUnderstood("no comparison of a time with NOW()")
        operator = found[1] if sum_.sign > 0 else TURNED.get(found[1], "")
        if operator not in TURNED:
            raise NotUnderstood("another comparison")
        return Compared(sum_.variable, operator, -sum_.now * sum_.length, self._in_full(start, end))

    def _in_full(self, start: int, end: int) -> str:
        """What stands there; the names in it are those of XML Schema."""
        found = ""
        for token in self._found[start:end]:
            is_name = token.kind in {"iri", "pname"}
            name = re.split("[:#]", token.text.rstrip(">"))[-1]
            text = f"<http://www.w3.org/2001/XMLSchema#{name}>" if is_name else token.text
            found += text if found.endswith("^^") or text == "^^" else f" {text}"
        return subtracted(found)


def nanoseconds(text: str) -> int | None:
    """How long a duration is; None where it has months, or is finer than a clock."""
    found = _DURATION.fullmatch(text)
    if found is None or text[-1] in "PT":
        return None
    sign, days, hours, minutes, seconds, part = found.groups(default="0")
    whole = ((int(days) * 24 + int(hours)) * 60 + int(minutes)) * 60 + int(seconds)
    length = whole * 10**9 + int(f"{part:0<9}")
    return -length if sign == "-" else length


def _is_duration(found: Sequence[Token], place: int) -> bool:
    """Whether the constant of a duration begins here: a string, `^^`, and its datatype."""
    if place + 2 >= len(found) or found[place].kind != "string" or found[place + 1].text != "^^":
        return False
    return re.split("[:#>]", found[place + 2].text.rstrip(">"))[-1] in _TYPES


def subtracted(sparql: str) -> str:
    """The text with constant durations subtracted that were added.

    Oxigraph puts the parts of a sum into an order of its own, and knows no duration with a time added to it: whether
    `?seen + "PT5M"^^xsd:duration` has a value depends on the variable's name.
    """
    if _ADDED.search(sparql) is None:
        return sparql
    found = list(tokens(sparql))
    changes = []
    for place, token in enumerate(found[:-1]):
        if token.text == "+" and _is_duration(found, place + 1):
            text = found[place + 1].text
            quote = text[: len(text) - len(text.lstrip(text[0]))]
            inner = text[len(quote) : -len(quote)]
            turned = inner[1:] if inner.startswith("-") else f"-{inner}"
            changes.append((token.start, found[place + 1].end, f"- {quote}{turned}{quote}"))
    return splice(sparql, changes)
