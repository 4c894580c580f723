"""Tests of a broker's journal as the source of a mapping."""

from __future__ import annotations

import time

import pytest
from support.archives import read_journal_rows, send_sample_updates, start_persistent_broker
from support.record_lines import lines_in
from support.tables import literals, mapping_of, read_source_rows

from triplewire.clients.historic.execution.execution import apply_mapping_rules, build_quad_records
from triplewire.clients.historic.plan import MappingSource, SourceFieldReference
from triplewire.clients.historic.sources.sources import open_source_table, read_journal_table


@pytest.fixture(scope="module")
def data(tmp_path_factory):
    """Return the data directory of a stopped broker that applied three updates."""
    directory = tmp_path_factory.mktemp("journal")
    with start_persistent_broker(directory) as broker:
        send_sample_updates(broker, 3)
    time.sleep(1.2)  # A record is readable only after one second, when it can no longer be undone.
    return directory


def test_each_journaled_quad_change_becomes_a_row_numbered_by_its_sequence_number(spark, data):
    rows = read_source_rows(spark, data, "journal")
    produced = sorted(
        (
            row.line,
            row.row["added"],
            *(row.row[name] or "" for name in ("graph", "subject", "predicate", "object")),
        )
        for row in rows
    )
    assert produced == sorted((row[0], row[3], *row[4:]) for row in read_journal_rows(data))
    assert {row.file for row in rows} == {data.name}
    assert sum(not row.row["added"] for row in rows) == 2


def test_boolean_journal_column_is_mapped_to_an_xsd_boolean_literal(spark, data):
    subject = ("http://e/", SourceFieldReference("sequence"))
    mapping = mapping_of(data, "journal", *literals("added", "object", subject=subject))
    produced = set(
        lines_in(build_quad_records(apply_mapping_rules(open_source_table(spark, mapping.sources[0]), mapping)))
    )
    number = read_journal_rows(data)[-1][0]
    assert f'<http://e/{number}> <urn:added> "false"^^<http://www.w3.org/2001/XMLSchema#boolean> .' in produced
    assert any(line.startswith(f"<http://e/{number}> <urn:object>") for line in produced)


def test_empty_journal_has_no_rows(spark, tmp_path):
    """Spark then reads a placeholder partition."""
    with start_persistent_broker(tmp_path):
        pass
    assert read_source_rows(spark, tmp_path, "journal") == []


def test_missing_journal_error_names_the_path(spark, tmp_path):
    with pytest.raises(Exception, match="none"):
        read_journal_table(spark, MappingSource("s", str(tmp_path / "none"), "journal")).dataframe.collect()
