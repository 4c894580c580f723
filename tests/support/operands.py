"""Terms of all kinds in SPARQL's syntax, with the edge cases of each. None is an unbound variable."""

from __future__ import annotations


def typed(datatype, texts):
    return [f"'{text}'^^xsd:{datatype}" for text in texts.split()]


NUMBERS = [
    *typed("integer", "0 1 -1 3 16777217 1000000000 1000000001 9007199254740993"),
    *typed("integer", "9223372036854775807 -9223372036854775808 99999999999999999999 x"),
    *typed("decimal", "0 1 0.1 -2.5 0.000000000000000001 0.0000000000000000001 0.333333333333333333"),
    *typed("decimal", "999999999.999999999 100000000000000000000.5 170141183460469231731.687303715884105727"),
    *typed("double", "0 -0 1 0.1 -2.5 9007199254740992 1e22 1e-7 1.7976931348623157e308 5e-324 INF -INF NaN"),
    *typed("float", "0 -0 1 0.1 16777216 3.4e38 1e-45 INF NaN"),
    *typed("int", "3"),
    *typed("byte", "300"),
]
TIMES = [
    *typed("dateTime", "2026-05-04T10:00:00Z 2026-05-04T12:00:00+02:00 2026-05-04T10:00:00 2026-05-06T10:00:00"),
    *typed("dateTime", "2026-05-04T10:00:00.000000001Z 2026-05-03T24:00:00Z 2026-05-04T00:00:00Z 2026-02-30T00:00:00Z"),
    *typed("dateTime", "-0001-01-01T00:00:00Z 12026-01-01T00:00:00Z"),
    *typed("date", "2026-05-04 2026-05-05 2026-05-04Z 2026-05-04+14:00 2026-05-03-10:00"),
    *typed("time", "10:00:00 10:00:00Z"),
    *typed("duration", "PT1H P1M"),
    *typed("dayTimeDuration", "PT60M"),
    *typed("gYear", "2026"),
    *typed("dateTimeStamp", "2026-05-04T10:00:00Z"),
]
OTHERS = [
    *("''", "'1'", "'a'", "'B'", "'\uffff'", "'\U0001f600'", "'a'@en", "'b'@en", "'a'@de", "''@en", "'a'@en--rtl"),
    *("true", "false", "'maybe'^^xsd:boolean", "'a'^^:unit", "'b'^^:unit", "'a'^^xsd:anyURI"),
    *(":a", ":b", "_:a", "_:b", "<<( :a :p 1 )>>", "<<( :a :p 1.0 )>>", None),
]
TERMS = [*NUMBERS, *TIMES, *OTHERS]
