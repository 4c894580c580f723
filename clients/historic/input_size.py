"""Measures an import in values, which predict its cost. Bytes do not: a value takes 1 in Parquet, and 200 in JSON."""

from __future__ import annotations

import math
from contextlib import suppress
from pathlib import Path
from typing import Final

from .errors import SourceError
from .lexical import SOSA_SIMPLE_RESULT
from .part_files import is_local_path
from .plan import ConstantTerm, FilteredField, MappingPlan, MappingSource
from .sources.local_files import list_local_files
from .sources.parquet_files import open_parquet_file
from .sources.unpacked import has_compressed_suffix, read_stored_sample

_SAMPLE_BYTES: Final = 64 << 10
_MAX_SAMPLED_FILES: Final = 8
# The assumed size of a value in files whose rows cannot be counted cheaply.
_BYTES_PER_VALUE: Final = 25
_BYTES_PER_COMPRESSED_VALUE: Final = 3
_QUADS_PER_VALUE: Final = 5


def count_values_per_row(mapping: MappingPlan, source: MappingSource) -> int:
    """Return the number of readings in a row of a source. In a mapping without any, five quads count as one value."""
    rules = [rule for rule in mapping.rules if rule.source_name == source.name]
    values = [
        rule.object.expression for rule in rules if rule.predicate.expression == ConstantTerm(SOSA_SIMPLE_RESULT[1:-1])
    ]
    # Only one of the filtered fields of a column applies to a row.
    filtered_columns = {value.name for value in values if isinstance(value, FilteredField)}
    count = len(filtered_columns) + sum(not isinstance(value, FilteredField) for value in values)
    return count or max(1, len(rules) // _QUADS_PER_VALUE)


def estimate_value_count(mapping: MappingPlan) -> float:
    """Estimate the values of all sources from their largest files. Return infinity if only Spark can find a source."""
    total = 0.0
    for source in mapping.sources:
        if source.uses_spark_reader or not is_local_path(source.path) or not (files := list_local_files(source.path)):
            return math.inf
        sizes = sorted((file.stat().st_size, file) for file in files)
        sample = sizes[-_MAX_SAMPLED_FILES:]
        values = sum(_estimate_file(file, source.format, count_values_per_row(mapping, source)) for _, file in sample)
        total += values * sum(size for size, _ in sizes) / sum(size for size, _ in sample)
    return total


def _estimate_file(file: Path, format_: str, values_per_row: int) -> float:
    size = file.stat().st_size
    # The import reports a damaged file.
    with suppress(OSError, SourceError):
        if format_ == "parquet":
            with open_parquet_file(file) as parquet:
                return float(parquet.metadata.num_rows * values_per_row)
        if format_ not in ("json", "orc") and (text := read_stored_sample(file, _SAMPLE_BYTES)) is not None:
            return max(text.count(b"\n"), text.count(b"\r"), 1) * values_per_row * size / min(size, _SAMPLE_BYTES)
    is_compressed = file.suffix.lower() == ".orc" or has_compressed_suffix(file.name)
    return size / (_BYTES_PER_COMPRESSED_VALUE if is_compressed else _BYTES_PER_VALUE)
