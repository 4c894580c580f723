"""Tests of estimating the values of an import."""

import math
from random import Random

import pandas as pd
import pytest

from triplewire.clients.historic.input_size import estimate_value_count
from triplewire.clients.historic.mappings import read_mapping

MAPPING = """
base = "http://example.org/"
sensor = "s"
source = { path = "%s" }
time = { column = "time" }
observation = [{ property = "a", value = "a" }, { property = "b", value = "b" }]
"""


def estimate(folder, path):
    (folder / "mapping.toml").write_text(MAPPING % path)
    return estimate_value_count(read_mapping(folder / "mapping.toml", "http://localhost/"))


@pytest.mark.parametrize("name", ["data.csv", "data.csv.gz", "data.parquet"])
def test_estimate_does_not_depend_on_the_format(tmp_path, name):
    rng = Random(1)
    frame = pd.DataFrame({"time": "2020-01-01", "a": [rng.random() for _ in range(10_000)], "b": 1})
    (frame.to_parquet if name.endswith("parquet") else frame.to_csv)(tmp_path / name)
    assert estimate(tmp_path, name) == pytest.approx(20_000, rel=0.1)


@pytest.mark.parametrize("path", ["s3a://bucket/data.csv", "missing.csv"])
def test_source_that_only_spark_can_find_counts_as_large(tmp_path, path):
    assert estimate(tmp_path, path) == math.inf
