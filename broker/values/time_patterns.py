"""The compiler of date patterns such as `dd.MM.yyyy HH:mm:ss`, for inputs and for the import without Spark.

The letters are those of Java and Spark. `strptime` is unsuitable: it accepts one digit in a two-digit field, ignores
PM after `%H`, and drops nanoseconds.

The import must read a text exactly as Spark does, so that both of its engines write the same quads. An input has no
second engine, and is more lenient. `PatternRules` describes the differences.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import timedelta
from itertools import groupby

from .times import OFFSET_REGEX, ParsedTime, build_time
from .zones import MAX_OFFSET, MAX_XSD_OFFSET, parse_offset


@dataclass(frozen=True, slots=True)
class PatternRules:
    """The options in which inputs and the import interpret a pattern differently.

    Attributes:
        first_year: The first of the hundred years that `yy` can mean.
        max_offset: The largest offset from UTC.
        is_spelling_exact: Whether a text must match the pattern's whitespace, digit counts and offset format exactly.
        is_clock_exact: Whether `hh` always counts from 1 to 12, and `HH` from 0 to 24. Otherwise they are alike, and
            only the presence of AM or PM decides.
    """

    first_year: int
    max_offset: timedelta
    is_spelling_exact: bool
    is_clock_exact: bool


INPUT_RULES = PatternRules(1969, MAX_OFFSET, is_spelling_exact=False, is_clock_exact=False)  # 1969 as in POSIX
IMPORT_RULES = PatternRules(2000, MAX_XSD_OFFSET, is_spelling_exact=True, is_clock_exact=True)

_TOKEN_PATTERN = re.compile(r"'(?:[^']|'')*'|([A-Za-z])\1*|.", re.DOTALL)
# For each letter: its field, and the most letters that the field can have.
_FIELD_BY_LETTER = {
    **dict.fromkeys("yu", ("year", 9)),
    "M": ("month", 9),
    "d": ("day", 2),
    **dict.fromkeys("Hhk", ("hour", 2)),
    "m": ("minute", 2),
    "s": ("second", 2),
    "S": ("fraction", 9),
    "a": ("marker", 9),
    **dict.fromkeys("Xx", ("offset", 3)),
    "Z": ("offset", 1),
}
# The time that `DatePattern.example` shows. Its fields all differ, so that a reader can tell them apart.
_EXAMPLE_BY_FIELD = {"year": "2011", "month": "02", "day": "03", "hour": "04", "minute": "05", "second": "06"}
_EXAMPLE_BY_FIELD |= {"marker": "AM", "offset": "Z"}
# A field means nothing without the next larger one.
_REQUIRED_FIELDS = {
    "marker": ("hour", "a needs the hour (hh)"),
    "minute": ("hour", "the minute (mm) needs the hour (HH)"),
    "second": ("minute", "the second (ss) needs the minute (mm)"),
    "fraction": ("second", "a fraction (SSS) needs the second (ss)"),
}
_MONTH_NAMES = "january february march april may june july august september october november december".split()  # noqa: SIM905 - shorter than a list
_MONTH_BY_ABBREVIATION = {name[:3]: number for number, name in enumerate(_MONTH_NAMES, 1)}
_OFFSET_MINUTES_REGEXES = ("(?:[0-9]{2})?", "[0-9]{2}", ":[0-9]{2}")  # for one, two and three letters
_NOON = 12


def split_pattern(pattern: str) -> list[str]:
    """Split a pattern into runs of one letter, quoted texts with their quotes, and other single characters."""
    return [match[0] for match in _TOKEN_PATTERN.finditer(pattern)]


def unquote_token(token: str) -> str:
    """Return the text that a token without pattern letters stands for. Two quotes in a row are one quote."""
    if len(token) == 1:
        return token
    return token[1:-1].replace("''", "'") or "'"


def describe_likely_mistake(pattern: str, rules: PatternRules, *, is_local_time_utc: bool = False) -> str:
    """Return a warning about a part of a pattern that is probably a mistake, or an empty string if there is none."""
    tokens = split_pattern(pattern)
    letters = {token[0] for token in tokens}
    if "h" in letters and "a" not in letters:
        if rules.is_clock_exact:
            return "without a (AM or PM), hh reads 12:30 as 00:30 and refuses later hours; write HH for 0 to 23"
        return "without a (AM or PM), the hour counts from 0 to 23; write HH for that"
    if "'Z'" in tokens and letters.isdisjoint("XxZzOV") and not is_local_time_utc:
        return "'Z' in quotes is only text, so the time counts as local; write X to read it as UTC"
    return ""


class DatePattern:
    """A compiled date pattern. Missing fields default to those of 1970-01-01T00:00:00.

    Attributes:
        text: The pattern as it was written.
        example: A fixed time, formatted with this pattern. It may not match the pattern if `is_spelling_exact` is set.

    Raises:
        ValueError: The pattern has unknown letters, or a field twice.
    """

    def __init__(self, text: str, rules: PatternRules) -> None:
        self.text = text
        self._rules = rules
        self._tokens = split_pattern(text)
        self._letters_by_field = _list_fields(self._tokens)
        self._has_12_hour_field = self._letters_by_field.get("hour", "").startswith("h")
        examples = [_format_example(token) for token in self._tokens]
        self.example = "".join(examples)
        parts = []
        for index, token in enumerate(self._tokens):
            if not _is_field(token):
                parts += [_translate_character(character, rules) for character in examples[index]]
                continue
            field = _FIELD_BY_LETTER[token[0]][0]
            regex = _build_exact_regex(field, token)
            if not rules.is_spelling_exact:
                regex = _relax_regex(regex, field, token, "".join(examples[:index]), "".join(examples[index + 1 :]))
            parts.append(f"(?P<{field}>{regex})")
        # Consecutive spaces share one repeat, so that a mismatch takes linear time.
        merged_parts = [r"\s+" if part == r"\s" else "".join(run) for part, run in groupby(parts)]
        self._regex = re.compile("".join(merged_parts), re.IGNORECASE)

    def check_determines_time(self) -> None:
        """Raise `ValueError` unless the pattern has a whole date, and each text can be read in only one way."""
        fields = self._letters_by_field.keys()
        if not fields >= {"year", "month", "day"}:
            raise ValueError("a pattern needs the year (yyyy), the month (MM) and the day (dd)")
        for field, (required, problem) in _REQUIRED_FIELDS.items():
            if field in fields and required not in fields:
                raise ValueError(problem)
        for _, run in groupby(self._tokens, lambda token: _is_field(token) and _format_example(token).isdigit()):
            short = [token for token in run if token in {"M", "d", "H", "h", "k", "m", "s"}]
            if len(short) > 1:
                raise ValueError(f"without a separator, it is unknown where {short[0]} ends and {short[1]} begins")

    def parse(self, text: str) -> ParsedTime | None:
        """Parse a time. Return None if the text does not match the pattern, or its date or time is invalid."""
        match = self._regex.fullmatch(text)
        if match is None:
            return None
        get_field = match.groupdict().get
        rules = self._rules
        year_text = get_field("year", "1970")
        year = int(year_text)
        if len(year_text) == len("yy"):
            year = rules.first_year + (year - rules.first_year) % 100
        month_text = get_field("month", "1")
        hour = int(get_field("hour", 0))
        marker = get_field("marker")
        offset = get_field("offset")
        try:
            month = int(month_text) if month_text.isdigit() else _MONTH_BY_ABBREVIATION[month_text[:3].lower()]
            if marker or self._has_12_hour_field:
                hour = self._convert_to_24_hours(hour, marker)
            day = year, month, int(get_field("day", 1))
            clock = hour, int(get_field("minute", 0)), int(get_field("second", 0))
            zone = parse_offset(offset, rules.max_offset) if offset else None
            return build_time(day, clock, get_field("fraction"), zone)
        except (KeyError, ValueError, OverflowError):
            return None

    def _convert_to_24_hours(self, hour: int, marker: str | None) -> int:
        """Return the hour of the day. Raise `ValueError` if the hour does not fit its letter or the marker."""
        is_pm = marker is not None and marker.upper() == "PM"
        counts_to_12 = self._has_12_hour_field
        if not self._rules.is_clock_exact:
            if marker is None:
                return hour
            counts_to_12 = 1 <= hour <= _NOON
        if counts_to_12:
            if not 1 <= hour <= _NOON:
                raise ValueError(f"the hour {hour} is not from 1 to 12")
            return hour % _NOON + (_NOON if is_pm else 0)
        if hour // _NOON != is_pm:
            raise ValueError(f"the hour {hour} is not {marker}")
        return hour


def _is_field(token: str) -> bool:
    return token[0].isascii() and token[0].isalpha()


def _list_fields(tokens: list[str]) -> dict[str, str]:
    """Return the letters of each field. Raise `ValueError` if letters are unknown, or a field is repeated."""
    letters_by_field: dict[str, str] = {}
    for letters in filter(_is_field, tokens):
        field, max_count = _FIELD_BY_LETTER.get(letters[0], ("", 0))
        if len(letters) > max_count:
            raise ValueError(
                f"{letters} is none of yyyy, yy, MM, MMM, MMMM, dd, HH, hh, a, mm, ss, SSS and XXX; "
                "put other text in 'quotes'"
            )
        if field in letters_by_field:
            hint = "; MM is the month, and mm the minute" if field in {"month", "minute"} else ""
            raise ValueError(f"the pattern has the {field} twice{hint}")
        letters_by_field[field] = letters
    return letters_by_field


def _format_example(token: str) -> str:
    if not _is_field(token):
        return unquote_token(token)
    field = _FIELD_BY_LETTER[token[0]][0]
    if field == "fraction":
        return "0" * len(token)
    if field == "month" and len(token) > len("MM"):
        return "Feb" if token == "MMM" else "February"  # noqa: S105 - no password
    example = _EXAMPLE_BY_FIELD[field]
    return example[-2:] if len(token) == len("yy") else example


def _translate_character(character: str, rules: PatternRules) -> str:
    return r"\s" if character.isspace() and not rules.is_spelling_exact else re.escape(character)


def _build_exact_regex(field: str, letters: str) -> str:
    """Build the regular expression for the texts that Spark accepts in a field."""
    count = len(letters)
    match field:
        case "year":
            return "[0-9]{2}" if count == len("yy") else "[0-9]{4}"
        case "month" if count > len("MM"):
            return "|".join(_MONTH_BY_ABBREVIATION if count == len("MMM") else _MONTH_NAMES)
        case "fraction":
            return f"[0-9]{{1,{count}}}"
        case "marker":
            return "AM|PM"
        case "offset" if letters == "Z":
            return "[+-][0-9]{4}"
        case "offset":
            return f"{'Z|' if letters[0] == 'X' else ''}[+-][0-9]{{2}}{_OFFSET_MINUTES_REGEXES[count - 1]}"
    return f"[0-9]{{{count},2}}"


def _relax_regex(regex: str, field: str, letters: str, before: str, after: str) -> str:
    """Adapt a field's regular expression to other spellings, given examples of the text before and after the field.

    A number may have fewer digits than letters only where that cannot change its meaning: not next to other digits, and
    not at the end of the text, which may have been cut off.
    """
    if field == "offset":
        return OFFSET_REGEX
    if field == "fraction":
        is_delimited = before.endswith((".", ",")) and not after[:1].isdigit()
        return "[0-9]{1,9}" if is_delimited else f"[0-9]{{{len(letters)}}}"
    if field in {"year", "marker"} or len(letters) > len("MM"):
        return regex
    is_delimited = bool(after) and not after[0].isdigit() and not before[-1:].isdigit()
    return "[0-9]{1,2}" if is_delimited else regex
