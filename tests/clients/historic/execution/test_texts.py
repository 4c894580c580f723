"""Tests of compiling plan expressions to string columns."""

from __future__ import annotations

from pyspark.sql import functions as F

from triplewire.clients.historic.execution.texts import StringColumnBuilder
from triplewire.clients.historic.plan import (
    LookupTableExpression,
    MappingSource,
    NumberFormat,
    PercentEncoding,
    SourceFieldReference,
    StringTemplate,
    TimeFormat,
)
from triplewire.clients.historic.sources.table import SourceTable

TIME_REFERENCE = SourceFieldReference("t", value_format=TimeFormat(zone="Europe/Berlin"))
NUMBER_REFERENCE = SourceFieldReference("n", value_format=NumberFormat())
TEMPLATE = StringTemplate(("o/", SourceFieldReference("x"), "/", TIME_REFERENCE, "/", NUMBER_REFERENCE))


def create_builder(spark):
    rows = [(("a b", "2020-07-01 02:00", "1,50"),), (("ä", "2020-01-01", "7e3"),), (("x", None, "1"),)]
    frame = spark.createDataFrame(rows, "row struct<x: string, t: string, n: string>")
    return StringColumnBuilder(SourceTable(MappingSource("s", "", "csv", nulls=()), frame, frame))


def test_iri_template_percent_encodes_values_and_is_null_if_any_value_is_null(spark):
    builder = create_builder(spark)
    result = builder.build(TEMPLATE, PercentEncoding.IRI)
    assert result.constant_prefix == "o/"
    produced = builder.intermediate_columns.add_to_dataframe(builder.source_table.dataframe).select(
        result.text.alias("text")
    )
    expected = [None, "o/ä/2019-12-31T23%3A00%3A00Z/7.0E3", None]
    assert [row.text for row in produced.collect()] == expected


def test_column_builder_returns_cached_result_for_same_expression_and_encoding(spark):
    builder = create_builder(spark)
    lookup = LookupTableExpression(SourceFieldReference("x"), (("x", "y"),))
    assert builder.build(lookup, PercentEncoding.NONE) is builder.build(lookup, PercentEncoding.NONE)
    assert builder.build(TEMPLATE, PercentEncoding.IRI) is builder.build(TEMPLATE, PercentEncoding.IRI)
    assert builder.build(TEMPLATE, PercentEncoding.NONE) is not builder.build(TEMPLATE, PercentEncoding.IRI)


def test_derived_column_builder_starts_with_empty_cache_and_shares_intermediate_columns(spark):
    builder = create_builder(spark)
    reference = SourceFieldReference("x")
    bound = builder.with_bound_reference(reference, F.to_variant_object(F.array(F.lit("z")))[0])
    assert reference in bound.bound_wildcard_values
    assert bound.built_column_cache == {}
    assert bound.intermediate_columns is builder.intermediate_columns
