"""Tests of the fingerprint that tells whether existing parts came from the same inputs."""

import os

import pytest

from triplewire.clients.historic.loading.resume import (
    InputFingerprintFile,
    fingerprint_mapping_inputs,
    total_source_bytes,
)


@pytest.fixture
def files(tmp_path):
    (tmp_path / "mapping.toml").write_text("a")
    (tmp_path / "folder" / "deep").mkdir(parents=True)
    for name in ("one.csv", "two.csv", "folder/three.csv", "folder/deep/four.csv"):
        (tmp_path / name).write_text(name)
    return tmp_path


def fingerprint_of(files, *sources, more=()):
    return fingerprint_mapping_inputs(files / "mapping.toml", [str(files / source) for source in sources], *more)


@pytest.mark.parametrize("source", ["one.csv", "*.csv", "folder", "f*/deep"])
def test_unchanged_files_have_the_same_fingerprint(files, source):
    assert fingerprint_of(files, source) == fingerprint_of(files, source)


@pytest.mark.parametrize(
    ("source", "changed"),
    [
        ("one.csv", "one.csv"),
        ("*.csv", "two.csv"),
        ("*.csv", "new.csv"),
        ("folder", "folder/deep/four.csv"),
        ("one.csv", "mapping.toml"),
    ],
)
def test_changed_or_new_file_changes_the_fingerprint(files, source, changed):
    before = fingerprint_of(files, source)
    with (files / changed).open("a") as file:
        file.write("more")

    assert fingerprint_of(files, source) != before


def test_total_source_size_sums_files_globs_and_folders_and_is_infinite_if_remote(files):
    (files / "a [1].csv").write_text("12345")
    assert total_source_bytes([str(files / "a [1].csv")]) == 5
    assert total_source_bytes([f"{{{files}/one.csv,{files}/two.csv}}", str(files / "folder")]) == 50
    assert total_source_bytes(["hdfs://host/a.csv"]) == float("inf")


def test_modification_time_changes_the_fingerprint(files):
    before = fingerprint_of(files, "one.csv")
    os.utime(files / "one.csv", (1, 1))
    assert fingerprint_of(files, "one.csv") != before


def test_extra_options_change_the_fingerprint(files):
    assert (
        fingerprint_of(files, "one.csv")
        != fingerprint_of(files, "one.csv", more=("x",))
        != fingerprint_of(files, "one.csv", more=("y",))
    )


def test_remote_sources_are_fingerprinted_by_path(files):
    one, same, other = (fingerprint_mapping_inputs(files / "mapping.toml", [f"hdfs://a/{name}"]) for name in "bbc")
    assert one == same != other


def test_fingerprint_file_matches_only_the_saved_fingerprint_and_none_after_removal(tmp_path):
    environment = {"XDG_STATE_HOME": str(tmp_path)}
    inputs = InputFingerprintFile("hdfs://a/parts", environment)
    assert not inputs.matches_fingerprint("f", "m")
    inputs.save("f", "m")

    assert InputFingerprintFile("hdfs://a/parts/", environment).matches_fingerprint("f", "m")
    assert not inputs.matches_fingerprint("f", "other")
    assert not inputs.matches_fingerprint("other", "m")
    assert not InputFingerprintFile("hdfs://a/other", environment).matches_fingerprint("f", "m")
    inputs.remove()
    inputs.remove()
    assert not inputs.matches_fingerprint("f", "m")


def test_corrupt_fingerprint_file_is_treated_as_a_mismatch(tmp_path):
    inputs = InputFingerprintFile("parts", {"XDG_STATE_HOME": str(tmp_path)})
    inputs.save("f", "m")
    (path,) = (tmp_path / "triplewire").iterdir()
    path.write_text("[" * 60_000)
    assert not inputs.matches_fingerprint("f", "m")
