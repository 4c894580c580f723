"""The guard measures a query's shape instead of its text, and must reach the same verdict."""

from __future__ import annotations

import random

import pytest

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import QueryTooComplex
from triplewire.broker.sparql.guard import ComplexityMeter, check_query_limits

pytestmark = pytest.mark.slow

LIMITS = LimitsConfig(nesting=4, operators=4, joins=4)
DECLARATIONS = "PREFIX : <http://example.org/> PREFIX ex: <urn:ex:> PREFIX relative: <a/> "
NAMES = (":", ":a", "ex:a.b", "ex:a-1", "relative:a", "undeclared:a", "_:b", "?v", "<urn:a>", "'text'")
WORDS = ("FILTER", "OPTIONAL", "UNION", "VALUES", "a", "true")


def is_accepted(check, *arguments):
    try:
        check(*arguments)
    except QueryTooComplex:
        return False
    return True


def assert_same_verdict(text):
    expected = is_accepted(ComplexityMeter(LIMITS).measure_and_check_limits, text)
    assert is_accepted(check_query_limits, text, LIMITS) == expected, text
    return expected


def generate_texts(count):
    generator = random.Random(1)
    for _ in range(count):
        tokens = generator.choices([*NAMES, *WORDS, *"(){}[].;,/|*<>", "^^", "&&"], k=12)
        yield f"{DECLARATIONS}ASK {{ " + "".join(token + generator.choice(["", " "]) for token in tokens)


def test_shape_with_expanded_names_gets_the_same_verdict_as_the_text():
    assert set(map(assert_same_verdict, generate_texts(1000))) == {True, False}
