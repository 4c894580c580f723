"""Known readings are written in many layouts, locales and encodings. A draft reads exactly those, or has a doubt."""

import json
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


def write_probe_export(rng):
    """Return an export that may have words among its numbers, depths that recur, and a second list, and its suffix."""
    depths = rng.choice([[], [], [1, 5, 20], [0.5, 2.5], list(range(2, 56))])
    words = rng.sample(["High", "Low", "OVER", "BDL", "T", "dry", "ERR"], rng.randint(0, 2))
    is_missing = {word: rng.random() < 0.5 for word in words}
    places = []
    for _ in range(rng.randint(6, 12)):
        places += [depth for depth in depths if len(depths) < 10 or rng.random() < 0.95] or [None]
    values = [round(rng.uniform(4, 25), 2) for _ in places]
    for index, word in zip(rng.sample(range(len(values)), len(words)), words, strict=True):
        values[index] = word
    depth_name = rng.choice(["Depth (m)", "depth", "Tiefe"])
    rows, readings = [], []
    for index, (depth, value) in enumerate(zip(places, values, strict=True)):
        time = f"{datetime(2025, 6, 1, tzinfo=UTC) + timedelta(minutes=index):%Y-%m-%dT%H:%M:%SZ}"
        rows.append({"time": time, "station": "lake", **({depth_name: depth} if depths else {}), "temp": value})
        if not is_missing.get(value):
            readings.append((depth or 0, time, value))
    facts = {"is_code_missing": is_missing, "records": "$.observed[*]"}
    if rng.random() < 0.5:
        text = "".join(",".join(map(str, cells)) + "\n" for cells in [rows[0], *(row.values() for row in rows)])
        return Export(text, readings, facts), ".csv"
    lists = {"observed": rows}
    for name in rng.sample(["forecast", "normals"], rng.randint(0, 2)):
        lists[name] = [{"time": row["time"], "temp": 99.5} for row in rows * 3][: rng.randint(1, 3 * len(rows))]
    return Export(json.dumps(dict(rng.sample(list(lists.items()), len(lists)))), readings, facts), ".json"


def answer_truthfully(doubt, facts):
    """Return the corrections with which a user who knows the export answers a doubt."""
    if doubt.columns:
        names = [column.name for column in doubt.columns]
        return {"sensor_columns": tuple(name for name in names if name not in ("time", "temp"))}
    for answer in doubt.answers:
        ((field, value),) = answer.corrections.items()
        if value.items() <= facts[field].items() if isinstance(value, dict) else value == facts[field]:
            return answer.corrections
    raise AssertionError(doubt)


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("first_seed", range(0, 400, 20))
def test_draft_neither_drops_nor_merges_readings_unasked(tmp_path, first_seed):
    for seed in range(first_seed, first_seed + 20):
        export, suffix = write_probe_export(Random(seed))
        path = tmp_path / f"export{suffix}"
        path.write_text(export.text)
        corrections = DraftCorrections()
        while doubts := draft_mapping(path, corrections).doubts:
            doubt = min(doubts, key=lambda doubt: doubt.subject != "table")
            answered = replace(corrections, **answer_truthfully(doubt, export.facts))
            assert answered != corrections, (seed, doubt)
            corrections = answered
        preview = preview_draft(path, corrections)
        readings = [
            (float(sensor.partition("/lake/")[2] or 0), time, value if value.isalpha() else float(value))
            for _, sensor, _, time, value, _ in preview.readings
        ]
        assert (readings, preview.rejections, preview.doubts) == (export.readings, [], []), seed
