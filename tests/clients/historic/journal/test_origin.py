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
def test_journal_error_wrapped_by_spark_is_restored_with_its_class_and_message(kind):
    text = f"Job aborted:\nTraceback:\n  File x\n{kind.__module__}.{kind.__qualname__}: record 3 is gone\n\tat org.x"
    result = to_history_error(PySparkException(text))
    assert (type(result), str(result)) == (kind, "record 3 is gone")
    assert isinstance(result, ClientError)
    with pytest.raises(kind), translate_spark_errors():
        raise PySparkException(text)


def test_unrecognized_spark_error_becomes_history_error_without_jvm_stack_trace():
    result = to_history_error(PySparkException("no space left\n\nJVM stacktrace: ..."))
    assert (type(result), str(result)) == (HistoryError, "no space left")
