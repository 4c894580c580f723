"""Tests of the IRI patterns for Java, run with Python's `re`, which interprets them in the same way."""

from __future__ import annotations

import re

import pytest

from triplewire.clients.historic.execution.terms import (
    ABSOLUTE_IRI_PATTERN,
    INVALID_IPV6_HOST,
    INVALID_PERCENT_ESCAPE_PATTERN,
    prefix_guarantees_valid_iri,
)
from triplewire.clients.historic.lexical import IRI_PATTERN

IRI_SHAPE_REGEX = re.compile(ABSOLUTE_IRI_PATTERN.replace(r"\z", r"\Z"))
VALID_IRIS = (
    "http://e/x",
    "http://user:pw@e:80/a?b#c",
    "urn:x",
    "x:",
    "a+b.c-d:/p",
    "http://[::1]/",
    "http://[1:2:3:4:5:6:7:8]/x",
    "http://e/%41\u00e4\u65e5",
    "x:?q#f",
    "http://e?\ue000",
)
INVALID_IRIS = (
    "",
    "x",
    "1x:y",
    "//e/x",
    "http://e/ x",
    "http://e/<x>",
    "http://e/%4",
    "http://e/%zz",
    "http://[1]/",
    "http://[::1/",
    "http://[1:2:3:4:5:6:7:8:9]/",
    "http://e/x#a#b",
    'x:"',
    "x:\\",
    "http://e/\x00",
    "http://e/x\n",
)


@pytest.mark.parametrize("text", [*VALID_IRIS, *INVALID_IRIS])
def test_java_and_python_iri_regexes_accept_and_reject_the_same_texts(text):
    result = (
        bool(IRI_SHAPE_REGEX.search(text))
        and not re.search(INVALID_PERCENT_ESCAPE_PATTERN, text)
        and not re.search(INVALID_IPV6_HOST, text)
    )
    assert result == (text in VALID_IRIS)
    assert result == (re.fullmatch(IRI_PATTERN, text) is not None)


@pytest.mark.parametrize(
    ("text", "is_safe"),
    [
        ("http://e/", True),
        ("http://e/x/", True),
        ("urn:x", True),
        ("x:/a", True),
        ("http://e", False),
        ("http://", False),
        ("x:", False),
        ("urn:a:", False),
        ("http://[::1]/", False),
        ("", False),
        ("a", False),
    ],
)
def test_template_prefix_guarantees_a_valid_iri_only_if_it_extends_past_the_authority(text, is_safe):
    assert prefix_guarantees_valid_iri(text) == is_safe
