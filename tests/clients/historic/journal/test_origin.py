"""Tests of journal positions, and of recovering Triplewire's errors from Spark's messages."""

from __future__ import annotations

import pytest
from pyspark.errors import PySparkException

from triplewire.broker.errors import ClientError
from triplewire.clients.historic.archive.archive import to_history_error, translate_spark_errors
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.journal.origin import (
    JournalGap,
    JournalPosition,
    JournalReadError,
    JournalUnavailable,
)


def test_positions_sort_by_sequence_and_convert_to_spark_offsets():
    assert max(JournalPosition(3, "z"), JournalPosition(10, "a")) == JournalPosition(10, "a")
    assert JournalPosition(3, "z")._asdict() == {"sequence": 3, "epoch": "z"}


@pytest.mark.parametrize("kind", [JournalGap, JournalUnavailable, JournalReadError])
def test_error_raised_on_executor_is_recovered_with_its_class(kind):
    text = f"Job aborted:\nTraceback:\n  File x\n{kind.__module__}.{kind.__qualname__}: record 3 is gone\n\tat org.x"
    result = to_history_error(PySparkException(text))
    assert (type(result), str(result)) == (kind, "record 3 is gone")
    assert isinstance(result, ClientError)
    with pytest.raises(kind), translate_spark_errors():
        raise PySparkException(text)


def test_other_spark_error_is_wrapped_without_stack_trace():
    result = to_history_error(PySparkException("no space left\n\nJVM stacktrace: ..."))
    assert (type(result), str(result)) == (HistoryError, "no space left")
