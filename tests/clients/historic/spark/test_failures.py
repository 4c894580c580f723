"""Tests of reporting a failed Spark job."""

from __future__ import annotations

import gzip

import pytest
from support.histories import MAPPING, run

from triplewire.clients.historic.generator import generate_sensor_csv_rows


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_file_that_breaks_during_the_job_is_reported_in_one_line_with_the_cause(tmp_path):
    (tmp_path / "m.ttl").write_text(MAPPING)
    (tmp_path / "cut.csv.gz").write_bytes(gzip.compress("".join(generate_sensor_csv_rows(5000)).encode())[:-100])
    process = run(tmp_path, "--mapping=m.ttl", "--out=out", "cut.csv.gz")
    *java_warnings, line = process.stderr.splitlines()
    assert process.returncode == 1
    assert all(warning.startswith("WARNING: ") for warning in java_warnings), process.stderr
    assert "cut.csv.gz" in line
    assert "EOFException" in line
