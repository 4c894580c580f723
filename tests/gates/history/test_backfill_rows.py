"""Parsing the rows of a backfill."""

from __future__ import annotations

import random

import pyoxigraph
import pytest

from triplewire.broker.errors import MalformedRequest, RequestTooLarge
from triplewire.broker.history.points import encode_value
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.values.namespaces import XSD
from triplewire.gates.history.backfill_rows import MAX_BACKFILL_ROWS, BackfillParser

HEADER = "?key\t?time\t?value\n"


def parse(text, *, is_csv=False):
    return BackfillParser(["key"], has_time=True, is_csv=is_csv).parse(text.encode())


@pytest.mark.slow
def test_numbers_become_the_terms_that_the_dataset_would_have():
    rng = random.Random(1)
    cells = [f'"18446744073709551615"^^<{XSD}unsignedLong>', f'"NaN"^^<{XSD}double>', "true", '"a\\tb"@en', "1e3"]
    for _ in range(4000):
        text = rng.choice(["", "", "-", "+"]) + str(rng.randrange(10 ** rng.randrange(20))).zfill(rng.randint(1, 2))
        text += rng.choice(["", ".0", ".50", f".{rng.randrange(10 ** rng.randrange(20))}", ".00001"])
        text += rng.choice(["", "", "e0", f"E{rng.randint(-25, 25)}", f"e{rng.randint(-400, 400):+}"])
        datatype = rng.choice(["", "integer", "decimal", "double", "float", "int"])
        cells.append(f'"{text}"^^<{XSD}{datatype}>' if datatype else text)
    store = OxigraphStore()
    store.load("".join(f"<urn:{n}> <urn:v> {cell} ." for n, cell in enumerate(cells)), pyoxigraph.RdfFormat.TURTLE)
    values = parse(HEADER + "".join(f"<urn:{n}>\t1970-01-01\t{cell}\n" for n, cell in enumerate(cells)))
    assert values == {str(quad.subject): {0: encode_value(quad.object)} for quad in store}
    assert values["<urn:0>"][0][1] == 2.0**64


def test_csv_with_other_column_order_equals_tsv():
    csv = '\ufeffvalue,key,time\r\n1.5,urn:a,2020-01-01\r\n\r\n"two\nlines",room 1,2020-01-01T01:00+01:00\r\n'
    tsv = f'{HEADER}<urn:a>\t2020-01-01\t1.5\n"room 1"\t"2020-01-01"^^<{XSD}date>\t"two\\nlines"'
    assert parse(csv, is_csv=True) == parse(tsv)


@pytest.mark.parametrize(
    "row",
    [
        "<urn:a>\t2020-01-01",
        "<urn:a>\t2020-01-01\t",
        "<urn:a>\tyesterday\t1",
        "<urn:a>\t0001-01-01\t1",
        "<relative>\t2020-01-01\t1",
        "word\t2020-01-01\t1",
        "\t2020-01-01\t1",
        "<urn:a>\t2020-01-01\t1, 2",
        '<urn:a>\t2020-01-01\t"\\q"',
    ],
)
def test_bad_row_is_refused_with_its_line(row):
    with pytest.raises(MalformedRequest, match="line 3"):
        parse(f"{HEADER}<urn:a>\t2020-01-01\t1\n{row}\n")


@pytest.mark.slow
def test_wrong_header_and_too_many_rows_are_refused():
    for text in ("", "?key\t?time\t?mean\n"):
        with pytest.raises(MalformedRequest, match="line 1"):
            parse(text)
    with pytest.raises(RequestTooLarge):
        parse(HEADER + "<urn:a>\t2020-01-01\t1\n" * (MAX_BACKFILL_ROWS + 1))
