"""The fast path for an import's rows, against the general parser."""

from __future__ import annotations

from random import Random

import pytest

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.values.namespaces import XSD
from triplewire.gates.history.backfill_rows import BackfillParser
from triplewire.gates.history.plain_rows import parse_plain_rows

pytestmark = pytest.mark.slow

COLUMNS = ["a", "b", "time", "value"]
HEADER = "?a\t?b\t?time\t?value\n"
ODD_CELLS = ["", "\n", "1\t2", "1\r", "word", "2021-02-30T00:00:00Z", "0001-01-01T00:00:00Z", "2021-01-01", "1.50"]


def draw_row(rng):
    digits = rng.choice([f"{rng.uniform(-9, 9):.3f}E{rng.randint(-20, 20)}", "0.0", "-0.0", "1.0E999", "NaN"])
    value = rng.choice([f'"{digits}"^^<{XSD}double>'] * 5 + ["21.5", "7", "true", '"Küche"'])
    moment = f"{rng.choice([1969, 2026])}-05-04T10:00:{rng.randrange(60):02}{rng.choice(['', '.25', '.1234567'])}Z"
    return [f"<urn:{rng.randrange(2)}>", rng.choice(["1", "01", '"é"']), moment, value]


def parse(text):
    try:
        return BackfillParser(COLUMNS[:2], has_time=True, is_csv=False).parse(text.encode())
    except MalformedRequest as error:
        return str(error)


@pytest.mark.parametrize("row_count", [1, 20, 700])
def test_result_equals_that_of_the_general_parser(row_count):
    rng = Random(row_count)
    for _ in range(min(200, 3000 // row_count)):
        rows = [draw_row(rng) for _ in range(row_count)]
        is_plain = rng.random() < 0.5
        if not is_plain:
            rng.choice(rows)[rng.randrange(4)] = rng.choice(ODD_CELLS)
        text = HEADER + "\n".join(map("\t".join, rows)) + ("\n" if is_plain else rng.choice(["", "\n"]))
        assert not is_plain or parse_plain_rows(text.encode(), COLUMNS, max, str)
        assert parse(text) == parse(text.removeprefix("?"))  # The fast path does not accept this header.
