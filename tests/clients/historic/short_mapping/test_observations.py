"""Tests of the quads that the observations of a short mapping produce."""

from __future__ import annotations

import pytest
from support.mapping_files import form
from support.plain_mapping import map_rows

from triplewire.clients.historic.errors import MappingError
from triplewire.clients.historic.plan import RowRejectionReason

HEAD = """
base = "https://example.org/"
sensor = { column = "s" }
[source]
path = "a.csv"
[time]
column = "t"
zone = "Europe/Berlin"
"""
TEMPERATURE_OBSERVATION = """
[[observation]]
property = "temperature"
value = "v"
"""
SPELLINGS_OF_ONE_COLUMN = ('{ column = "s" }', '{ column = "s", names = { a = "one" } }', '{ template = "at/{s}" }')
SOSA = "http://www.w3.org/ns/sosa/"
QUDT = "http://qudt.org/schema/qudt/"
XSD = "http://www.w3.org/2001/XMLSchema#"
RDF = "http://www.w3.org/1999/02/22-rdf-syntax-ns#"


def map_with_toml(directory, text: str, *rows: dict[str, str | None]):
    return map_rows(rows, form(directory, text))


def describe_subject(lines, subject: str) -> set[tuple[str, str]]:
    """Return the (predicate, object) pairs of a subject below the base."""
    start = f"<https://example.org/{subject}> "
    pairs = (line.removeprefix(start).removesuffix(" .").split(" ", 1) for line in lines if line.startswith(start))
    return {(predicate[1:-1], object_) for predicate, object_ in pairs}


def test_row_gives_sosa_observation_with_utc_time_and_canonical_number(tmp_path):
    lines, rejections = map_with_toml(
        tmp_path, HEAD + TEMPERATURE_OBSERVATION, {"s": "a b", "t": "2026-07-01 10:00", "v": "20.50"}
    )
    assert not rejections
    assert len(lines) == 5
    assert describe_subject(lines, "observation/a%20b/temperature/2026-07-01T08%3A00%3A00Z") == {
        (RDF + "type", f"<{SOSA}Observation>"),
        (SOSA + "madeBySensor", "<https://example.org/sensor/a%20b>"),
        (SOSA + "observedProperty", "<https://example.org/temperature>"),
        (SOSA + "resultTime", f'"2026-07-01T08:00:00Z"^^<{XSD}dateTime>'),
        (SOSA + "hasSimpleResult", f'"2.05E1"^^<{XSD}double>'),
    }


def test_unit_adds_qudt_quantity_value(tmp_path):
    text = HEAD + TEMPERATURE_OBSERVATION + 'unit = "°C"\ndatatype = "decimal"\n'
    lines, _ = map_with_toml(tmp_path, text, {"s": "a", "t": "2026-07-01 10:00", "v": "20.50"})
    end = "a/temperature/2026-07-01T08%3A00%3A00Z"
    assert (SOSA + "hasResult", f"<https://example.org/result/{end}>") in describe_subject(lines, f"observation/{end}")
    assert describe_subject(lines, f"result/{end}") == {
        (RDF + "type", f"<{QUDT}QuantityValue>"),
        (QUDT + "numericValue", f'"20.5"^^<{XSD}decimal>'),
        (QUDT + "unit", "<http://qudt.org/vocab/unit/DEG_C>"),
    }


def test_equal_instants_in_different_notations_give_one_observation(tmp_path):
    rows = [
        {"s": "a", "t": text, "v": "1"}
        for text in (
            "2026-07-01 10:00",
            "2026-07-01T10:00:00.000",
            "2026-07-01T08:00Z",
            "2026-07-01T04:00:00-04:00",
        )
    ]
    once, _ = map_with_toml(tmp_path, HEAD + TEMPERATURE_OBSERVATION, rows[0])
    lines, rejections = map_with_toml(tmp_path, HEAD + TEMPERATURE_OBSERVATION, *rows)
    assert (lines, rejections) == (once, [])


def test_different_sensors_properties_and_times_give_distinct_observations(tmp_path):
    text = HEAD + TEMPERATURE_OBSERVATION + '[[observation]]\nproperty = "humidity"\nvalue = "w"\n'
    rows = [
        {"s": sensor, "t": time, "v": "1", "w": "2"}
        for sensor in ("a", "a/temperature", "b")
        for time in ("2026-07-01", "2026-07-02")
    ]
    lines, _ = map_with_toml(tmp_path, text, *rows)
    assert sum(line.endswith(f"<{SOSA}Observation> .") for line in lines) == 12


def test_row_without_value_is_skipped_by_default_and_rejected_with_gaps_reject_setting(tmp_path):
    row = {"s": "a", "t": "2026-07-01", "v": None}
    assert map_with_toml(tmp_path, HEAD + TEMPERATURE_OBSERVATION, row) == (set(), [])
    assert map_with_toml(tmp_path, HEAD + TEMPERATURE_OBSERVATION + 'gaps = "reject"\n', row) == (
        set(),
        [(0, RowRejectionReason.MISSING_VALUE)],
    )
    assert map_with_toml(tmp_path, 'gaps = "reject"\n' + HEAD + TEMPERATURE_OBSERVATION, row) == (
        set(),
        [(0, RowRejectionReason.MISSING_VALUE)],
    )


@pytest.mark.parametrize(
    ("text", "nulls", "is_gap"),
    [
        ("NULL", "", True),
        (" nan ", "", True),
        ("n/a", "", True),
        (" -999.00", "-999", True),
        (-999, "-999", True),
        ("-999", "", False),
        ("-99", "-999", False),
        ("err 3", '"ERR 3"', True),
    ],
)
def test_null_nan_and_configured_no_data_values_give_no_observation(tmp_path, text, nulls, is_gap):
    nulls = f"nulls = [{nulls}]\n"
    lines, rejections = map_with_toml(
        tmp_path, HEAD + TEMPERATURE_OBSERVATION + nulls, {"s": "a", "t": "2026-07-01", "v": text}
    )
    assert (not lines, rejections) == (is_gap, [])


@pytest.mark.parametrize(
    ("row", "reason"),
    [
        ({"s": None, "t": "2026-07-01", "v": "1"}, RowRejectionReason.MISSING_VALUE),
        ({"s": "a", "t": None, "v": "1"}, RowRejectionReason.MISSING_VALUE),
        ({"s": "a", "t": "2026-02-30", "v": "1"}, RowRejectionReason.IMPOSSIBLE_TIME),
        ({"s": "a", "t": "2026-03-29 02:30", "v": "1"}, RowRejectionReason.IMPOSSIBLE_TIME),
        ({"s": "a", "t": "2026-07-01", "v": "1,5"}, RowRejectionReason.BAD_NUMBER),
        ({"s": "a", "t": "2026-07-01", "v": "21 C"}, RowRejectionReason.BAD_NUMBER),
    ],
)
def test_row_with_missing_sensor_bad_time_or_bad_number_is_rejected_without_quads(tmp_path, row, reason):
    assert map_with_toml(tmp_path, HEAD + TEMPERATURE_OBSERVATION, row) == (set(), [(0, reason)])


LONG_FORMAT_MAPPING = (
    HEAD
    + """
[[observation]]
property = { column = "kind", names = { t = "temperature", rh = "humidity" } }
value = "v"
unit = { column = "u" }
"""
)


def test_property_and_unit_can_come_from_columns(tmp_path):
    rows = [
        {"s": "a", "t": "2026-07-01", "kind": "t", "v": "1", "u": "°C"},
        {"s": "a", "t": "2026-07-01", "kind": "rh", "v": "2", "u": "%"},
    ]
    lines, rejections = map_with_toml(tmp_path, LONG_FORMAT_MAPPING, *rows)
    assert not rejections
    time = "2026-06-30T22%3A00%3A00Z"
    assert (QUDT + "unit", "<http://qudt.org/vocab/unit/PERCENT>") in describe_subject(lines, f"result/a/rh/{time}")
    assert (SOSA + "observedProperty", "<https://example.org/temperature>") in describe_subject(
        lines, f"observation/a/t/{time}"
    )


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"kind": "x"}, RowRejectionReason.UNKNOWN_NAME),
        ({"u": "x"}, RowRejectionReason.UNKNOWN_NAME),
        ({"u": None}, RowRejectionReason.MISSING_VALUE),
    ],
)
def test_unknown_property_or_unit_rejects_the_row(tmp_path, change, reason):
    row = {"s": "a", "t": "2026-07-01", "kind": "t", "v": "1", "u": "°C"} | change
    lines, rejections = map_with_toml(tmp_path, LONG_FORMAT_MAPPING, row)
    assert (lines, rejections) == (set(), [(0, reason)])


@pytest.mark.parametrize("trims", ["false", "true"])
@pytest.mark.parametrize("feature", SPELLINGS_OF_ONE_COLUMN)
@pytest.mark.parametrize("sensor", SPELLINGS_OF_ONE_COLUMN)
def test_feature_from_the_column_of_the_sensor_is_not_part_of_the_iri(tmp_path, sensor, feature, trims):
    head = f"trim_ids = {trims}\nfeature = {feature}" + HEAD.replace('{ column = "s" }', sensor)
    lines, _ = map_with_toml(tmp_path, head + TEMPERATURE_OBSERVATION, {"s": "a", "t": "2026-07-01 10:00", "v": "1"})
    assert describe_subject(lines, "observation/a/temperature/2026-07-01T08%3A00%3A00Z")


def test_two_spellings_of_one_sensor_column_cannot_share_a_property(tmp_path):
    with pytest.raises(MappingError, match=r"observation\[2\]\.property"):
        form(tmp_path, f"{HEAD}{TEMPERATURE_OBSERVATION * 2}sensor = {SPELLINGS_OF_ONE_COLUMN[1]}")


def test_feature_is_part_of_observation_iri_only_if_it_comes_from_the_row(tmp_path):
    text = 'feature = { column = "room" }\n' + HEAD + TEMPERATURE_OBSERVATION
    rows = [{"s": "a", "t": "2026-07-01", "v": "1", "room": room} for room in ("x", "y")]
    lines, _ = map_with_toml(tmp_path, text, *rows)
    for room in "xy":
        result = describe_subject(lines, f"observation/a/temperature/{room}/2026-06-30T22%3A00%3A00Z")
        assert (SOSA + "hasFeatureOfInterest", f"<https://example.org/feature/{room}>") in result
    lines, _ = map_with_toml(
        tmp_path,
        'feature = "room/x"\n' + HEAD + TEMPERATURE_OBSERVATION,
        {"s": "a", "t": "2026-07-01", "v": "1"},
    )
    assert describe_subject(lines, "observation/a/temperature/2026-06-30T22%3A00%3A00Z")


def test_procedure_phenomenon_time_and_graph_are_added_if_configured(tmp_path):
    text = (
        'procedure = "manual"\ngraph = "g"\n'
        + HEAD.replace("[time]", "[time]\nphenomenon = true")
        + TEMPERATURE_OBSERVATION
    )
    lines, _ = map_with_toml(tmp_path, text, {"s": "a", "t": "2026-07-01T08:00Z", "v": "1"})
    assert all(line.endswith(" <https://example.org/g> .") for line in lines)
    result = describe_subject(
        {line.replace(" <https://example.org/g> .", " .") for line in lines}, "time/2026-07-01T08%3A00%3A00Z"
    )
    assert result == {
        (RDF + "type", "<http://www.w3.org/2006/time#Instant>"),
        ("http://www.w3.org/2006/time#inXSDDateTimeStamp", f'"2026-07-01T08:00:00Z"^^<{XSD}dateTimeStamp>'),
    }
    assert any(f"<{SOSA}usedProcedure> <https://example.org/manual>" in line for line in lines)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (HEAD, "observation: is missing"),
        (HEAD + '[[observation]]\nvalue = "v"\n', r"observation\[1\]\.property: is missing"),
        (HEAD + '[[observation]]\nproperty = "p"\n', r"observation\[1\]\.value: is missing"),
        (
            HEAD + TEMPERATURE_OBSERVATION + 'unt = "°C"\n',
            r"observation\[1\]\.unt: is not a valid key; did you mean unit",
        ),
        (HEAD + TEMPERATURE_OBSERVATION + 'unit = "°X"\n', r"observation\[1\]\.unit: '°X' is not known"),
        (
            HEAD + TEMPERATURE_OBSERVATION + 'unit = "°C"\ndatatype = "string"\n',
            r"observation\[1\]\.unit: a string has no unit",
        ),
        (
            HEAD + TEMPERATURE_OBSERVATION + TEMPERATURE_OBSERVATION,
            r"observation\[2\]\.property: generates the same IRIs as observation\[1\]",
        ),
        (HEAD.replace("sensor", "sensr") + TEMPERATURE_OBSERVATION, r"observation\[1\]\.sensor: is missing"),
        (
            HEAD.replace('column = "t"', "") + TEMPERATURE_OBSERVATION,
            r"time\.column: exactly one of `column` and `template`",
        ),
        (
            HEAD.replace('column = "t"', 'template = "t"') + TEMPERATURE_OBSERVATION,
            r"time\.column: the template 't' refers to no column",
        ),
        (
            HEAD.replace('column = "t"', 'template = "{t"') + TEMPERATURE_OBSERVATION,
            r"time\.column: '{t' is not a valid template",
        ),
        ('gaps = "keep"\n' + HEAD + TEMPERATURE_OBSERVATION, "gaps: must be one of skip, reject"),
    ],
)
def test_invalid_observation_setting_raises_mapping_error_that_names_its_key(tmp_path, text, problem):
    with pytest.raises(MappingError, match=problem):
        form(tmp_path, text)


def test_name_setting_gives_distinct_iris_to_two_observations_of_one_property(tmp_path):
    text = (
        HEAD
        + TEMPERATURE_OBSERVATION
        + 'name = "highest"\n'
        + TEMPERATURE_OBSERVATION.replace('"v"', '"w"')
        + 'name = "lowest"\n'
    )
    lines, _ = map_with_toml(tmp_path, text, {"s": "a", "t": "2026-07-01", "v": "2", "w": "1"})
    for name, value in (("highest", "2.0E0"), ("lowest", "1.0E0")):
        result = describe_subject(lines, f"observation/a/{name}/2026-06-30T22%3A00%3A00Z")
        assert (SOSA + "hasSimpleResult", f'"{value}"^^<{XSD}double>') in result


def test_date_and_time_columns_are_joined_into_one_timestamp(tmp_path):
    text = (
        HEAD.replace('column = "t"', 'template = "{day} {hour}"\nformats = "d.M.yyyy H:mm"') + TEMPERATURE_OBSERVATION
    )
    rows = [
        {"s": "a", "day": "1.7.2026", "hour": "10:00", "v": "1"},
        {"s": "a", "day": "1.7.2026", "hour": None, "v": "1"},
        {"s": "a", "day": "1.7.2026", "hour": "25:00", "v": "1"},
    ]
    lines, rejections = map_with_toml(tmp_path, text, *rows)
    assert rejections == [(1, RowRejectionReason.MISSING_VALUE), (2, RowRejectionReason.IMPOSSIBLE_TIME)]
    result = describe_subject(lines, "observation/a/temperature/2026-07-01T08%3A00%3A00Z")
    assert (SOSA + "resultTime", f'"2026-07-01T08:00:00Z"^^<{XSD}dateTime>') in result
