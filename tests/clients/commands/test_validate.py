"""`triplewire validate`. tests/end_to_end/test_validation.py runs it against a broker that validates."""

from __future__ import annotations

import json
import os
import subprocess
import sys

import pytest
from pyoxigraph import RdfFormat, parse
from support.stores import EX
from support.validation import PROLOGUE, SENSOR_SHAPE, summarize_results, write_shapes

from triplewire.clients import cli

WARNING_SHAPE = ':Shape sh:targetClass :Sensor ; sh:class :Device ; sh:severity sh:Warning ; sh:message "a\\u001B[2J" .'
SPARQL_SHAPE = f":Shape sh:targetClass :Sensor ; sh:sparql [ sh:select 'SELECT * {{ $this <{EX}bad> ?failure }}' ] ."
SPARQL_TARGET = f":Shape sh:target [ sh:select 'SELECT ?this {{ ?this <{EX}bad> 1 }}' ] ; sh:class :Room ."


def validate(directory, shapes, data, *options):
    (directory / "data.trig").write_text(PROLOGUE + data)
    return cli.run(["validate", "--shapes", write_shapes(directory, shapes), str(directory / "data.trig"), *options])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("shapes", "data", "options", "exit_code"),
    [
        (SENSOR_SHAPE, ":s a :Sensor ; :in [ a :Room ] .", [], 0),
        (SENSOR_SHAPE, ":s a :Sensor .", [], 1),
        (WARNING_SHAPE, ":s a :Sensor .", [], 0),
        (SENSOR_SHAPE, ":g { :s a :Sensor }", [], 1),
        (SENSOR_SHAPE, ":g { :s a :Sensor }", ["--graph", "default"], 0),
        (SENSOR_SHAPE, ":g { :s a :Sensor }", ["--graph", "urn:missing"], 2),
        (SENSOR_SHAPE, ":s a ", [], 1),
        (SENSOR_SHAPE + ":Shape sh:js [] .", "", [], 2),
        (SENSOR_SHAPE + ":Shape sh:js [] .", "", ["--skip-unsupported"], 0),
        (":Shape sh:targetClass :Sensor ; sh:js [] .", ":s a :Sensor .", ["--skip-unsupported"], 2),
        (SPARQL_SHAPE, ":s a :Sensor .", [], 0),
        (SPARQL_SHAPE, ":s a :Sensor ; :bad 1 .", [], 1),
        (SPARQL_SHAPE, ":s a :Sensor . :g { :s :bad 1 }", [], 1),
        (SPARQL_SHAPE, ":s a :Sensor ; :bad 1, true .", [], 2),
        (SPARQL_TARGET, ":s :bad 1 .", [], 1),
        (SPARQL_TARGET, ":s :bad 1 ; a :Room .", [], 0),
        ("", ":s a :Sensor .", [], 2),
        (f"PREFIX sh: <https://www.w3.org/ns/shacl#> {SENSOR_SHAPE}", ":s a :Sensor .", [], 2),
        (":Shape a sh:NodeShape ; sh:class :Room .", ":s a :Sensor .", [], 2),
        (SENSOR_SHAPE + ":Shape sh:deactivated true .", ":s a :Sensor .", [], 2),
        (SENSOR_SHAPE, "_:g { :s a :Sensor }", [], 2),
        (SENSOR_SHAPE, "_:g { :s a :Sensor } :t a :Sensor .", [], 1),
        (SENSOR_SHAPE, "_:g { :s a :Sensor }", ["--graph", "default"], 0),
        (SENSOR_SHAPE, "<urn:triplewire:mine> { :s a :Sensor }", [], 2),
        (SENSOR_SHAPE, "<urn:triplewire:dashboards> { :d :title 'a' } <urn:triplewire:report> { :a :b :c }", [], 0),
        (SENSOR_SHAPE, "<urn:triplewire:handled> { :a :b :c }", [], 0),
        (SENSOR_SHAPE, ":g { :s a :Sensor }", ["--graph", "http://example.org/*"], 2),
    ],
)
def test_exit_code_is_0_only_for_validated_data_without_violations(
    tmp_path, capsys, *, shapes, data, options, exit_code
):
    assert validate(tmp_path, shapes, data, *options) == exit_code
    assert "\x1b" not in capsys.readouterr().out


def test_json_ld_graph_without_a_name_does_not_pass_as_a_second_file(tmp_path):
    document = {"@context": {"@vocab": "http://example.org/"}, "name": "export", "@graph": [{"@type": "Sensor"}]}
    (tmp_path / "export.jsonld").write_text(json.dumps(document))
    assert validate(tmp_path, SENSOR_SHAPE, ":hall a :Room .", str(tmp_path / "export.jsonld")) == 2


def test_results_are_grouped_by_message(tmp_path, capsys):
    validate(tmp_path, SENSOR_SHAPE, ":s a :Sensor . :t a :Sensor . :u a :Sensor ; :in :hall .")
    lines = capsys.readouterr().out.splitlines()
    assert [line.split()[0] for line in lines] == [
        *("Violation:", "<http://example.org/u>"),
        *("Violation:", "<http://example.org/s>", "<http://example.org/t>"),
    ]


def test_report_can_be_printed_as_rdf(tmp_path, capsys):
    assert validate(tmp_path, SENSOR_SHAPE, ":s a :Sensor .", "--format", "turtle") == 1
    assert summarize_results(quad.triple for quad in parse(capsys.readouterr().out, RdfFormat.TURTLE)).total() == 1


@pytest.mark.slow
def test_closed_pipe_does_not_hide_a_violation(tmp_path):
    shapes = write_shapes(tmp_path, SENSOR_SHAPE + ":s a :Sensor .")
    reading_end, writing_end = os.pipe()
    os.close(reading_end)
    command = [sys.executable, "-c", "from triplewire.clients.cli import main; main()", "validate"]
    with os.fdopen(writing_end, "wb") as pipe:
        process = subprocess.run(
            [*command, "--shapes", shapes, shapes], stdout=pipe, stderr=subprocess.PIPE, check=False
        )
    assert (process.returncode, b"violations: 1" in process.stderr) == (1, True)


def test_broker_without_validation_does_not_pass_as_valid(broker):
    assert cli.run(["validate", "--url", broker.http]) == 2


def test_shapes_without_files_are_a_usage_error(tmp_path):
    assert cli.run(["validate", "--shapes", write_shapes(tmp_path, SENSOR_SHAPE)]) == 2
