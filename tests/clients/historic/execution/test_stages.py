"""Tests of the intermediate columns that several rules share."""

from __future__ import annotations

from pyspark.sql import functions as F

from triplewire.clients.historic.execution.texts import RDF_TERM_SELECT_STAGE, IntermediateSparkColumns


def test_intermediate_spark_column_stored_twice_under_one_key_is_added_only_once(spark):
    stages = IntermediateSparkColumns()
    text = stages.store(0, "text", F.concat(F.col("x"), F.lit("-")))
    again = stages.store(0, "text", F.lit("never made"))
    late = stages.store(RDF_TERM_SELECT_STAGE, "twice", F.concat(text, again))
    produced = stages.add_to_dataframe(spark.createDataFrame([("a",), (None,)], "x string"))
    assert len(produced.columns) == 3
    assert [row.found for row in produced.select(late.alias("found")).collect()] == ["a-a-", None]
