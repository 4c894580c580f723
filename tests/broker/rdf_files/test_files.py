"""Reading compressed files, archives and pipes."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import os
import tarfile
import threading
import zipfile
from contextlib import closing
from random import Random

import pytest

from triplewire.broker.rdf_files import RdfFileOpener, UnreadableFile
from triplewire.broker.rdf_files.chunks import open_chunks

CONTENT = Random(1).randbytes(50_000).hex().encode() + b"\n" * 200_000


def build_zip(members):
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, data in members.items():
            archive.writestr(name, data)
    return file.getvalue()


COMPRESSORS = {
    "gzip": gzip.compress,
    "bzip2": lambda data: bz2.compress(data, 1),
    "xz": lambda data: lzma.compress(data, preset=0),
    "zip": lambda data: build_zip({"a.nt": data}),
}


def read_all(path, warn=lambda _: None):
    contents = {}
    with closing(RdfFileOpener(warn)) as opener:
        for file in opener.open_path(path):
            with file.open() as first, file.open() as second:
                contents[file.name.rpartition("/")[2]] = data = first.read()
                assert second.read() == data
    return contents


@pytest.mark.parametrize("name", COMPRESSORS)
def test_compression_is_recognized_by_content_in_files_and_pipes(tmp_path, name):
    data = COMPRESSORS[name](CONTENT)
    (tmp_path / "file").write_bytes(data)
    os.mkfifo(tmp_path / "pipe")
    writer = threading.Thread(target=(tmp_path / "pipe").write_bytes, args=[data])
    writer.start()
    assert [*read_all(tmp_path / "pipe").values(), *read_all(tmp_path / "file").values()] == [CONTENT, CONTENT]
    writer.join()


@pytest.mark.parametrize("name", COMPRESSORS)
def test_cut_off_or_damaged_file_is_an_error(tmp_path, name):
    data = COMPRESSORS[name](CONTENT)
    middle = len(data) // 2
    for broken in (data[:8], data[:middle], data[:-3], data[:middle] + bytes(9) + data[middle + 9 :]):
        (tmp_path / "a").write_bytes(broken)
        with pytest.raises(UnreadableFile):
            read_all(tmp_path / "a")


@pytest.mark.parametrize("name", ["gzip", "bzip2", "xz"])
def test_all_streams_of_a_parallel_compressor_are_read_and_checked(tmp_path, name):
    first, second = COMPRESSORS[name](b"one\n"), COMPRESSORS[name](b"two\n")
    (tmp_path / "a").write_bytes(first + second + bytes(4))
    assert read_all(tmp_path / "a") == {"a": b"one\ntwo\n"}
    (tmp_path / "a").write_bytes(first + b"?" + second[1:])
    with pytest.raises(UnreadableFile):
        read_all(tmp_path / "a")


def test_archive_provides_its_rdf_members_and_warns_of_the_others(tmp_path):
    members = {"d/a.ttl": b"a", "b.nq.gz": gzip.compress(b"b"), "README.txt": b"c", "__MACOSX/._a.ttl": b"d", "d/": b""}
    (tmp_path / "a.zip").write_bytes(build_zip(members))
    warnings = []
    assert read_all(tmp_path / "a.zip", warnings.append) == {"a.ttl": b"a", "b.nq.gz": b"b"}
    assert ["README.txt" in warning for warning in warnings] == [True]


def test_tar_and_empty_archives_are_refused(tmp_path):
    with tarfile.open(tmp_path / "a.tgz", "w:gz") as archive:
        archive.addfile(tarfile.TarInfo("a.nt"))
    (tmp_path / "a.zip").write_bytes(build_zip({}))
    for name in ("a.tgz", "a.zip"):
        with pytest.raises(UnreadableFile):
            read_all(tmp_path / name)


def test_read_after_an_error_does_not_look_like_the_end():
    def fail():
        yield b"a"
        raise UnreadableFile

    file = open_chunks(fail())
    for _ in range(2):
        with pytest.raises(UnreadableFile):
            file.read()
