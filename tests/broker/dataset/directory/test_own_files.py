"""Tests that a broker leaves the user's files in its data directory alone."""

from __future__ import annotations

import pyoxigraph
import pytest

from triplewire.broker.automation.confirmed_ages import AgesInFile
from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.directory.own_files import remove_store
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.errors import StoreError
from triplewire.broker.runtime.deletion_clock import DeletionClock, save_clock_state
from triplewire.broker.runtime.owner_file import OwnerFile
from triplewire.broker.server.clock_keeping import resume_from_directory
from triplewire.gates.relay.tracker.registry import RegistryFile


def write_files(directory, *names):
    for name in names:
        (directory / name).parent.mkdir(exist_ok=True)
        (directory / name).write_text("mine")


@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_files_with_names_like_temporary_ones_survive_two_starts(tmp_path, engine):
    names = ("thesis.draft", "mail/a.draft", "snapshots/a.draft", "readers/csv.py", "loading/20240101.log", "lock")
    write_files(tmp_path, *names)
    for _ in range(2):
        open_dataset(StoreConfig(data=str(tmp_path), engine=engine), JournalConfig()).close()
    assert {(tmp_path / name).read_text() for name in names} == {"mine"}


@pytest.mark.parametrize("name", ["store.json", "count.json", "store/20240101.log"])
def test_new_directory_with_a_name_that_the_broker_needs_is_refused_each_time(tmp_path, name):
    write_files(tmp_path, name)
    for _ in range(2):
        with pytest.raises(StoreError, match=name):
            open_dataset(StoreConfig(data=str(tmp_path)), JournalConfig())
    assert (tmp_path / name).read_text() == "mine"


def test_removing_a_store_removes_all_its_files_and_no_other(tmp_path):
    for _ in range(2):
        pyoxigraph.Store(str(tmp_path)).bulk_load("<urn:a> <urn:b> <urn:c> .", pyoxigraph.RdfFormat.N_TRIPLES)
    write_files(tmp_path, "notes.log")
    remove_store(tmp_path)
    assert [path.name for path in tmp_path.iterdir()] == ["notes.log"]


def test_other_file_named_like_the_owners_is_set_aside(tmp_path):
    write_files(tmp_path, "owner.json")
    with OwnerFile("http://localhost", "key").publish(tmp_path):
        assert OwnerFile.read(tmp_path).key == "key"
    assert [path.read_text() for path in tmp_path.iterdir()] == ["mine"]


def test_other_file_named_like_the_clocks_in_a_history_directory_is_set_aside(tmp_path):
    write_files(tmp_path, "clock.json")
    clock = DeletionClock()
    resume_from_directory(clock, tmp_path, "*.sqlite")
    save_clock_state(tmp_path, clock)
    assert [path.read_text() for path in tmp_path.glob("*.aside")] == ["mine"]


async def test_other_file_named_like_that_of_the_ages_is_set_aside_once(tmp_path):
    write_files(tmp_path, "ages.json")
    for age in (1, 2):
        await AgesInFile(str(tmp_path)).save({"history.rooms": [age]})
    assert [path.read_text() for path in tmp_path.glob("*.aside")] == ["mine"]


def test_other_file_named_like_the_trackers_registry_is_set_aside_once(tmp_path):
    write_files(tmp_path, "registry.nt")
    for _ in range(2):
        RegistryFile(tmp_path).save([])
    assert [path.read_text() for path in tmp_path.glob("*.aside")] == ["mine"]
