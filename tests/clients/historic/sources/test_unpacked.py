"""Tests of unpacking spreadsheets, zip files and gzip files."""

from __future__ import annotations

import gzip
from pathlib import Path
from zipfile import ZipFile

import pytest
from support.spreadsheets import write_spreadsheet

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plan import MappingPlan, MappingSource
from triplewire.clients.historic.short_mapping.drafting import draft_mapping_from_csv
from triplewire.clients.historic.sources.unpacked import unpack_sources


def read_unpacked_files(path):
    """Unpack a source, and return the texts of its files by name and its delimiter."""
    with unpack_sources(MappingPlan((MappingSource("s", str(path), "csv", delimiter=";"),), ())) as mapping:
        folder = Path(mapping.sources[0].path)
        result = {file.name: file.read_text(encoding="utf-8") for file in folder.iterdir()} if folder.is_dir() else {}
        return result, mapping.sources[0].delimiter


def test_spreadsheet_becomes_csv_with_iso_dates_and_padded_rows(tmp_path):
    rows = [
        ["Messwerte"],
        ["Zeit", "T (\u00b0C)", "rF"],
        [(45382.104166666664, 1), 21.300000000000001, None],
        [(45383, 2), None, 48],
    ]
    write_spreadsheet(tmp_path / "a.xlsx", rows)
    files, delimiter = read_unpacked_files(tmp_path / "a.xlsx")
    assert files == {"a.csv": "Messwerte,,\nZeit,T (\u00b0C),rF\n2024-03-31 02:30:00,21.3,\n2024-04-01 00:00:00,,48\n"}
    assert delimiter == ","
    assert 'unit = "\u00b0C"' in draft_mapping_from_csv(tmp_path / "a.xlsx")


def test_zip_members_and_uppercase_gzip_are_unpacked_without_mac_metadata(tmp_path):
    with ZipFile(tmp_path / "a.zip", "w") as archive:
        for name in ("2023/a.csv", "2024/a.csv", "__MACOSX/._a.csv"):
            archive.writestr(name, name)
    assert sorted(read_unpacked_files(tmp_path / "a.zip")[0].values()) == ["2023/a.csv", "2024/a.csv"]
    for name in ("A.CSV.GZ", "b.csv.gz"):
        (tmp_path / name).write_bytes(gzip.compress(b"x"))
    assert read_unpacked_files(tmp_path / "A.CSV.GZ")[0] == {"A.CSV": "x"}
    assert read_unpacked_files(tmp_path / "b.csv.gz")[0] == {}


def test_corrupt_zip_raises_source_error_with_its_name(tmp_path):
    (tmp_path / "a.zip").write_bytes(b"PK\x03\x04")
    with pytest.raises(SourceError, match=r"a\.zip can't be unpacked: "):
        read_unpacked_files(tmp_path / "a.zip")
