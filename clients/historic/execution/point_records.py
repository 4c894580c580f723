"""Builds records (`records.py`) that hold a point of a history, as a line of TSV, in place of an observation's quads.

The terms are the very columns from which the quads would be joined, so a point has the key that its observation would
give it. Spark does not compute the columns that only the quads need.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from pyspark.sql import Column
from pyspark.sql import functions as F

from triplewire.clients.historic.point_mapping import SENSOR_PREDICATE, TIME_PREDICATE, VALUE_PREDICATE, PointMapping

from .records import LineFormat, SubjectQuadsColumns, parse_epoch_micros
from .statements import QuadColumns, strip_iri_brackets

_NUMBER_PATTERN: Final = '\t"([-+.0-9Ee]+)"'


def build_point_record(mapping: PointMapping, quads: Sequence[QuadColumns]) -> SubjectQuadsColumns | None:
    """Return the record with the point of the subject that has `quads`, or None if the subject is no observation."""
    quads_by_predicate = {(quad.terms[1].constant_term or "").strip("<>"): quad for quad in quads}
    if VALUE_PREDICATE not in quads_by_predicate:
        return None
    objects = {predicate: quad.terms[2].term for predicate, quad in quads_by_predicate.items()}
    key = [objects[predicate] for predicate in mapping.key_predicates]
    time = F.substring_index(F.substring_index(objects[TIME_PREDICATE], '"', 2), '"', -1)
    cells = [*key, time, objects[VALUE_PREDICATE]]
    value_quad = quads_by_predicate[VALUE_PREDICATE]
    has_point = F.lit(True) if value_quad.emit_condition is None else value_quad.emit_condition
    for term in (*(term.term for term in value_quad.terms), *key, objects[TIME_PREDICATE]):
        has_point &= term.isNotNull()
    return SubjectQuadsColumns(
        subject=F.concat_ws(" ", *map(strip_iri_brackets, key), time),
        quads=F.concat_ws("\t", *cells),
        quad_count=F.lit(1),
        is_sosa_observation=F.lit(True),
        sensor_iri=strip_iri_brackets(objects[SENSOR_PREDICATE]),
        observation_time_us=parse_epoch_micros(time),
    ).when(has_point)


def describe_point_lines(mapping: PointMapping) -> LineFormat:
    """Return the format of the lines that `build_point_record` makes."""

    def read_property(text: Column) -> Column:
        if "property" not in mapping.key_variables:
            return F.lit("")
        cell = F.substring_index(F.substring_index(text, "\t", mapping.key_variables.index("property") + 1), "\t", -1)
        return strip_iri_brackets(cell)

    return LineFormat(lambda _: F.lit(""), read_property, _NUMBER_PATTERN, is_splittable=False)
