"""Tests of the intermediate columns that several rules share."""

from __future__ import annotations

from pyspark.sql import functions as F  # noqa: N812

from triplewire.clients.historic.execution.texts import TERM_STEP, ColumnSteps


def test_equal_keys_share_one_column_that_later_steps_can_use(spark):
    steps = ColumnSteps()
    text = steps.store(0, "text", F.concat(F.col("x"), F.lit("-")))
    again = steps.store(0, "text", F.lit("never made"))
    late = steps.store(TERM_STEP, "twice", F.concat(text, again))
    produced = steps.add_to(spark.createDataFrame([("a",), (None,)], "x string"))
    assert len(produced.columns) == 3
    assert [row.found for row in produced.select(late.alias("found")).collect()] == ["a-a-", None]
