"""Builds records (`records.py`) that hold a point of a history in place of an observation's quads.

The record's subject is the key and the time, as cells of TSV, and its only "quad" is the value.

The terms are the very columns from which the quads would be joined, so a point has the key that its observation would
give it. Spark does not compute the columns that only the quads need.
"""

from __future__ import annotations

from collections.abc import Sequence

from pyspark.sql import functions as F

from triplewire.clients.historic.point_mapping import TIME_PREDICATE, VALUE_PREDICATE, PointMapping

from .records import (
    QUADS_COLUMN,
    SUBJECT_COLUMN,
    SubjectQuadsColumns,
)
from .statements import QuadColumns, build_report_columns


def build_point_record(mapping: PointMapping, quads: Sequence[QuadColumns]) -> SubjectQuadsColumns | None:
    """Return the record with the point of the subject that has `quads`, or None if the subject is no observation."""
    quads_by_predicate = {(quad.terms[1].constant_term or "").strip("<>"): quad for quad in quads}
    if VALUE_PREDICATE not in quads_by_predicate:
        return None
    objects = {predicate: quad.terms[2] for predicate, quad in quads_by_predicate.items()}
    cells = [*(objects[predicate].term for predicate in mapping.key_predicates), objects[TIME_PREDICATE].read_text()]
    value_quad = quads_by_predicate[VALUE_PREDICATE]
    has_point = F.lit(True) if value_quad.emit_condition is None else value_quad.emit_condition
    for term in (*(term.term for term in value_quad.terms), *cells):
        has_point &= term.isNotNull()
    columns = {
        SUBJECT_COLUMN: F.when(has_point, F.concat_ws("\t", *cells)),
        QUADS_COLUMN: objects[VALUE_PREDICATE].term,
    }
    return SubjectQuadsColumns(columns | build_report_columns(quads))
