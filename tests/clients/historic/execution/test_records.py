"""Tests of converting N-Quads lines and JSON rejections to records."""

from __future__ import annotations

from triplewire.clients.historic.execution.records import records_from_nquads_lines

SOSA = "http://www.w3.org/ns/sosa/"
TYPE = "<http://www.w3.org/1999/02/22-rdf-syntax-ns#type>"
DATE_TIME = "<http://www.w3.org/2001/XMLSchema#dateTime>"
RECORDS = {
    '<urn:a> <urn:p> "x y" <urn:g> .': ("<urn:a>", 1, None, None, None),
    f"<urn:a> {TYPE} <{SOSA}Observation> .": ("<urn:a>", 1, True, None, None),
    f"<urn:a> {TYPE} <{SOSA}ObservationCollection> .": ("<urn:a>", 1, None, None, None),
    f"<urn:a> <{SOSA}madeBySensor> <urn:s> <urn:g> .": ("<urn:a>", 1, None, "urn:s", None),
    f'<urn:a> <{SOSA}madeBySensor> "<urn:s>" .': ("<urn:a>", 1, None, None, None),
    f'<urn:a> <{SOSA}resultTime> "1970-01-01T00:00:01.5Z"^^{DATE_TIME} .': (
        "<urn:a>",
        1,
        None,
        None,
        1_500_000,
    ),
    f'<urn:a> <{SOSA}resultTime> "soon" .': ("<urn:a>", 1, None, None, None),
    f'<urn:a> <urn:p> " {TYPE} <{SOSA}Observation> . <{SOSA}madeBySensor> <urn:s> " .': (
        "<urn:a>",
        1,
        None,
        None,
        None,
    ),
    '{"raw":"<urn:a>"}': ('{"raw":"<urn:a>"}', 0, None, None, None),
}


def test_subject_observation_type_sensor_and_time_are_extracted_from_nquads_lines(spark):
    frame = spark.createDataFrame([(line,) for line in RECORDS], "line string")
    result = records_from_nquads_lines(frame, rows=3).collect()
    assert [row.quads for row in result] == [line if line.startswith("<") else None for line in RECORDS]
    assert [(row.subject, row.made, row.typed, row.sensor, row.time) for row in result] == list(RECORDS.values())
    assert {row.rows for row in result} == {3}
