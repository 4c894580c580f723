"""Tests of the limit on rejected rows."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.parts.report import RejectionLimit


def test_limit_is_parsed_as_row_count_or_percentage():
    assert RejectionLimit.parse("100") == RejectionLimit(count=100)
    assert RejectionLimit.parse("0.5 %") == RejectionLimit(share=0.005)


@pytest.mark.parametrize("text", ["", "1.5", "-1", "101%", "many"])
def test_invalid_limit_is_rejected(text):
    with pytest.raises(HistoryError, match="valid limit"):
        RejectionLimit.parse(text)


def test_limit_allows_rejections_up_to_and_including_its_value():
    assert RejectionLimit(share=0.01).allows(1, 100)
    assert not RejectionLimit(share=0.01).allows(2, 100)
    assert RejectionLimit(count=0).allows(0, 5)
    assert not RejectionLimit(count=0).allows(1, 5)
    assert RejectionLimit().allows(5, 5)


def test_limit_is_formatted_as_it_was_written():
    assert str(RejectionLimit.parse("1%")) == "1%"
    assert str(RejectionLimit.parse("10%")) == "10%"
    assert str(RejectionLimit.parse("7")) == "7 rows"
