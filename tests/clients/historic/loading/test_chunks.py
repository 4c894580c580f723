"""Tests of cutting lines into chunks between subjects."""

from hypothesis import given
from hypothesis import strategies as st

from triplewire.clients.historic.loading.chunks import ChunkReader, find_split_index


def build_lines(subject_sizes):
    return [
        f"<urn:s{subject}> <urn:p> <urn:o{number}> .\n".encode()
        for subject, size in enumerate(subject_sizes)
        for number in range(size)
    ]


def read_chunks(lines, max_lines, max_bytes):
    reader = ChunkReader(iter(lines))
    return list(iter(lambda: reader.read_chunk(max_lines, max_bytes), []))


@given(st.lists(st.integers(1, 12), max_size=30), st.integers(1, 40), st.integers(1, 1000))
def test_chunks_have_all_lines_in_order_and_each_subject_in_one_chunk(subject_sizes, max_lines, max_bytes):
    lines = build_lines(subject_sizes)
    chunks = read_chunks(lines, max_lines, max_bytes)

    assert [line for chunk in chunks for line in chunk] == lines
    assert sum(len({line.split()[0] for line in chunk}) for chunk in chunks) == len(subject_sizes)
    assert all(len(chunk) <= max_lines or chunk[0].split()[0] == chunk[-1].split()[0] for chunk in chunks)


def test_huge_subject_is_split():
    assert max(map(len, read_chunks(build_lines([10_000]), 50, 10**6))) <= 200


def test_split_is_between_subjects_if_there_are_several():
    assert find_split_index(build_lines([2, 9, 1])) == 2
    assert find_split_index(build_lines([8])) == 4
