"""Tests of drafts for JSON Lines in which a line can have a list of records."""

import json

import pytest
from support.drafts import list_readings, preview_draft

from triplewire.clients.historic.errors import MappingError
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.short_mapping import record_sample
from triplewire.clients.historic.short_mapping.drafting import draft_mapping

TIMES = [f"2024-05-14T1{hour}:00:00Z" for hour in range(3)]
SENT = "2024-05-15T00:00:00Z"
MOMENTS = [{"time": time, "level": number + 0.5} for number, time in enumerate(TIMES)]


def list_gateways(time):
    return [{"gateway": f"g{n}", "time": time.replace("Z", f".{n}Z"), "rssi": -80 - n, "snr": n} for n in range(4)]


PACKINGS = {
    "uploads": lambda id_: [{"id": id_, "log": MOMENTS}],
    "mixed": lambda id_: [{"id": id_, **MOMENTS[0]}, {"id": id_, "log": []}, {"id": id_, "log": MOMENTS[1:]}],
    "one moment each": lambda id_: [{"id": id_, "log": [moment]} for moment in MOMENTS],
    "nested": lambda id_: [{"device": {"id": id_}, "time": SENT, "rssi": -80.5, "object": {"log": MOMENTS}}],
    "latest value": lambda id_: [{"id": id_, "humid": 55.5, "log": MOMENTS}],
    "lists": lambda id_: [[{"id": id_, **moment} for moment in MOMENTS]],
    "polls": lambda id_: [{"time": SENT, "items": [{"id": id_, **moment} for moment in MOMENTS]}],
    "gateways": lambda id_: [{"id": id_, **moment, "rx": list_gateways(moment["time"])} for moment in MOMENTS],
}


def write_lines(folder, messages):
    path = folder / "messages.jsonl"
    path.write_text("".join(f"{json.dumps(message)}\n" for message in messages))
    return path


@pytest.mark.slow
@pytest.mark.parametrize("ids", [("a", "b"), (17, 23)])
@pytest.mark.parametrize("packing", PACKINGS)
def test_draft_gives_the_same_readings_however_they_are_packed(tmp_path, packing, ids):
    path = write_lines(tmp_path, [message for id_ in ids for message in PACKINGS[packing](id_)])
    expected = [(str(id_), "level", moment["time"], moment["level"], "") for id_ in ids for moment in MOMENTS]
    assert sorted(list_readings(preview_draft(path))) == expected


@pytest.mark.slow
def test_draft_finds_a_rare_upload_and_names_what_it_leaves_out(tmp_path):
    singles = [{"id": f"s{number}", **moment} for number in range(200) for moment in MOMENTS]
    text = draft_mapping(write_lines(tmp_path, [*singles, {"id": "a", "volts": 3.5, "log": MOMENTS}])).text
    assert 'each = "log"' in text
    assert "'$message.volts'" in text


@pytest.mark.parametrize(("path", "each"), [("a.csv", "log"), ("a.jsonl", "log[*]"), ("a.jsonl", "log[")])
def test_each_that_cannot_apply_is_refused(tmp_path, path, each):
    (tmp_path / "mapping.toml").write_text(f"""
        base = "http://example.org/"
        sensor = "a"
        source = {{ path = "{path}", each = "{each}" }}
        time = {{ column = "time" }}
        observation = [{{ property = "level", value = "level" }}]""")
    with pytest.raises(MappingError, match="each"):
        read_mapping(tmp_path / "mapping.toml")


@pytest.mark.slow
@pytest.mark.parametrize("packing", ["uploads", "lists"])
@pytest.mark.parametrize("has_gateways", [False, True])
def test_draft_reads_an_upload_that_comes_after_its_sample(tmp_path, monkeypatch, packing, has_gateways):
    monkeypatch.setattr(record_sample, "_MAX_SAMPLED_VALUES", 300)
    monkeypatch.setattr(record_sample, "_MAX_SEARCHED_CHARS", 1000)
    gateways = {"rx": list_gateways(SENT)} if has_gateways else {}
    ids = [f"s{number}" for number in range(100)]
    singles = [{"id": id_, **moment, **gateways} for id_ in ids for moment in MOMENTS]
    path = write_lines(tmp_path, singles + PACKINGS[packing]("late"))
    expected = [(id_, "level", moment["time"], moment["level"], "") for id_ in [*ids, "late"] for moment in MOMENTS]
    assert list_readings(preview_draft(path)) == sorted(expected)
