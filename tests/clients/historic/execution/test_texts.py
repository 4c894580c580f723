"""Tests of compiling plan expressions to string columns."""

from __future__ import annotations

from pyspark.sql import functions as F  # noqa: N812

from triplewire.clients.historic.execution.texts import Texts
from triplewire.clients.historic.plan import Encoding, Lookup, Moment, Number, Reference, Source, Template
from triplewire.clients.historic.sources.table import Table

TIME_REFERENCE = Reference("t", reading=Moment(zone="Europe/Berlin"))
NUMBER_REFERENCE = Reference("n", reading=Number())
TEMPLATE = Template(("o/", Reference("x"), "/", TIME_REFERENCE, "/", NUMBER_REFERENCE))


def create_builder(spark):
    rows = [(("a b", "2020-07-01 02:00", "1,50"),), (("ä", "2020-01-01", "7e3"),), (("x", None, "1"),)]
    frame = spark.createDataFrame(rows, "row struct<x: string, t: string, n: string>")
    return Texts(Table(Source("s", "", "csv", nulls=()), frame, frame))


def test_template_encodes_values_and_is_null_if_any_value_is_null(spark):
    builder = create_builder(spark)
    result = builder.of(TEMPLATE, Encoding.IRI)
    assert result.start == "o/"
    produced = builder.steps.on(builder.table.frame).select(result.text.alias("text"))
    expected = [None, "o/ä/2019-12-31T23%3A00%3A00Z/7.0E3", None]
    assert [row.text for row in produced.collect()] == expected


def test_repeated_expression_returns_cached_columns(spark):
    builder = create_builder(spark)
    lookup = Lookup(Reference("x"), (("x", "y"),))
    assert builder.of(lookup, Encoding.NONE) is builder.of(lookup, Encoding.NONE)
    assert builder.of(TEMPLATE, Encoding.IRI) is builder.of(TEMPLATE, Encoding.IRI)
    assert builder.of(TEMPLATE, Encoding.NONE) is not builder.of(TEMPLATE, Encoding.IRI)


def test_bound_builder_has_its_own_cache_and_shares_steps(spark):
    builder = create_builder(spark)
    reference = Reference("x")
    bound = builder.binding(reference, F.to_variant_object(F.array(F.lit("z")))[0])
    assert reference in bound.bound
    assert bound.known == {}
    assert bound.steps is builder.steps
