"""Applies a mapping in Spark: all rules over one source in one pass, in Spark's own expressions.

Out come records (`records.py`), of good rows and of rejected ones.  Both go through the same shuffle, so that a row is read
once, whether or not it is broken.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from dataclasses import dataclass
from functools import reduce
from operator import and_, or_
from typing import Final

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F  # noqa: N812 - the name by which all know it

from triplewire.clients.historic.plan import Encoding, Join, Mapping, Reason, Reference, Rule, TermMap
from triplewire.clients.historic.sources.table import BLOCK, FAULT, FILE, PLACE, RAW, Table

from .cells import Flag, any_of
from .records import LINE, Record, record_of, records_of, rejected_record
from .statements import Said, as_line, statements
from .term_maps import Made, TermMaps
from .texts import SOUND, Texts

_OK: Final = "_ok"
_OPEN_QUOTE: Final = (
    "a quote is not closed where its cell ends; if cells have line ends, set multiline = true"
)


@dataclass(frozen=True, slots=True)
class Rows:
    """One source's rows with what was made of them: `_ok` beside the table's columns; `reasons` of a row that is not ok.

    `said` is what a good row says of each subject; `loose` are arrays of whole lines, where a row has many subjects.
    Unless `is_whole`, a row that is not ok says what its sound parts say.
    """

    table: Table
    frame: DataFrame
    reasons: Column
    why: Column
    joins: tuple[tuple[Rule, Join], ...]
    said: tuple[Record, ...]
    loose: tuple[Column, ...]
    is_whole: bool = True


def apply_rules(table: Table, mapping: Mapping) -> Rows:
    """The rules of one source on its rows.

    Raises:
        SourceError: a rule names a column that is not there.
    """
    maps = TermMaps(Texts(table), mapping.base_iri)
    rules = [rule for rule in mapping.rules if rule.source == table.source.name]
    steps = maps.texts.steps
    flags: dict[Hashable, Flag] = {}
    told_why: dict[int, tuple[list[Column], Column]] = {}
    groups: dict[tuple[Reference, ...], list[Column]] = {rule.given: [] for rule in rules}
    for rule in rules:
        given = _given(maps, rule)
        for key, (reason, flag) in _flags(maps, rule):
            if key not in flags:
                flags[key] = (reason, flag if given is None else given & flag)
                groups[rule.given].append(flags[key][1])
                if (text := maps.texts.known.get(("why", id(flag)))) is not None:
                    told_why.setdefault(id(flag), ([], text))[0].append(flags[key][1])
    is_whole = len(groups) == 1
    said: dict[TermMap, list[Said]] = {}
    loose: list[Column] = []
    for rule in rules:
        if rule.join is not None:
            continue
        given = _given(maps, rule)
        if not is_whole:
            sound = F.col(FAULT).isNull() & ~any_of(groups[rule.given])
            given = steps.put(SOUND, rule.given, sound if given is None else given & sound)
        one = Said(tuple(_parts(maps, rule)), given)
        if one.terms[0].many:
            loose.append(one.line())
        else:
            said.setdefault(rule.subject, []).append(one)
    ok, reasons = _judged(list(flags.values()))
    why = _why(table, [F.when(reduce(or_, some), text) for some, text in told_why.values()])
    told = tuple(statements(maps.made(subject).term, each, steps, subject) for subject, each in said.items())
    frame = steps.on(table.frame).withColumn(_OK, ok)
    joins = tuple((rule, rule.join) for rule in rules if rule.join is not None)
    return Rows(table, frame, reasons, why, joins, told, tuple(loose), is_whole)


def _why(table: Table, texts: list[Column]) -> Column:
    """Those of the texts that are not null, and what may help with a line that can't be read."""
    if table.source.format == "csv" and not table.source.multiline:
        texts = [*texts, F.when(F.col(FAULT) == Reason.BAD_LINE.value, _OPEN_QUOTE)]
    return F.array_distinct(F.array_compact(F.array(*texts)))


def records(rows: Rows) -> DataFrame:
    """Of good and of rejected rows, but for those of joins."""
    frame, ok = rows.frame, F.col(_OK)
    broken = rejected_record(rejected(rows.table.source.name, rows.reasons, rows.why))
    if len(rows.said) == 1 and not rows.loose and rows.is_whole:
        return frame.select(*rows.said[0].when(ok).otherwise(broken).columns(F.lit(1)))
    first, *others = rows.said or [
        rejected_record(F.lit(None))
    ]  # a row counts even where nothing is said of it
    said = [first.columns(ok.cast("int")), *[one.columns(F.lit(0)) for one in others]]
    arrays = [F.array(*[F.struct(*columns) for columns in said])]
    for lines in rows.loose:
        given = F.coalesce(lines, F.array().cast("array<string>"))
        arrays.append(F.transform(given, lambda line: F.struct(*record_of(line).columns(F.lit(0)))))
    rejected_row = F.array(F.struct(*broken.columns(F.lit(1))))
    if rows.is_whole:
        return frame.select(F.inline(F.when(ok, F.concat(*arrays)).otherwise(rejected_row)))
    return frame.select(F.inline(F.concat(*arrays, F.when(ok, F.array()).otherwise(rejected_row))))


def rejected(source: str, reasons: Column, why: Column | None = None) -> Column:
    """A row that makes no quads: a JSON object of where it stands, why, and its text."""
    if why is None:
        why = F.array().cast("array<string>")
    place = (F.lit(source).alias("source"), FILE, BLOCK, PLACE)
    return F.to_json(F.struct(*place, reasons.alias("reasons"), why.alias("why"), RAW))


def joined(rows: Rows, parents: dict[str, Table], base_iri: str) -> list[DataFrame]:
    """The quads of the rules with a join, each by a join of its own: good rows with the parent's rows."""
    return [_joined(rows, rule, join, parents[join.parent], base_iri) for rule, join in rows.joins]


def _parts(maps: TermMaps, rule: Rule) -> list[Made]:
    """What the row itself has of a quad: with a join the object is the other row's."""
    terms = (rule.subject, rule.predicate, None if rule.join else rule.object, rule.graph)
    return [maps.made(term) for term in terms if term is not None]


def _given(maps: TermMaps, rule: Rule) -> Column | None:
    """Whether a row has all that the rule is `given`; None where it asks for nothing."""
    if not rule.given:
        return None
    return maps.texts.once(("given", rule.given), lambda: reduce(and_, map(maps.is_given, rule.given)))


def _flags(maps: TermMaps, rule: Rule) -> list[tuple[Hashable, Flag]]:
    """What breaks a row by this rule, each with a key: rules share their columns, and so their flags."""
    made = _parts(maps, rule)
    broken = [flag for one in made for flag in one.broken]
    found: list[tuple[Hashable, Flag]] = [
        ((rule.given, reason, id(flag)), (reason, flag)) for reason, flag in broken
    ]
    if rule.required and (parts := [one for one in made if one.constant is None]):
        key = ("missing", rule.given, *[id(one) for one in parts])
        missing = maps.texts.once(key, lambda: _is_missing(parts, broken))
        found.append((key, (Reason.MISSING_VALUE, missing)))
    return found


def _judged(flags: list[Flag]) -> tuple[Column, Column]:
    """Whether a row is good, and if not, all reasons why."""
    fault = F.col(FAULT)
    if not flags:
        return fault.isNull(), F.array(fault)
    told = F.array_compact(F.array(*[F.when(flag, reason.value) for reason, flag in flags]))
    reasons = F.when(fault.isNotNull(), F.array(fault)).otherwise(F.array_sort(F.array_distinct(told)))
    return fault.isNull() & ~any_of([flag for _, flag in flags]), reasons


def _joined(rows: Rows, rule: Rule, join: Join, parent: Table, base_iri: str) -> DataFrame:
    """Keys and terms of the children, keys and objects of the parents, and where they agree a line."""
    own = TermMaps(Texts(rows.table), base_iri)
    terms = _parts(own, rule)
    given = _given(own, rule)
    keys = [own.texts.of(child, Encoding.NONE).text for child, _ in join.on]
    wanted = [*[_array(one).alias(f"term{n}") for n, one in enumerate(terms)], *_named("key", keys)]
    # The steps are made once more: their names are those of the rows' own, for other terms.
    good = rows.frame.where(F.col(_OK)).select(*rows.table.frame.columns)
    children = own.texts.steps.on(good).where(F.lit(True) if given is None else given).select(*wanted)
    parents = _objects(TermMaps(Texts(parent), base_iri), rule, join)
    pairs = (
        children.join(parents, [f"key{n}" for n in range(len(keys))]) if keys else children.crossJoin(parents)
    )
    made = [Made(F.col(f"term{n}"), many=True) for n in range(len(terms))]
    made.insert(2, Made(F.col("object"), many=True))
    lines = pairs.select(F.explode(as_line(made)).alias(LINE)).where(F.col(LINE).isNotNull())
    return records_of(lines)


def _objects(others: TermMaps, rule: Rule, join: Join) -> DataFrame:
    """Keys and objects of the parent's rows; a broken subject is passed over."""
    made = others.made(rule.object)
    keys = _named("key", [others.texts.of(key, Encoding.NONE).text for _, key in join.on])
    sound = F.col(FAULT).isNull() & ~any_of([flag for _, flag in made.broken])
    frame = others.texts.steps.on(others.texts.table.frame).where(sound)
    return frame.select(_array(made).alias("object"), *keys)


def _named(name: str, columns: list[Column]) -> list[Column]:
    return [column.alias(f"{name}{n}") for n, column in enumerate(columns)]


def _array(made: Made) -> Column:
    return made.term if made.many else F.array_compact(F.array(made.term))


def _is_missing(made: Sequence[Made], broken: Sequence[Flag]) -> Column:
    """Whether a part is null that nothing has broken."""
    missing = reduce(or_, [F.size(one.term) == 0 if one.many else one.term.isNull() for one in made])
    return missing & ~any_of([flag for _, flag in broken])
