"""Tests of opening a source as a table."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plan import MappingSource
from triplewire.clients.historic.sources.sources import open_source_table


def test_unknown_format_is_rejected_with_valid_choices(spark):
    with pytest.raises(SourceError, match="xls: the format is not one of csv, json, jsonl, parquet, orc, items"):
        open_source_table(spark, MappingSource("s", "x.xls", "xls"))
