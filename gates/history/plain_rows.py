"""A fast path for backfills in the form that `triplewire import` sends.

That form is TSV with the columns in their usual order, and bare times in UTC. One pattern splits a block of such lines,
and the times are converted without a Python call for each. The fast path reports no errors. It gives up at the first
block with any other line, and `BackfillParser` then reads the whole body line by line.
"""

from __future__ import annotations

import io
import re
import time
from collections import defaultdict
from collections.abc import Callable
from datetime import datetime
from itertools import groupby, islice

from triplewire.broker.history.points import EPOCH, MICROSECOND, Value, encode_double
from triplewire.broker.values.namespaces import XSD

_BLOCK_BYTES = 32 << 10
_TIME = r"[12]\d\d\d-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z"
_DOUBLE = rf'"(-?\d+\.\d+(?:E-?\d+)?)"\^\^<{re.escape(XSD)}double>'


def parse_plain_rows(
    body: bytes, columns: list[str], parse_key: Callable[..., str], parse_value: Callable[[str], Value]
) -> dict[str, dict[int, Value]] | None:
    """Return the values by key and time, or None if the body has another form or an invalid cell."""
    file = io.BytesIO(body)
    if file.readline() != "\t".join(f"?{name}" for name in columns).encode() + b"\n":
        return None
    key_cells = r"\t".join([r"[^\t\n]++"] * (len(columns) - 2))
    row_pattern = re.compile(rf"^({key_cells})\t({_TIME})\t({_DOUBLE}|[^\t\r\n]++)\n", re.ASCII | re.MULTILINE)
    values_by_key: dict[str, dict[int, Value]] = defaultdict(dict)
    try:
        while block := (file.read(_BLOCK_BYTES) + file.readline()).decode():
            rows = row_pattern.findall(block)
            if len(rows) != block.count("\n") or not block.endswith("\n"):
                return None
            keys, time_cells, _, _ = zip(*rows, strict=True)
            times = [(moment - EPOCH) // MICROSECOND for moment in map(datetime.fromisoformat, time_cells)]
            values = [(digits and encode_double(float(digits))) or parse_value(cell) for _, _, cell, digits in rows]
            points = zip(times, values, strict=True)
            for key, run in groupby(keys):
                values_by_key[parse_key(*key.split("\t"))].update(islice(points, len(list(run))))
            time.sleep(0)  # A thread that waits for the GIL otherwise gets it only every few milliseconds.
    except ValueError:
        return None
    return values_by_key
