"""Giving integers and times a derived datatype at random, so that any test also covers those."""

from __future__ import annotations

import re

from pyoxigraph import Literal, NamedNode

XSD = "http://www.w3.org/2001/XMLSchema#"
_RANGES = {
    "integer": (-(2**63), 2**63 - 1),
    "long": (-(2**63), 2**63 - 1),
    "int": (-(2**31), 2**31 - 1),
    "short": (-(2**15), 2**15 - 1),
    "unsignedByte": (0, 255),
    "nonNegativeInteger": (0, 2**63 - 1),
    "negativeInteger": (-(2**63), -1),
}


def choose_integer_type(value, random):
    """Return the name of a datatype that has an integer."""
    return random.choice([name for name, (low, high) in _RANGES.items() if low <= value <= high] or ["integer"])


def retype_at_random(term, random):
    """Return a term with the same value. An integer, or a time with a zone, probably has a derived datatype."""
    if not isinstance(term, Literal):
        return term
    if term.datatype.value == f"{XSD}integer" and re.fullmatch("[+-]?[0-9]+", term.value):
        name = choose_integer_type(int(term.value), random)
    elif term.datatype.value == f"{XSD}dateTime" and re.search("(Z|[+-]..:..)$", term.value):
        name = random.choice(["dateTime", "dateTimeStamp", "dateTimeStamp"])
    else:
        return term
    return Literal(term.value, datatype=NamedNode(XSD + name))


def to_base_term(term):
    """Undo `retype_at_random`."""
    name = term.datatype.value.removeprefix(XSD) if isinstance(term, Literal) else ""
    if name in _RANGES or name == "byte":
        return Literal(term.value, datatype=NamedNode(f"{XSD}integer"))
    return Literal(term.value, datatype=NamedNode(f"{XSD}dateTime")) if name == "dateTimeStamp" else term
