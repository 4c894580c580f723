"""Random terms of all datatypes, which often tie or nearly tie, and are sometimes invalid or out of range."""

from __future__ import annotations

from decimal import Decimal

from triplewire.broker.values.namespaces import XSD

ZONES = ["", "", "Z", "+01:00", "-01:00", "+14:00", "-14:00", "-03:30", "+14:01"]
YEARS = ["2026", "2026", "2026", "2024", "0000", "-0001", "12026", "5000000000000", "6000000000000", "026"]
MONTHS = ["01", "02", "02", "03", "12", "13"]
DAYS = ["01", "02", "28", "29", "31"]
CLOCKS = ["00:00:00", "01:00:00", "23:00:00", "24:00:00", "10:00:00.5", "10:00:00.000000000000000001", "10:00:60"]
TIME_TEMPLATES = {
    "dateTime": "{year}-{month}-{day}T{clock}{zone}",
    "dateTimeStamp": "{year}-{month}-{day}T{clock}{zone}",
    "date": "{year}-{month}-{day}{zone}",
    "time": "{clock}{zone}",
    "gYear": "{year}{zone}",
    "gYearMonth": "{year}-{month}{zone}",
    "gMonth": "--{month}{zone}",
    "gMonthDay": "--{month}-{day}{zone}",
    "gDay": "---{day}{zone}",
}
SPECIAL_NUMBERS = [
    *["0", "-0", "1", "0.1", "NaN", "INF", "-INF", "1e-45", "7e-46", "1e-400", "7.038531e-26", "3.4028235e38", "1e39"],
    *["9223372036854775807", "9223372036854775808", "-9223372036854775808", "0.1234567890123456789", "n/a", ""],
    *["170141183460469231731", "170141183460469231732", "16777217", "9007199254740993"],
]
NUMBER_TYPES = ["integer", "decimal", "double", "float"]
TEXTS = ["", "a", "B", "a b", "5", "10", "true", "\\u0000", "\\u0001", "\xe9", "\uffee", "\U0001f600"]
SUFFIXES = [
    *["", "", "@en", "@de", "@en-gb", "@en--ltr", "@en--rtl", "@de--rtl", "@en-gb--ltr"],
    *["^^<http://a>", "^^<urn:a>", f"^^<{XSD}anyURI>", f"^^<{XSD}token>", f"^^<{XSD}boolean>"],
]


def typed(text, datatype):
    return f'"{text}"^^<{XSD}{datatype}>'


def draw_number(rng):
    if rng.random() < 0.4:
        return typed(rng.choice(SPECIAL_NUMBERS), rng.choice([*NUMBER_TYPES, "byte"]))
    value = Decimal(rng.choice([64, -64, 2**24 + 1, 2**53 + 1])) / rng.choice([1, 3, 10])
    rounded = Decimal(f"{value:.{rng.choice([5, 6, 7, 8, 14, 15, 16, 17])}e}")
    return typed(f"{rounded.normalize():f}", rng.choice(NUMBER_TYPES))


def draw_time(rng):
    datatype = rng.choice([*TIME_TEMPLATES, "dateTime", "date"])
    fields = {"year": YEARS, "month": MONTHS, "day": DAYS, "clock": CLOCKS, "zone": ZONES}
    text = TIME_TEMPLATES[datatype].format(**{name: rng.choice(values) for name, values in fields.items()})
    return typed(text, datatype)


def draw_duration(rng):
    months = rng.choice(["", "", "1M", "2M", "1Y", "12M", "400Y", "9999999999999Y", "999999999999999999Y"])
    days = rng.choice(["", "", "1D", "30D", "31D", "59D", "61D", "365D", "366D", "146097D", "9999999999999999D"])
    seconds = rng.choice(["", "", "T24H", "T0.5S", "T0S", "T0.0000000000000000001S"])
    datatype = rng.choice(["duration", "duration", "dayTimeDuration", "yearMonthDuration"])
    return typed(f"{rng.choice(['', '-'])}P{months}{days}{seconds}", datatype)


def draw_text(rng):
    return f'"{rng.choice(TEXTS)}"{rng.choice(SUFFIXES)}'


def draw_other(rng):
    triple = f"<<( <urn:{rng.choice('ab')}> <urn:{rng.choice('pq')}> {draw_term(rng)} )>>"
    return rng.choice(["true", "false", "<urn:a>", "<urn:ab>", "<http://b>", "[]", triple])


KINDS = [draw_number, draw_number, draw_time, draw_time, draw_duration, draw_text, draw_other]


def draw_term(rng):
    """Return the text of a term, which INSERT DATA accepts as an object."""
    return rng.choice(KINDS)(rng)


def draw_terms(rng, count):
    """Return terms of any kinds, or, so that they are close to each other, of one kind."""
    draw = rng.choice([draw_term, rng.choice(KINDS)])
    return [draw(rng) for _ in range(count)]
