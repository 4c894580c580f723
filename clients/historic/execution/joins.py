"""Evaluates the rules whose object comes from another source.

Each side is reduced to its distinct combinations of terms and keys before the join. A source often repeats them, as
when the sensors are taken from the file of their readings. Joining the rows would pair each reading with every row of
its sensor, which is quadratic.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F

from triplewire.clients.historic.plan import MappingExpression, QuadMappingRule, SourceJoin
from triplewire.clients.historic.sources.table import PARSE_ERROR_COLUMN, SourceTable

from .cells import any_true
from .execution import MappedRows, build_terms_from_own_row, check_rule_preconditions
from .records import NQUADS_LINE_COLUMN, records_from_nquads_lines
from .statements import join_terms_into_nquads
from .term_maps import RdfTermColumn, RdfTermColumnBuilder
from .texts import StringColumnBuilder, select_where

_TERM_NAMES: Final = ("subject", "predicate", "object", "graph")


def build_joined_quad_records(rows: MappedRows, parents: dict[str, SourceTable], base_iri: str) -> list[DataFrame]:
    """Evaluate each mapping rule that joins another source, and return one frame of quads for each rule."""
    return [
        _evaluate_join_rule(rows, rule, join, parents[join.parent_source_name], base_iri)
        for rule, join in rows.rules_with_joins
    ]


def _evaluate_join_rule(
    rows: MappedRows, rule: QuadMappingRule, join: SourceJoin, parent: SourceTable, base_iri: str
) -> DataFrame:
    """Return one record for each quad of a rule."""
    children = _select_children(rows, rule, [key for key, _ in join.child_parent_key_pairs], base_iri)
    parents = _select_parents(parent, rule, [key for _, key in join.child_parent_key_pairs], base_iri)
    key_names = [name for name in children.columns if name in parents.columns]
    pairs = children.join(parents, key_names) if key_names else children.crossJoin(parents)
    terms = [RdfTermColumn(F.col(name)) for name in _TERM_NAMES if name in pairs.columns]
    return records_from_nquads_lines(pairs.select(join_terms_into_nquads(terms).alias(NQUADS_LINE_COLUMN)))


def _select_children(
    rows: MappedRows, rule: QuadMappingRule, keys: Sequence[MappingExpression], base_iri: str
) -> DataFrame:
    """Return the distinct subjects, predicates, graphs and keys of the valid rows."""
    builder = RdfTermColumnBuilder(StringColumnBuilder(rows.source_table), base_iri)
    terms = build_terms_from_own_row(builder, rule)
    columns = dict(zip(("subject", "predicate", "graph"), terms, strict=False)) | _build_keys(builder, keys)
    has_inputs = check_rule_preconditions(builder, rule)
    # Start again from the table's columns, because the new intermediate columns reuse the names of the earlier ones.
    frame = builder.text_builder.intermediate_columns.add_to_dataframe(rows.select_valid_rows())
    return _select_distinct_combinations(frame, F.lit(True) if has_inputs is None else has_inputs, columns)


def _select_parents(
    parent: SourceTable, rule: QuadMappingRule, keys: Sequence[MappingExpression], base_iri: str
) -> DataFrame:
    """Return the distinct objects and keys, without the rows that cannot be parsed or whose object is invalid."""
    builder = RdfTermColumnBuilder(StringColumnBuilder(parent), base_iri)
    term = builder.build(rule.object)
    columns = {"object": term} | _build_keys(builder, keys)
    is_valid = F.col(PARSE_ERROR_COLUMN).isNull() & ~any_true([flag for _, flag in term.rejection_conditions])
    frame = builder.text_builder.intermediate_columns.add_to_dataframe(parent.dataframe)
    return _select_distinct_combinations(frame, is_valid, columns)


def _build_keys(builder: RdfTermColumnBuilder, keys: Sequence[MappingExpression]) -> dict[str, RdfTermColumn]:
    return {f"key{number}": builder.build_join_key(key) for number, key in enumerate(keys)}


def _select_distinct_combinations(
    frame: DataFrame, condition: Column, columns: Mapping[str, RdfTermColumn]
) -> DataFrame:
    """Return the distinct combinations of `columns` in the rows that meet `condition`, except those with a null."""
    frame = select_where(frame, condition, *[column.term.alias(name) for name, column in columns.items()])
    for name, column in columns.items():
        if column.is_array:
            frame = frame.withColumn(name, F.explode(name))
    return frame.dropna().distinct()
