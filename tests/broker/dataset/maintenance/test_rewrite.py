"""A rewrite frees the text of deleted terms, and changes no quad, whatever happens meanwhile."""

from __future__ import annotations

import errno
import hashlib
import json
import os
import shutil
import subprocess
import threading
from contextlib import closing
from functools import partial
from random import Random

import pytest
from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Quad
from support.disk_copies import read_store
from support.faults import bind_mount
from support.waiting import wait_until

from triplewire.broker.config import JournalConfig, StoreConfig
from triplewire.broker.dataset.disk import file_exchange, store_files
from triplewire.broker.dataset.disk.store_draft import DiskStoreDraft
from triplewire.broker.dataset.maintenance import dead_terms, rewrite
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.errors import StoreError
from triplewire.broker.model import QuadDelta
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.values.namespaces import XSD

P, EMPTY_GRAPH = NamedNode("urn:p"), NamedNode("urn:empty")
NOTHING = frozenset()


@pytest.fixture(autouse=True)
def _rewrite_small_stores(monkeypatch):
    monkeypatch.setattr(dead_terms, "MIN_DEAD_BYTES_FOR_REWRITE", 50_000)


def open_on_disk(directory):
    return open_dataset(StoreConfig(data=str(directory), engine="disk"), JournalConfig())


def make_text(name):
    return hashlib.shake_128(name.encode()).hexdigest(500)


def make_notes(version, count=100):
    return frozenset(Quad(NamedNode(f"urn:note:{n}"), P, Literal(make_text(f"{version} {n}"))) for n in range(count))


def make_awkward_quads(number):
    subjects = BlankNode(f"b{number}"), NamedNode(f"urn:s{number}")
    objects = Literal(str(number), datatype=NamedNode(f"{XSD}int")), Literal("a\nb", language="en"), BlankNode("shared")
    graphs = DefaultGraph(), NamedNode(f"urn:g{number % 3}")
    return frozenset(
        Quad(subject, P, object_, graph) for subject in subjects for object_ in objects for graph in graphs
    )


def replace_notes(dataset, count):
    """Write versions of the notes, and return the last one."""
    notes = NOTHING
    for version in range(count):
        dataset.write_delta(QuadDelta(make_notes(version), notes))
        notes = make_notes(version)
    dataset.flush()
    return notes


def has_first_text(directory):
    sample = make_text("0 5")[100:130].encode()
    return sample in read_store(directory / "store")


def read_dead_bytes(dataset):
    return dataset.health()["dataset"]["dead_bytes"]


@pytest.mark.parametrize(("version_count", "is_freed"), [(2, False), (4, True)])
def test_dead_text_is_freed_once_it_outweighs_the_live_data(tmp_path, version_count, is_freed):
    with closing(open_on_disk(tmp_path)) as dataset:
        quads = make_awkward_quads(0) | make_notes("other")
        dataset.write_delta(QuadDelta(quads, NOTHING, frozenset({EMPTY_GRAPH})))
        quads |= replace_notes(dataset, version_count)
        dataset.run_maintenance()
        assert has_first_text(tmp_path) != is_freed
        assert (read_dead_bytes(dataset) == 0) == is_freed
        assert set(dataset.store) == quads
        assert dataset.store.contains_named_graph(EMPTY_GRAPH)
        assert not dataset.health_problems()
    assert not list(tmp_path.glob("store/draft-*"))


def test_replaced_numbers_and_times_leave_no_dead_text(tmp_path):
    def make_reading(number):
        time = Literal(f"2026-01-01T00:00:0{number}.123456Z", datatype=NamedNode(f"{XSD}dateTime"))
        return frozenset(Quad(NamedNode("urn:sensor"), P, value) for value in (Literal(number / 3), time))

    with closing(open_on_disk(tmp_path)) as dataset:
        dataset.write_delta(QuadDelta(make_reading(1), NOTHING))
        count = read_dead_bytes(dataset)
        dataset.write_delta(QuadDelta(make_reading(2), make_reading(1)))
        assert read_dead_bytes(dataset) == count


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_count_outlasts_a_restart_but_not_a_rebuild(tmp_path, end):
    with closing(open_on_disk(tmp_path)) as dataset:
        dataset.write_delta(QuadDelta(make_notes("other"), NOTHING))
        replace_notes(dataset, 2)
        if end == "kill":
            dataset.run_maintenance()
            left_by_kill = (tmp_path / "dead-terms.json").read_bytes()
        count = read_dead_bytes(dataset)
    if end == "kill":
        (tmp_path / "dead-terms.json").write_bytes(left_by_kill)
    with closing(open_on_disk(tmp_path)) as dataset:
        assert read_dead_bytes(dataset) == count > 100_000
    shutil.rmtree(tmp_path / "store")
    with closing(open_on_disk(tmp_path)) as dataset:
        assert read_dead_bytes(dataset) == 0


def test_dead_text_of_a_version_without_the_count_is_freed(tmp_path):
    with closing(open_on_disk(tmp_path)) as dataset:
        replace_notes(dataset, 5)
    (tmp_path / "dead-terms.json").unlink()
    with closing(open_on_disk(tmp_path)) as dataset:
        dataset.run_maintenance()
    assert not has_first_text(tmp_path)
    assert json.loads((tmp_path / "dead-terms.json").read_text())["bytes"] == 0


@pytest.mark.parametrize("seed", range(3))
def test_writes_at_each_step_of_a_rewrite_reach_the_new_store(tmp_path, monkeypatch, seed):
    rng, graphs = Random(seed), set()
    with closing(open_on_disk(tmp_path)) as dataset:
        quads = set(replace_notes(dataset, 4))

        def write_some():
            for _ in range(20):
                group = make_awkward_quads(rng.randrange(10))
                graph = {NamedNode(f"urn:empty{rng.randrange(3)}")}
                delta = QuadDelta(group - quads, group & quads, frozenset(graph - graphs), frozenset(graph & graphs))
                with dataset.store_lock:
                    dataset.write_delta(delta)
                quads.symmetric_difference_update(group)
                graphs.symmetric_difference_update(graph)

        def write_before(owner, name):
            step = getattr(owner, name)
            monkeypatch.setattr(owner, name, lambda *arguments: (write_some(), step(*arguments))[1])

        write_some()
        write_before(DiskStoreDraft, "copy_in_portions")
        write_before(DiskStoreDraft, "merge_files")
        write_before(type(dataset.disk_store_manager), "allow_other_files")
        dataset.run_maintenance()
        assert not has_first_text(tmp_path)
        assert set(dataset.store) == quads
        assert {graph for graph in dataset.store.named_graphs() if "empty" in graph.value} == graphs
        write_some()
    with closing(open_on_disk(tmp_path)) as dataset:
        assert set(dataset.store) == quads


@pytest.mark.parametrize("is_request", [False, True])
def test_files_stay_while_a_query_or_a_paused_request_reads_them(tmp_path, monkeypatch, is_request):
    monkeypatch.setattr(rewrite, "_MAX_WAIT_FOR_READERS_S", 0.01)
    monkeypatch.setattr(rewrite, "_PAUSE_AFTER_READERS_S", 0.01)
    with closing(open_on_disk(tmp_path)) as dataset:
        notes = replace_notes(dataset, 4)
        maintenance = threading.Thread(target=dataset.run_maintenance)
        attempts = []
        acquire = type(dataset.store_lock).__enter__
        monkeypatch.setattr(type(dataset.store_lock), "__enter__", lambda lock: (attempts.append(1), acquire(lock))[1])

        def read_across_attempts(quads):
            first = next(quads)
            maintenance.start()
            wait_until(lambda: len(attempts) > 3 or not maintenance.is_alive())
            assert {first, *quads} == notes

        if is_request:
            with dataset.store_lock, dataset.store_lock.pause():
                read_across_attempts(iter(dataset.store))
        else:
            store = dataset.store
            read_across_attempts(iter(store))
            del store
        maintenance.join()
        assert not dataset.health_problems()
        assert not has_first_text(tmp_path)


def test_rewrite_yields_to_the_recovery_of_a_failed_journal(tmp_path, monkeypatch):
    with closing(open_on_disk(tmp_path)) as dataset:
        replace_notes(dataset, 4)
        journal = dataset.persistent_storage.journal
        monkeypatch.setattr(DiskStoreDraft, "merge_files", lambda _: journal.block_appending("Input/output error"))
        dataset.run_maintenance()
        assert has_first_text(tmp_path)
        dataset.run_maintenance()
        dataset.write_delta(QuadDelta(make_awkward_quads(1), NOTHING))


class FailingDisk:
    """A fault of the file operation with a given number. If it `is_lasting`, all later operations fail too."""

    def __init__(self, patch, number, is_lasting, before_failure):
        self.has_failed = False
        self._operations_left = number
        self._is_lasting = is_lasting
        self._before_failure = before_failure
        for name in ("mkdir", "rename", "unlink", "rmdir", "link", "fsync"):
            patch.setattr(os, name, self._wrap(getattr(os, name)))
        patch.setattr(store_files, "OxigraphStore", self._wrap(store_files.OxigraphStore))
        store_files.OxigraphStore.read_only = OxigraphStore.read_only

    def _wrap(self, operation):
        def run(*arguments, **options):
            self._operations_left -= 1
            if self._operations_left == -1:
                self._before_failure()
                self.has_failed = True
            if self._operations_left == -1 or (self.has_failed and self._is_lasting):
                raise OSError(errno.EIO, "Input/output error")
            return operation(*arguments, **options)

        return run


def copy_as_after_a_kill(directory, copy):
    """Copy a directory at a moment in which RocksDB's threads change none of its files."""

    def list_files():
        return subprocess.run(["find", directory, "-printf", "%p %s\\n"], capture_output=True, check=False).stdout

    while True:
        files = list_files()
        subprocess.run(["cp", "-a", directory, copy], check=False)
        if list_files() == files:
            return
        subprocess.run(["rm", "-r", copy], check=True)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("is_lasting", [False, True])
@pytest.mark.parametrize("numbers", [[30, 65], pytest.param(range(1000), marks=pytest.mark.slow)], ids=["two", "all"])
def test_each_file_operation_can_fail_or_be_the_last_before_a_kill(tmp_path, monkeypatch, caplog, numbers, is_lasting):
    with closing(open_on_disk(tmp_path / "original")) as dataset:
        notes = replace_notes(dataset, 4)
    caplog.set_level("INFO")
    caplog.clear()
    unflushed, later = make_awkward_quads(1), make_awkward_quads(2)
    for number in numbers:
        directory, killed = tmp_path / f"failed-{number}", tmp_path / f"killed-{number}"
        shutil.copytree(tmp_path / "original", directory)
        with closing(open_on_disk(directory)) as dataset:
            dataset.write_delta(QuadDelta(unflushed, NOTHING))
            with monkeypatch.context() as patch:
                disk = FailingDisk(patch, number, is_lasting, partial(copy_as_after_a_kill, directory, killed))
                dataset.run_maintenance()
            if not disk.has_failed:
                assert number > 65
                assert not has_first_text(directory)
                break
            if not is_lasting:
                assert set(dataset.store) == notes | unflushed
            if dataset.persistent_storage.journal.write_error_message:
                wait_until(partial(is_writable, dataset))
            dataset.write_delta(QuadDelta(later, NOTHING))
            assert set(dataset.store) == notes | unflushed | later
        for folder, quads in {directory: notes | unflushed | later, killed: notes | unflushed}.items():
            with closing(open_on_disk(folder)) as dataset:
                assert set(dataset.store) == quads
                assert not [path for path in (folder / "store").iterdir() if path.is_dir()]
    assert "rebuilding" not in caplog.text


def is_writable(dataset):
    dataset.run_maintenance()
    return not dataset.persistent_storage.journal.write_error_message


@pytest.mark.parametrize(("owner", "step"), [(DiskStoreDraft, "merge_files"), (file_exchange, "open_store")])
def test_failed_rewrite_is_reported_and_keeps_the_old_files_until_a_later_one(tmp_path, monkeypatch, owner, step):
    def fail(*_):
        raise StoreError("No space left on device")

    with closing(open_on_disk(tmp_path)) as dataset:
        notes = replace_notes(dataset, 4)
        with monkeypatch.context() as patch:
            patch.setattr(owner, step, fail)
            dataset.run_maintenance()
            assert "No space" in dataset.health_problems()["rewrites"]
            assert has_first_text(tmp_path)
            dataset.write_delta(QuadDelta(make_awkward_quads(1), NOTHING))
        wait_until(lambda: dataset.run_maintenance() or not (dataset.health_problems() or has_first_text(tmp_path)))
        assert set(dataset.store) == notes | make_awkward_quads(1)


@pytest.mark.slow
def test_store_on_a_bind_mount_is_rewritten(tmp_path):
    with bind_mount(tmp_path / "volume", tmp_path / "data/store"):
        with closing(open_on_disk(tmp_path / "data")) as dataset:
            notes = replace_notes(dataset, 4)
            dataset.run_maintenance()
            assert not dataset.health_problems()
            assert not has_first_text(tmp_path / "data")
            dataset.write_delta(QuadDelta(make_awkward_quads(1), NOTHING))
        with closing(open_on_disk(tmp_path / "data")) as dataset:
            assert set(dataset.store) == notes | make_awkward_quads(1)
