"""Python values that remember the literal they were read from.

Some literals say more than Python's types can: a time has nanoseconds, a date has a time zone.  The classes here behave
like their base types, but an instance that is bound to a variable becomes its original literal again.  Comparisons and
arithmetic use the Python value only, and a value that is computed from an instance has no literal.
"""

from __future__ import annotations

import sqlite3
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, ClassVar, Self, SupportsIndex

from pyoxigraph import Literal, NamedNode

from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import INTEGER_DATATYPES

from .lexical import to_lexical_form


class ValueWithOriginalLiteral:
    """A Python value that remembers in `term` the RDF literal it was read from, or None if it was computed."""

    DATATYPES: ClassVar[frozenset[str]]
    """The declared datatypes for which the original lexical form is used."""

    term: Literal | None = None

    def with_term(self, term: Literal | None) -> Self:
        """Attach the original literal to this new value, and return the value."""
        self.term = term
        return self

    def to_plain(self) -> object:
        """Return the value as an instance of its base type."""
        raise NotImplementedError

    def lexical(self, datatype: str | None) -> tuple[str, str]:
        """Return the lexical form and datatype IRI for writing this value as an RDF literal.

        The original literal's form is used if `datatype` is None or fits it. Otherwise `to_lexical_form` converts the
        value.
        """
        if self.term is not None and (datatype is None or datatype in self.DATATYPES):
            return self.term.value, datatype or self.term.datatype.value
        return to_lexical_form(self, datatype)

    @property
    def value(self) -> str:
        """The lexical form, as in a `Literal`."""
        return self.lexical(None)[0]

    @property
    def datatype(self) -> NamedNode:
        """The datatype, as in a `Literal`."""
        return NamedNode(self.lexical(None)[1])

    def __conform__(self, protocol: type[sqlite3.PrepareProtocol]) -> object:
        # sqlite3 looks up its adapters by the exact type, and calls this method if it finds none.
        plain = self.to_plain()
        return sqlite3.adapt(plain, protocol, plain)

    def __reduce_ex__(self, protocol: SupportsIndex) -> tuple[Any, ...]:
        # The base types leave instance attributes out of copies and pickles.
        reduced = super().__reduce_ex__(protocol)
        return reduced[0], reduced[1], {"term": self.term}


class ExactDateTime(ValueWithOriginalLiteral, datetime):
    """A datetime that remembers its RDF literal, which is more precise than a microsecond or an xsd:dateTimeStamp."""

    DATATYPES = frozenset({XSD + "dateTime", XSD + "dateTimeStamp"})

    def to_plain(self) -> datetime:
        """Implement `ValueWithOriginalLiteral`."""
        return datetime.combine(self.date(), self.timetz())


class ExactTime(ValueWithOriginalLiteral, time):
    """A time that remembers its RDF literal, because the literal is more precise than a microsecond."""

    DATATYPES = frozenset({XSD + "time"})

    def to_plain(self) -> time:
        """Implement `ValueWithOriginalLiteral`."""
        return datetime.combine(date.min, self).timetz()


class ExactDate(ValueWithOriginalLiteral, date):
    """A date that remembers its RDF literal, because the literal has a time zone that Python's date cannot hold."""

    DATATYPES = frozenset({XSD + "date"})

    def to_plain(self) -> date:
        """Implement `ValueWithOriginalLiteral`."""
        return date.fromordinal(self.toordinal())


class ExactDuration(ValueWithOriginalLiteral, timedelta):
    """A timedelta that remembers its RDF literal, which is more precise than a microsecond or is an xsd:duration."""

    DATATYPES = frozenset({XSD + "dayTimeDuration", XSD + "duration"})

    def to_plain(self) -> timedelta:
        """Implement `ValueWithOriginalLiteral`."""
        return timedelta(self.days, self.seconds, self.microseconds)


class ExactInteger(ValueWithOriginalLiteral, int):
    """An int read from a derived datatype, such as xsd:int, whereas a plain int is bound as an xsd:integer."""

    DATATYPES = INTEGER_DATATYPES

    def to_plain(self) -> int:
        """Implement `ValueWithOriginalLiteral`."""
        return int(self)


class ExactDecimal(ValueWithOriginalLiteral, Decimal):
    """A Decimal read from a literal that is too large or too precise for Oxigraph's arithmetic.

    It is bound as its original literal, whereas a plain Decimal of that value may be bound as a double.
    """

    DATATYPES = frozenset({XSD + "decimal"})

    def to_plain(self) -> Decimal:
        """Implement `ValueWithOriginalLiteral`."""
        return Decimal(self)


class ExactFloat(ValueWithOriginalLiteral, float):
    """A float read from an xsd:float. It is bound as its original literal, whereas a plain float is an xsd:double."""

    DATATYPES = frozenset({XSD + "float"})

    def to_plain(self) -> float:
        """Implement `ValueWithOriginalLiteral`."""
        return float(self)
