"""Tests of reading parts and their manifest."""

import gzip
from io import BytesIO

import pytest
from support.hand_made_parts import observations, write_parts

from triplewire.clients.historic.part_files import (
    NQuadsPartFiles,
    PartFilesError,
    is_local_path,
    to_local_path,
)

LINES = observations(20)


@pytest.mark.parametrize("gzipped", [False, True])
def test_nquads_part_files_are_read_in_manifest_order(tmp_path, gzipped):
    files = write_parts(tmp_path, LINES, 4, gzipped=gzipped)
    result = []
    for part in files.manifest_entries:
        with files.open(part) as lines:
            result += list(lines)

    assert result == LINES
    assert (files.total_lines, files.total_bytes) == (len(LINES), len(b"".join(LINES)))


@pytest.mark.parametrize("size", [1, 7, 100_000, -1])
def test_concatenated_parts_are_complete_for_any_read_size(tmp_path, size):
    read_sizes = []
    files = write_parts(tmp_path, LINES, 4, gzipped=True)
    stream, data = files.open_concatenated(read_sizes.append), BytesIO()
    while chunk := stream.read(size):
        data.write(chunk)

    assert data.getvalue() == b"".join(LINES)
    assert sum(read_sizes) == files.total_bytes


def test_manifest_hash_is_equal_for_equal_file_sets_and_differs_otherwise(tmp_path):
    one, same, other = (
        write_parts(tmp_path / name, lines) for name, lines in (("a", LINES), ("b", LINES), ("c", LINES[1:]))
    )
    assert one.manifest_hash == same.manifest_hash != other.manifest_hash


def test_remote_files_are_downloaded_one_at_a_time_and_local_copies_removed(tmp_path):
    write_parts(tmp_path / "there", LINES, 3)
    here = []

    def fetch(name, to):
        assert not any(path.exists() for path in here if path.name != "manifest.json")
        here.append(to)
        to.write_bytes((tmp_path / "there" / name).read_bytes())

    files = NQuadsPartFiles("hdfs://somewhere/there", fetch)
    stream = files.open_concatenated(lambda _: None)
    result = b"".join(iter(stream.read, b""))

    assert result == b"".join(LINES)
    assert len(here) == 4
    assert not here[0].parent.exists()


def test_directory_without_manifest_is_reported_as_unfinished(tmp_path):
    (tmp_path / "part-0.nq").write_bytes(b"")
    with pytest.raises(PartFilesError, match="never finished"):
        NQuadsPartFiles(str(tmp_path))


@pytest.mark.parametrize(
    "text",
    [
        "",
        "[]",
        "{}",
        "[" * 100_000,
        '{"parts": [{}]}',
        '{"parts": [{"name": "../x", "lines": 1, "bytes": 1}]}',
        '{"parts": [{"name": "x", "lines": "1", "bytes": 1}]}',
    ],
    ids=range(7),
)
def test_invalid_manifest_is_rejected_with_its_path(tmp_path, text):
    (tmp_path / "manifest.json").write_text(text)
    with pytest.raises(PartFilesError, match=r"manifest\.json is not a valid manifest"):
        NQuadsPartFiles(str(tmp_path))


@pytest.mark.parametrize("damage", ["missing", "torn", "not gzip"])
def test_missing_or_corrupt_part_file_raises_an_error_with_its_name(tmp_path, damage):
    files = write_parts(tmp_path, LINES, 1, gzipped=True)
    part = tmp_path / files.manifest_entries[0].name
    if damage == "missing":
        part.unlink()
    else:
        part.write_bytes(gzip.compress(b"x" * 99)[:-9] if damage == "torn" else b"not gzip")

    with (
        pytest.raises(PartFilesError, match=r"part-00000\.nq\.gz"),
        files.open(files.manifest_entries[0]) as lines,
    ):
        lines.read()


@pytest.mark.parametrize(
    ("directory", "local"),
    [
        ("parts", True),
        ("/a/b", True),
        ("file:///a/b%20c", True),
        ("hdfs://a/b", False),
        ("s3a://b", False),
        ("C:/x", True),
    ],
)
def test_only_plain_paths_and_file_urls_are_local(directory, local):
    assert is_local_path(directory) is local


def test_file_url_is_decoded_to_a_path():
    assert str(to_local_path("file:///a/b%20c")) == "/a/b c"
