"""Tests of adapting the chunk size to the broker's response times."""

import pytest

from triplewire.clients.historic.loading.online import UploadChunkSettings, UploadChunkSizer

SETTINGS = UploadChunkSettings(target_duration_s=0.02, min_lines=50, max_lines=10_000, initial_lines=500)


def converged_size(line_s, overhead_s=0.0):
    """Return the chunk size after 50 responses, if each line takes the broker `line_s` seconds."""
    size = UploadChunkSizer(SETTINGS, overhead_s)
    for _ in range(50):
        size.record_chunk_duration(size.next_chunk_line_count, overhead_s + size.next_chunk_line_count * line_s)
    return size.next_chunk_line_count


@pytest.mark.parametrize("line_s", [10e-6, 40e-6, 200e-6])
def test_upload_chunk_size_adapts_until_a_request_takes_the_target_duration(line_s):
    assert converged_size(line_s) * line_s == pytest.approx(SETTINGS.target_duration_s, rel=0.05)


@pytest.mark.parametrize(("line_s", "lines"), [(1e-7, 10_000), (1.0, 50), (0.0, 10_000)])
def test_chunk_size_stays_within_configured_limits(line_s, lines):
    assert converged_size(line_s) == lines


def test_network_latency_does_not_shrink_chunks():
    assert converged_size(10e-6, overhead_s=0.2) == pytest.approx(2000, rel=0.05)


def test_one_slow_response_at_most_halves_the_chunk_size():
    """A snapshot can delay a single response."""
    size = UploadChunkSizer(SETTINGS)
    for _ in range(20):
        size.record_chunk_duration(size.next_chunk_line_count, size.next_chunk_line_count * 10e-6)
    before = size.next_chunk_line_count
    size.record_chunk_duration(size.next_chunk_line_count, 3.0)

    assert before // 2 <= size.next_chunk_line_count < before
    for _ in range(40):
        size.record_chunk_duration(size.next_chunk_line_count, size.next_chunk_line_count * 10e-6)
    assert size.next_chunk_line_count == pytest.approx(before, rel=0.1)


def test_chunk_rejected_as_too_large_caps_later_chunks_even_below_the_minimum_size():
    size = UploadChunkSizer(SETTINGS)
    size.record_chunk_too_large(60)
    for _ in range(20):
        size.record_chunk_duration(size.next_chunk_line_count, 1e-6)

    assert size.next_chunk_line_count == 30
    size.record_chunk_too_large(1)
    assert size.next_chunk_line_count == 1
