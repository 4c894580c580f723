"""Tests of journal positions, and of recovering Triplewire's errors from Spark's messages."""

from __future__ import annotations

import pytest
from pyspark.errors import PySparkException

from triplewire.broker.errors import ClientError
from triplewire.clients.historic.archive.archive import reason, spark_errors
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.journal.place import JournalGap, OriginAway, OriginError, Place


def test_positions_sort_by_sequence_and_convert_to_spark_offsets():
    assert max(Place(3, "z"), Place(10, "a")) == Place(10, "a")
    assert Place(3, "z")._asdict() == {"sequence": 3, "epoch": "z"}


@pytest.mark.parametrize("kind", [JournalGap, OriginAway, OriginError])
def test_error_raised_on_executor_is_recovered_with_its_class(kind):
    text = f"Job aborted:\nTraceback:\n  File x\n{kind.__module__}.{kind.__qualname__}: record 3 is gone\n\tat org.x"
    result = reason(PySparkException(text))
    assert (type(result), str(result)) == (kind, "record 3 is gone")
    assert isinstance(result, ClientError)
    with pytest.raises(kind), spark_errors():
        raise PySparkException(text)


def test_other_spark_error_is_wrapped_without_stack_trace():
    result = reason(PySparkException("no space left\n\nJVM stacktrace: ..."))
    assert (type(result), str(result)) == (HistoryError, "no space left")
