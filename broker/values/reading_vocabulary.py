"""The vocabulary in which an input's short form stores readings, and by which histories and alarm rules find them."""

from __future__ import annotations

import re
from typing import NamedTuple

_VALUE_PROPERTY_PATTERN = re.compile(r"<(.*[/#:])value>")


class ReadingVocabulary(NamedTuple):
    """The properties of a reading in one namespace. `reading` links the sensor to it, and the others describe it."""

    reading: str
    property: str
    value: str
    time: str
    unit: str


def build_vocabulary(base: str) -> ReadingVocabulary:
    """Return the properties that start with an IRI, or with a prefix such as `ex:`."""
    return ReadingVocabulary(*(base + name for name in ReadingVocabulary._fields))


def find_vocabulary(predicate: str) -> ReadingVocabulary | None:
    """Return the vocabulary whose `ex:value` is a predicate in angle brackets, or None for any other predicate."""
    match = _VALUE_PROPERTY_PATTERN.fullmatch(predicate)
    return None if match is None else build_vocabulary(match[1])


def is_quantity(predicate: str) -> bool:
    """Check whether the IRI of a predicate is that of `ex:property`, in any namespace."""
    return predicate.endswith(("/property", "#property", ":property"))
