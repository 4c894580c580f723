"""Inputs and imports read values and IDs alike."""

from __future__ import annotations

import csv
import json
import tomllib
from datetime import datetime
from decimal import Decimal
from fractions import Fraction
from functools import partial
from random import Random

import pytest
from pyoxigraph import RdfFormat, parse
from support.entrances import (
    EX,
    NOON,
    REFUSED,
    build_config,
)

from triplewire.broker.server.parts.connectors import ConnectorsPart
from triplewire.broker.server.settings.checking import check_settings
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.part_files import NQuadsPartFiles
from triplewire.clients.historic.parts.output import MappingRunSettings
from triplewire.clients.historic.parts.report import RejectedRowLimit
from triplewire.gates.connectors.message import InputMessage

pytestmark = pytest.mark.timeout(600)


GAP = "gap"
GAPS = ("", " ", "-", "--", "?", "No data", "NaN", "n/a", "#N/A", "<NA>", "null", "Unknown", "unavailable", None)
STATE_LIKE_GAPS = ("none", "NONE", "None", "nil", "NA", "missing")
FAILED_NUMBERS = (
    *("41,5", "-0,5", "1,234.5", "1.234,5", "1 234", "1\xa0234,5", "1'234.5", "21.5 °C", "45%", "\u20135", "<0.5"),
    *(
        "\uff0d\uff12\uff11",
        "(21.5)",
        "21.5-",
        "#DIV/0!",
        "#VALUE!",
        "Err:502",
        "Infinity",
        "-inf",
        "ovf",
        [1],
        {"a": 1},
    ),
)
NUMBERS_AS_SENT = [(21.5, 21.5), (7, 7), ("21.5", 21.5), (" 21.5\t", 21.5), ("\u22125", -5), ("+1e3", 1000), ("007", 7)]
TEXTS = ("heat", "1.2.3", "192.168.100.200", "255,128,100", "1_single", "12:30", "2026-05-04", "#fff")
NO_NUMBERS = [*((text, GAP) for text in GAPS), *((text, REFUSED) for text in FAILED_NUMBERS)]

# The settings of an input's quantity, those of a mapping's observation, and values with their meanings.
VALUE_CASES = {
    "any value": (
        "",
        'datatype = "mixed"',
        [
            *NUMBERS_AS_SENT,
            *NO_NUMBERS,
            *((text, text) for text in TEXTS),
            *((True, True), ("False", False), (" true ", True), ("\xa0heat ", "heat")),
        ],
    ),
    "a number": (
        'unit = "kWh"',
        'suffix = "kWh"',
        [*NUMBERS_AS_SENT, *NO_NUMBERS, ("2 kWh", 2), ("heat", REFUSED), (True, REFUSED)],
    ),
    "a factor": (
        "factor = 0.001",
        "factor = 0.001",
        [(815051, 815.051), ("-1.1", -0.0011), (0, 0), ("1e-6", 1e-9), (1000, 1), ("heat", REFUSED), *NO_NUMBERS],
    ),
    "a large factor": (
        "factor = 1e9",
        "factor = 1e9",
        [("4.6e-10", 0.46), (1.2449e-8, 12.449), ("-0.0000000000005", -0.0005), ("-0e-12", 0), ("1e17", 1e26)],
    ),
    "words in place of a number": ("range = [0, 1]", "", [(1, 1), *((text, GAP) for text in STATE_LIKE_GAPS)]),
    "an offset": ("offset = -273.15", "offset = -273.15", [(293.25, 20.1), (273.15, 0), ("0", -273.15), (373.15, 100)]),
    "fractions": (
        'factor = "5/9", offset = "-160/9"',
        'factor = "5/9", offset = "-160/9"',
        [(68, 20), (32, 0), (-40, -40), ("70", 21.111111111), (0, -17.777777778), ("68,5", REFUSED)],
    ),
    "states": (
        'on = ["heat", "Öffnen", 1], off = ["idle", "none", 0]',
        'on = ["heat", "Öffnen", 1], off = ["idle", "none", 0]',
        [
            *((value, True) for value in ("heat", " HEAT\xa0", "öFFNEN", 1, 1.0, "1", True, "True")),
            *((value, False) for value in ("idle", "none", 0, False)),
            *((value, REFUSED) for value in ("cool", "heating", 2, [1])),
            *((value, GAP) for value in ("unavailable", "", None)),
        ],
    ),
    "inverted booleans": (
        "on = false, off = true",
        "on = false, off = true",
        [(False, True), ("false", True), (True, False), ("on", REFUSED)],
    ),
}

# An ID and its sensor, by default and with `trim_ids`.
IDS = [
    ("North Pier", "North%20Pier", "North%20Pier"),
    (" North Pier ", "%20North%20Pier%20", "North%20Pier"),
    ("\u3000A\xa0B\ufeff", "\u3000A\xa0B\ufeff", "A\xa0B"),
    ("a/b", "a%2Fb", "a%2Fb"),
    (7, "7", "7"),
    *((blank, REFUSED, REFUSED) for blank in ("", " ", "\xa0", None)),
]


def read_as_input(rows, quantity="", settings=""):
    """Return the sensor and the value that an input reads from each pair of an ID and a value, or why it reads none."""
    text = f'receive = true\nsensor = "id"\nvalues.v = {{ {quantity} }}\n{settings}'
    converter = check_settings(build_config(inputs={"a": tomllib.loads(text)})).sections[ConnectorsPart]["a"]
    results = []
    for id_, value in rows:
        (element,) = converter.convert(InputMessage("", json.dumps({"id": id_, "v": value}).encode(), NOON)).elements
        if element.update is None:
            results.append(GAP if element.values is None else REFUSED)
        else:
            result = element.values["value"]
            results.append((element.values["sensor"], float(result) if isinstance(result, Decimal) else result))
    return results


def read_as_import(engine, file, rows, observation="", settings=""):
    """Return the same as `read_as_input` for a file of the rows, in which each row's number is its time."""
    file.parent.mkdir(exist_ok=True)
    records = [{"id": id_, "v": value, "at": number} for number, (id_, value) in enumerate(rows)]
    with file.open("w", encoding="utf-8", newline="") as stream:
        if file.suffix == ".csv":
            writer = csv.DictWriter(stream, list(records[0]))
            writer.writeheader()
            writer.writerows(records)
        else:
            stream.writelines(f"{json.dumps(record)}\n" for record in records)
    mapping = file.with_suffix(".toml")
    mapping.write_text(
        f"""base = "{EX}"
        sensor = {{ column = "id" }}
        source.path = "{file.name}"
        time = {{ column = "at", formats = "epoch_s" }}
        observation = [{{ property = "v", value = "v"{observation and ", "}{observation} }}]
        {settings}""",
        encoding="utf-8",
    )
    out = file.parent / "out"
    engine(read_mapping(mapping), {}, str(out), MappingRunSettings(rejected_row_limit=RejectedRowLimit.parse("100%")))
    results = [GAP] * len(rows)
    for line in read_rejected_lines(out):
        results[line - (2 if file.suffix == ".csv" else 1)] = REFUSED
    quads = list(parse(b"".join(NQuadsPartFiles(str(out)).read_lines()), RdfFormat.N_QUADS))
    for subject in {quad.subject for quad in quads}:
        facts = {quad.predicate.value.rpartition("/")[2]: quad.object for quad in quads if quad.subject == subject}
        value = facts["hasSimpleResult"]
        convert = {"double": float, "boolean": json.loads, "string": str}[value.datatype.value.partition("#")[2]]
        number = int(datetime.fromisoformat(facts["resultTime"].value).timestamp())
        results[number] = (facts["madeBySensor"].value, convert(value.value))
    return results


def read_rejected_lines(out):
    files = (file for file in (out / "quarantine").rglob("part-*") if file.is_file())
    return [json.loads(line)["line"] for file in files for line in file.read_bytes().splitlines()]


def assert_values(read, cases):
    def tag(meaning):  # 1 and True are equal
        return meaning, isinstance(meaning, bool)

    results = read([("s", value) for value, _ in cases])
    meanings = [result if isinstance(result, str) else result[1] for result in results]
    assert [(value, tag(meaning)) for (value, _), meaning in zip(cases, meanings, strict=True)] == [
        (value, tag(meaning)) for value, meaning in cases
    ]


@pytest.mark.parametrize("name", VALUE_CASES)
def test_values_of_an_input(name):
    quantity, _, cases = VALUE_CASES[name]
    assert_values(partial(read_as_input, quantity=quantity), cases)


@pytest.mark.parametrize("suffix", ["jsonl", "csv"])
@pytest.mark.parametrize("name", VALUE_CASES)
def test_values_of_an_import(engine, tmp_path, name, suffix):
    _, observation, cases = VALUE_CASES[name]
    cases = [case for case in cases if suffix == "jsonl" or not isinstance(case[0], list | dict)]
    assert_values(partial(read_as_import, engine, tmp_path / f"rows.{suffix}", observation=observation), cases)


def test_values_that_an_input_and_an_import_read_differently(engine, tmp_path):
    cases = [*((text, text, GAP) for text in STATE_LIKE_GAPS), ("INF", REFUSED, float("inf")), ("\xa07", 7, REFUSED)]
    assert_values(read_as_input, [case[:2] for case in cases])
    mixed = partial(read_as_import, engine, tmp_path / "a" / "rows.jsonl", observation='datatype = "mixed"')
    assert_values(mixed, [case[::2] for case in cases])
    assert_values(partial(read_as_input, quantity='on = "a", off = "b"'), [(text, GAP) for text in STATE_LIKE_GAPS])
    cases = [("1e24", 1e24, 1e24), ("1e25", 1e25, REFUSED)]
    assert_values(partial(read_as_input, quantity="offset = 1"), [case[:2] for case in cases])
    scaled = partial(read_as_import, engine, tmp_path / "b" / "rows.jsonl", observation="offset = 1")
    assert_values(scaled, [case[::2] for case in cases])


@pytest.mark.slow
@pytest.mark.parametrize(("factor", "offset"), [("1/3600", "0"), ("-0.125", "40.5"), ("5/9", "-160/9"), ("1/2", "0")])
def test_conversions_equal_those_of_fractions(engine, tmp_path, factor, offset):
    random = Random(factor)
    numbers = [Decimal(random.randrange(-(10**12), 10**12)).scaleb(-random.randrange(10)) for _ in range(200)]

    def convert(number):
        exact = (Fraction(number) * Fraction(factor) + Fraction(offset)) * 10**9
        return (1 if exact > 0 else -1) * int(abs(exact) + Fraction(1, 2)) / 10**9

    cases = [(f"{number:f}", convert(number)) for number in numbers]
    settings = f'factor = "{factor}", offset = "{offset}"'
    assert_values(partial(read_as_input, quantity=settings), cases)
    assert_values(partial(read_as_import, engine, tmp_path / "rows.csv", observation=settings), cases)


@pytest.mark.slow
@pytest.mark.parametrize(
    "settings", ["factor = 1e9", 'factor = "-1000000/3", offset = 0.5', "factor = -0.5555555555555556", "offset = -1"]
)
def test_conversions_keep_all_digits_as_an_input_does(engine, tmp_path, settings):
    random = Random(settings)
    numbers = [random.uniform(-1, 1) * 10 ** random.randint(-25, 12) for _ in range(200)]
    texts = [*map(repr, numbers), *(f"{Decimal(repr(number)):f}" for number in numbers), "+.5E-9", "5.e1", "0.0e5"]
    texts += ["0.00000000049999999999", "0.00000000050000000001", f"{Decimal(0.1)}"]  # noqa: RUF032 - 55 digits
    rows = [("s", text) for text in texts]
    assert read_as_import(engine, tmp_path / "rows.csv", rows, settings) == read_as_input(rows, settings)


@pytest.mark.parametrize("trims", [False, True])
def test_ids_of_an_input_and_an_import(engine, tmp_path, trims):
    settings = "trim_ids = true" if trims else ""
    rows = [(id_, 1) for id_, *_ in IDS]
    expected = [REFUSED if case[1] == REFUSED else (f"{EX}sensor/{case[1 + trims]}", 1) for case in IDS]
    assert read_as_input(rows, settings=settings) == expected
    assert read_as_import(engine, tmp_path / "a" / "rows.jsonl", rows, settings=settings) == expected
    if not trims:
        expected[1] = (f"{EX}sensor/North%20Pier", 1)  # a cell of CSV loses its spaces
    assert read_as_import(engine, tmp_path / "b" / "rows.csv", rows, settings=settings) == expected
