"""The import points out times that are valid, but probably not what the source means."""

import pytest

from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.parts.report import ADVICE_FOR_1970
from triplewire.clients.historic.plain.preview import preview_files
from triplewire.clients.historic.plain.run import run_mapping_without_spark


def build_mapping(folder, format_, time, zone="UTC"):
    (folder / "rows.csv").write_text(f"time,t\n{time},1\n")
    (folder / "mapping.toml").write_text(
        f"""base = "http://example.org/"
        sensor = "urn:sensor"
        source = {{ path = "rows.csv" }}
        time = {{ column = "time", formats = ["{format_}"], zone = "{zone}" }}
        observation = [{{ property = "urn:p", value = "t" }}]"""
    )
    return read_mapping(folder / "mapping.toml", "http://localhost/")


@pytest.mark.parametrize(
    ("format_", "time", "zone", "count"),
    [
        ("dd.MM.yyyy hh:mm", "04.05.2026 12:30", "UTC", 1),
        ("dd.MM.yyyy hh:mm a", "04.05.2026 12:30 PM", "UTC", 0),
        ("dd.MM.yyyy HH'h'mm", "04.05.2026 12h30", "UTC", 0),
        ("dd.MM.yyyy HH:mm'Z'", "04.05.2026 12:30Z", "Europe/Rome", 1),
        ("dd.MM.yyyy HH:mm'Z'", "04.05.2026 12:30Z", "UTC", 0),
        ("epoch_s", "1777888800", "UTC", 0),
    ],
)
def test_doubtful_pattern_is_noted_by_the_dry_run_and_the_import(tmp_path, format_, time, zone, count):
    mapping = build_mapping(tmp_path, format_, time, zone)
    notes = preview_files(mapping).notes
    assert [format_ in note for note in notes] == [True] * count
    assert list(run_mapping_without_spark(mapping, {}, str(tmp_path / "out")).notes) == notes


@pytest.mark.parametrize(("format_", "is_noted"), [("epoch_s", False), ("epoch_ms", True)])
def test_seconds_that_are_read_as_milliseconds_are_noted(tmp_path, format_, is_noted):
    mapping = build_mapping(tmp_path, format_, "1777888800")
    assert (ADVICE_FOR_1970 in str(preview_files(mapping).notes)) == is_noted
    assert (ADVICE_FOR_1970 in run_mapping_without_spark(mapping, {}, str(tmp_path / "out")).to_text()) == is_noted


def test_spark_notes_a_doubtful_pattern_too(spark, tmp_path):
    from triplewire.clients.historic.mapping_run import run_mapping

    mapping = build_mapping(tmp_path, "dd.MM. hh:mm", "04.05. 12:30")
    report = run_mapping(spark, mapping, {}, str(tmp_path / "out"))
    assert len(report.notes) == 1
    assert ADVICE_FOR_1970 in report.to_text()
