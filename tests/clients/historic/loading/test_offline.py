"""Tests of loading parts into the data directory of a stopped broker."""

import pytest
from pyoxigraph import RdfFormat, parse
from support.hand_made_parts import observations, write_parts

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.inspection import iter_journal_records
from triplewire.clients.historic.loading.loading import load_into_data_directory
from triplewire.clients.historic.part_files import PartFilesError

LINES = observations(200)


def read_stored_quads(data, engine="memory"):
    """Return the quads that a broker would find in the data directory."""
    dataset = open_dataset(StoreConfig(data=str(data), engine=engine), JournalConfig())
    try:
        return set(dataset.store)
    finally:
        dataset.close()


def parse_quads(lines):
    return set(parse(b"".join(lines), RdfFormat.N_QUADS))


@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_load_into_new_data_directory_stores_all_quads_without_journal_records(tmp_path, engine):
    progress = []
    files = write_parts(tmp_path / "parts", LINES, 3, gzipped=True)
    load_into_data_directory(files, tmp_path / "data", engine=engine, on_progress=progress.append)

    assert read_stored_quads(tmp_path / "data", engine) == parse_quads(LINES)
    assert list(iter_journal_records(tmp_path / "data")) == []
    assert progress[-1] == files.total_bytes


def test_load_into_existing_data_directory_journals_only_new_quads(tmp_path):
    load_into_data_directory(write_parts(tmp_path / "a", LINES[:300]), tmp_path / "data")
    load_into_data_directory(write_parts(tmp_path / "a", LINES[:300]), tmp_path / "data")
    assert list(iter_journal_records(tmp_path / "data")) == []

    load_into_data_directory(write_parts(tmp_path / "b", LINES), tmp_path / "data")
    assert parse_quads([record.inserted_nquads for record in iter_journal_records(tmp_path / "data")]) == parse_quads(
        LINES[300:]
    )
    assert read_stored_quads(tmp_path / "data") == parse_quads(LINES)


def test_imported_triple_that_was_only_inferred_becomes_asserted(tmp_path):
    triple, marker = b"<a:s> <a:p> <a:o> .\n", b"<a:s> <a:p> <a:o> <urn:triplewire:inferred> .\n"
    load_into_data_directory(write_parts(tmp_path / "a", [triple, marker], 1), tmp_path / "data")
    assert read_stored_quads(tmp_path / "data") == parse_quads([triple, marker])
    for lines in ([triple], [triple, marker]):
        load_into_data_directory(write_parts(tmp_path / str(len(lines)), lines, 1), tmp_path / "data")
        assert read_stored_quads(tmp_path / "data") == parse_quads([triple])


def test_offline_load_puts_triples_into_the_given_graph(tmp_path):
    load_into_data_directory(write_parts(tmp_path / "a", LINES), tmp_path / "data", graph="g:1")
    assert {quad.graph_name.value for quad in read_stored_quads(tmp_path / "data")} == {"g:1"}


@pytest.mark.parametrize("there", [0, 30])
@pytest.mark.parametrize("damage", ["no quad", "no part"])
def test_load_of_corrupt_or_missing_file_leaves_the_stored_quads_unchanged(tmp_path, damage, there):
    if there:
        load_into_data_directory(write_parts(tmp_path / "a", LINES[:there]), tmp_path / "data")
    files = write_parts(tmp_path / "b", [*LINES, b"nonsense\n"] if damage == "no quad" else LINES)
    if damage == "no part":
        (tmp_path / "b" / files.manifest_entries[2].name).unlink()
    with pytest.raises(PartFilesError, match="b"):
        load_into_data_directory(files, tmp_path / "data")

    assert read_stored_quads(tmp_path / "data") == parse_quads(LINES[:there])


def test_directory_of_running_broker_is_refused(tmp_path):
    dataset = open_dataset(StoreConfig(data=str(tmp_path / "data")), JournalConfig())
    try:
        with pytest.raises(StoreError):
            load_into_data_directory(write_parts(tmp_path / "a", LINES), tmp_path / "data")
    finally:
        dataset.close()
