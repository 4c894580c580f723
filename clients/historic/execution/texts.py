"""The texts of expressions as Spark's own: what a constant, a reference, a template or a lookup gives for a row.

A reference with `[*]` has many values: within a lambda it is `bound` to one of them, and no column can be made.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final, TypeVar

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F  # noqa: N812 - the name by which all know it
from pyspark.sql import types as T  # noqa: N812 - likewise

from triplewire.clients.historic.plan import (
    Constant,
    Encoding,
    Expression,
    Lookup,
    Moment,
    Number,
    Reading,
    Reason,
    Reference,
    Template,
    TermMap,
    references_in,
)
from triplewire.clients.historic.sources.table import Table, all_of, at_each

from .cells import Flag, Reader, Text, text_of
from .terms import encoded

# Each value takes six steps: the cell, what it is, its spelling, its digits or what a clock showed, the moment of that, its text.
TEXT: Final = 5
# One that is joined takes six more behind them.
JOINED: Final = 6
ENCODED: Final = 12
TERM: Final = 13
SOUND: Final = 14
LINES: Final = 15
_LONGEST: Final = 60
Kept = TypeVar("Kept")


class Steps:
    """Makes columns one step after the other, each from those before, so that what several rules need is made once."""

    def __init__(self) -> None:
        self._steps: list[dict[Hashable, tuple[str, Column]]] = [{} for _ in range(LINES + 1)]

    def put(self, step: int, key: Hashable, column: Column) -> Column:
        """The column of that key, which is this one if there is none yet."""
        known = self._steps[step]
        if key not in known:
            known[key] = (f"_{step}_{len(known)}", column)
        return F.col(known[key][0])

    def on(self, frame: DataFrame) -> DataFrame:
        """The frame with all columns; Spark leaves out those that nothing uses."""
        for step in self._steps:
            if step:
                frame = frame.select("*", *[column.alias(name) for name, column in step.values()])
        return frame


@dataclass(frozen=True)
class Texts:
    """Makes the texts of one source's rows.  What it made it knows: each piece of an expression is a call to Java."""

    table: Table
    steps: Steps = field(default_factory=Steps)
    bound: Mapping[Reference, Column] = field(default_factory=dict)
    known: dict[Hashable, Any] = field(default_factory=dict)

    def of(self, expression: Expression, encoding: Encoding, term: TermMap | None = None) -> Text:
        """The text of an expression; `term` is the map whose own it is, for the reading and the datatype."""
        if isinstance(expression, Constant):
            return Text(F.lit(expression.value), start=expression.value)
        if isinstance(expression, Lookup):
            return self.once(("lookup", expression), lambda: self._looked_up(expression))
        if isinstance(expression, Template):
            return self.once(("template", expression, encoding), lambda: self._filled(expression, encoding))
        reading = (term.reading if term is not None else None) or expression.reading
        datatype = term.datatype if term is not None and isinstance(term.datatype, str) else None
        if expression in self.bound:
            return Reader(datatype, self.table.later).read(self.bound[expression], T.VariantType(), reading)
        key = ("read", replace(expression, reading=reading), datatype)
        return self.once(key, lambda: self._columns(expression, reading, datatype))

    def once(self, key: Hashable, make: Callable[[], Kept]) -> Kept:
        """What is known by that key; made where nothing is yet."""
        if key not in self.known:
            self.known[key] = make()
        found: Kept = self.known[key]
        return found

    def cell(self, reference: Reference) -> tuple[Column, T.DataType, tuple[Flag, ...]]:
        """What a reference names; of one that is joined the texts of its parts."""
        if not reference.joined:
            return (*self.table.cell(reference), ())
        found = self._filled(Template(reference.joined), Encoding.NONE)
        return found.text, T.StringType(), found.broken

    def values(self, reference: Reference) -> Column:
        """All values of a reference with `[*]`, without nulls."""
        cell, type_ = self.table.cell(reference)
        if not isinstance(type_, T.VariantType):
            cell = F.to_variant_object(cell)
        values = F.array(cell)
        rest = reference.path[reference.path.index(None) :]
        for step in rest:
            values = all_of(values) if step is None else at_each(values, step)
        return F.filter(values, lambda value: value.isNotNull() & ~F.is_variant_null(value))

    def binding(self, reference: Reference, value: Column) -> Texts:
        """The same where the reference is this one value; what is made of that stands nowhere else."""
        return Texts(self.table, self.steps, {**self.bound, reference: value})

    def _filled(self, template: Template, encoding: Encoding) -> Text:
        pieces: list[Column] = []
        broken: list[Flag] = []
        for part in template.parts:
            if isinstance(part, str):
                pieces.append(F.lit(part))
                continue
            found = self.of(part, Encoding.NONE)
            pieces.append(self._encoded(part, found.text, encoding))
            broken += found.broken
        start = template.parts[0] if template.parts and isinstance(template.parts[0], str) else ""
        return Text(F.concat(*pieces) if pieces else F.lit(""), broken=tuple(broken), start=start)

    def _encoded(self, part: Reference | Lookup, text: Column, encoding: Encoding) -> Column:
        reading = part.reading if isinstance(part, Reference) else None
        if encoding is Encoding.NONE or isinstance(reading, Number):
            return text  # a number's canonical form needs nothing
        if isinstance(reading, Moment):
            return F.replace(text, F.lit(":"), F.lit("%3A"))  # and a moment's no more than this
        if references_in(part)[0] in self.bound:
            return encoded(text, encoding)
        key = ("encoded", part, encoding)
        return self.once(key, lambda: self.steps.put(ENCODED, key, encoded(text, encoding)))

    def _looked_up(self, lookup: Lookup) -> Text:
        found = self.of(lookup.of, Encoding.NONE)
        table = F.create_map(*[F.lit(text) for pair in lookup.table for text in pair])
        text = F.try_element_at(table, found.text)
        flag = (Reason.UNKNOWN_NAME, found.text.isNotNull() & text.isNull())
        why = _explained(lookup.of, found.text, T.StringType(), "is none of the names that the mapping has")
        self.known["why", id(flag[1])] = why
        return Text(text, broken=(*found.broken, flag))

    def _columns(self, reference: Reference, reading: Reading | None, datatype: str | None) -> Text:
        """A value read, with columns of its own for all that is used often."""
        value, type_, broken = self.cell(reference)
        place = (reference.name, reference.path, reference.joined, reference.missing)
        key = (*place, reading, datatype)
        # What is joined comes out of the last step of its parts.
        later = JOINED if reference.joined else 0
        value = self.steps.put(later, ("cell", *place), value)

        def keep(step: int, name: str, column: Column) -> Column:
            return self.steps.put(step + later, (name, *place), column)

        made = Reader(datatype, self.table.later, keep).read(value, type_, reading)
        text = self.steps.put(TEXT + later, ("text", *key), made.text)
        own = made.datatype
        if isinstance(own, Column):
            own = self.steps.put(TEXT + later, ("datatype", *key), own)
        flags = [(reason, self.steps.put(TEXT + later, (reason, *key), flag)) for reason, flag in made.broken]
        why = _explained(reference, value, type_, _expected(reading))
        self.known.update({("why", id(flag)): why for _, flag in flags})
        return Text(text, own, (*broken, *flags))


def _explained(reference: Reference, value: Column, type_: T.DataType, what: str) -> Column:
    """`t: '12,5' is no number with a decimal point`."""
    text = F.substring(text_of(value, type_), 1, _LONGEST)
    return F.concat(F.lit(f"{reference.name}: '"), text, F.lit(f"' {what}"))


def _expected(reading: Reading | None) -> str:
    """What a value is not that can't be read so."""
    if isinstance(reading, Number):
        mark = "point" if reading.decimal == "." else repr(reading.decimal)
        return f"is no number with a decimal {mark}"
    if not isinstance(reading, Moment):
        return "is no single value"
    forms = " or ".join(reading.formats) or "ISO 8601, as 2024-03-31T06:30:00"
    return f"is no time of the form {forms}" + (f", or never was in {reading.zone}" if reading.zone else "")
