"""Tests of the limit on rejected rows."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.parts.report import RejectedRowLimit


def test_rejected_row_limit_is_parsed_as_row_count_or_percentage():
    assert RejectedRowLimit.parse("100") == RejectedRowLimit(max_count=100)
    assert RejectedRowLimit.parse("0.5 %") == RejectedRowLimit(max_fraction=0.005)


@pytest.mark.parametrize("text", ["", "1.5", "-1", "101%", "many"])
def test_malformed_or_out_of_range_rejected_row_limit_raises_an_error(text):
    with pytest.raises(HistoryError, match="valid limit"):
        RejectedRowLimit.parse(text)


def test_rejected_row_limit_allows_counts_up_to_and_including_its_value():
    assert RejectedRowLimit(max_fraction=0.01).allows(1, 100)
    assert not RejectedRowLimit(max_fraction=0.01).allows(2, 100)
    assert RejectedRowLimit(max_count=0).allows(0, 5)
    assert not RejectedRowLimit(max_count=0).allows(1, 5)
    assert RejectedRowLimit().allows(5, 5)


def test_rejected_row_limit_is_formatted_as_percentage_or_row_count():
    assert str(RejectedRowLimit.parse("1%")) == "1%"
    assert str(RejectedRowLimit.parse("10%")) == "10%"
    assert str(RejectedRowLimit.parse("7")) == "7 rows"
