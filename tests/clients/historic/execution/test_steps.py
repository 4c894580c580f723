"""Tests of the intermediate columns that several rules share."""

from __future__ import annotations

from pyspark.sql import functions as F  # noqa: N812

from triplewire.clients.historic.execution.texts import RDF_TERM_SELECT_STEP, IntermediateSparkColumns


def test_equal_keys_share_one_column_that_later_steps_can_use(spark):
    steps = IntermediateSparkColumns()
    text = steps.store(0, "text", F.concat(F.col("x"), F.lit("-")))
    again = steps.store(0, "text", F.lit("never made"))
    late = steps.store(RDF_TERM_SELECT_STEP, "twice", F.concat(text, again))
    produced = steps.add_to_dataframe(spark.createDataFrame([("a",), (None,)], "x string"))
    assert len(produced.columns) == 3
    assert [row.found for row in produced.select(late.alias("found")).collect()] == ["a-a-", None]
