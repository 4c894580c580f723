"""Known readings are written in many layouts, locales and encodings. A draft reads exactly those, or has a doubt."""

from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from random import Random
from urllib.parse import unquote
from zoneinfo import ZoneInfo

import pytest
from support.drafts import list_readings, preview_draft

from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.short_mapping.corrections import DraftCorrections
from triplewire.clients.historic.short_mapping.drafting import draft_mapping

# The delimiter, the decimal mark, the pattern of dates, and its order.
LOCALES = [
    (",", ".", "%Y-%m-%d", "ymd"),
    (",", ".", "%m/%d/%Y", "mdy"),
    (",", ".", "%m/%d/%y", "mdy"),
    (",", ".", "%m.%d.%Y", "mdy"),
    (",", ".", "%d/%m/%Y", "dmy"),
    (",", ".", "%y/%m/%d", "ymd"),
    (",", ",", "%d/%m/%Y", "dmy"),
    (";", ",", "%d.%m.%Y", "dmy"),
    (";", ",", "%d.%m.%y", "dmy"),
    (";", ",", "%d-%m-%Y", "dmy"),
    (";", ".", "%Y-%m-%d", "ymd"),
    ("\t", ",", "%d/%m/%y", "dmy"),
    ("\t", ".", "%m/%d/%Y", "mdy"),
    ("|", ".", "%Y/%m/%d", "ymd"),
]
ENCODINGS = ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "windows-1252"]
QUANTITIES = [("Z\u00e4hler", "kWh", "KiloW-HR"), ("Temp", "\u00b0C", "DEG_C"), ("Level", "cm", "CentiM")]


@dataclass
class Export:
    text: str
    readings: list[tuple[str, str, float, str]]
    facts: dict[str, object]


def list_times(rng):
    start = datetime(rng.choice([2011, 2024]), rng.choice([1, 2, 5, 6]), rng.randint(1, 14), rng.choice([0, 8, 22]))  # noqa: DTZ001
    count = rng.choice([1, 3, 6, 40])
    if rng.random() < 0.2:
        return [start.replace(month=month) for month in range(1, min(count, 9) + 1)]
    step = timedelta(minutes=rng.choice([15, 60, 720, 1440]))
    return [start + index * step for index in range(count)]


def list_values(rng, count):
    first, step = rng.choice(
        [("998", "14"), ("1012", "3"), ("1.013", "0.001"), ("21.5", "-0.7"), ("12345.5", "100.25")]
    )
    return [Decimal(first) + index * Decimal(step) for index in range(count)]


def write_export(rng):
    delimiter, decimal, date_pattern, date_order = rng.choice(LOCALES)
    zone = rng.choice(["UTC", "Asia/Tokyo", "America/Bogota"])
    times = list_times(rng)
    quantities = rng.sample(QUANTITIES, rng.randint(1, 3))
    columns = [list_values(rng, len(times)) for _ in quantities]
    is_gap_coded = len(times) > 3 and rng.random() < 0.2
    # With decimal commas, a comma-separated file is unusual enough without points between thousands.
    has_grouping = rng.random() < 0.5 and (delimiter, decimal) != (",", ",")

    def format_number(number):
        text = format(number, ",f" if has_grouping else "f")
        text = text.translate(str.maketrans(".,", ",.")) if decimal == "," else text
        return f'"{text}"' if delimiter in text else text

    is_split = rng.random() < 0.3
    clock_pattern = rng.choice(["%H:%M", "%H:%M:%S", "%I:%M %p", *(["%H%M%S"] if is_split else [])])
    time_names = ["Date", "Time"] if is_split else [rng.choice(["Time", "Zeit", "Fecha"])]
    rows, readings = [], []
    for index, time in enumerate(times):
        cells = [time.strftime(date_pattern), time.strftime(clock_pattern)]
        instant = f"{time.replace(tzinfo=ZoneInfo(zone)).astimezone(UTC):%Y-%m-%dT%H:%M:%SZ}"
        values = [column[index] for column in columns]
        if is_gap_coded and index == 2:
            values = [Decimal(-999)] * len(values)
        else:
            readings += [
                (name, instant, float(value), unit) for (name, _, unit), value in zip(quantities, values, strict=True)
            ]
        rows.append([*(cells if is_split else [" ".join(cells)]), *map(format_number, values)])

    header = [[*time_names, *(f"{name} ({symbol})" for name, symbol, _ in quantities)]]
    if rng.random() < 0.3:
        header = [
            [*time_names, *(name for name, _, _ in quantities)],
            [*[""] * len(time_names), *(symbol for _, symbol, _ in quantities)],
        ]
    width = len(header[0])
    above = rng.choice(
        [
            [],
            [["Export of the logger"], []],
            [["Period:", "2024-01-01", "to:", "2024-01-12", ""][:width]],
            [["Date:", "2024-11-02", "", "", ""][:width], [""] * width],
        ]
    )
    header_end, row_end = rng.choice([("", ""), ("", ""), (delimiter, ""), ("", delimiter), (delimiter, delimiter)])
    lines = [
        *map(delimiter.join, above),
        *(delimiter.join(line) + header_end for line in header),
        *(delimiter.join(row) + row_end for row in rows),
    ]
    facts = {"zone": zone, "date_order": date_order, "decimal": decimal, "is_code_missing": {"-999": True}}
    return Export(rng.choice(["\n", "\r\n"]).join([*lines, ""]), sorted(readings), facts)


@pytest.mark.slow
@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("first_seed", range(0, 2000, 50))
def test_draft_gives_the_known_readings_once_its_doubts_are_settled(tmp_path, first_seed):
    path = tmp_path / "export.csv"
    for seed in range(first_seed, first_seed + 50):
        rng = Random(seed)
        export = write_export(rng)
        path.write_bytes(export.text.encode(rng.choice(ENCODINGS)))
        corrections = DraftCorrections()
        while doubts := draft_mapping(path, corrections).doubts:
            (field,) = doubts[0].answers[0].corrections
            assert field in export.facts, (seed, export.text, doubts[0])
            offered = [answer.corrections[field] for answer in doubts[0].answers]
            assert field == "zone" or export.facts[field] in offered, (seed, export.text, doubts[0])
            assert getattr(corrections, field) != export.facts[field], (seed, export.text, doubts[0])
            corrections = replace(corrections, **{field: export.facts[field]})
        preview = preview_draft(path, corrections)
        readings = [(unquote(name), *rest) for _, name, *rest in list_readings(preview)]
        assert (sorted(readings), preview.rejections, preview.doubts) == (export.readings, [], []), (seed, export.text)
        assert not read_mapping(path.with_suffix(".toml")).doubts
