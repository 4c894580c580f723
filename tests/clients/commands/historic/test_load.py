"""Tests of the command `import`, with the Spark run replaced by a stub."""

import json
import subprocess
import sys
from pathlib import Path

import pytest
from support.hand_made_parts import observations, write_parts

from triplewire.clients import cli
from triplewire.clients.commands.historic import load as cli_history_load
from triplewire.clients.historic.parts.report import MappingReport

LINES = observations(20)

SHORT_MAPPING = """
base = "http://example.org/"
sensor = { column = "station" }

[source]
path = "a.csv"

[time]
column = "time"
zone = "UTC"

[[observation]]
property = "temperature"
value = "value"
"""
RML_WITH_JOIN = """
@prefix rml: <http://w3id.org/rml/> .
<#a> a rml:TriplesMap ;
  rml:logicalSource [ rml:source [ a rml:RelativePathSource ; rml:path "a.csv" ] ; rml:referenceFormulation rml:CSV ] ;
  rml:subjectMap [ rml:template "http://example.org/{id}" ] ;
  rml:predicateObjectMap [ rml:predicate <http://example.org/b> ; rml:objectMap [ rml:parentTriplesMap <#b> ;
    rml:joinCondition [ rml:child "id" ; rml:parent "id" ] ] ] .
<#b> a rml:TriplesMap ;
  rml:logicalSource [ rml:source [ a rml:RelativePathSource ; rml:path "b.csv" ] ; rml:referenceFormulation rml:CSV ] ;
  rml:subjectMap [ rml:template "http://example.org/b/{id}" ] .
"""


@pytest.fixture(autouse=True)
def state(tmp_path, monkeypatch):
    """Redirect the user's state directory to a temporary folder."""
    folder = tmp_path / "state"
    monkeypatch.setenv("XDG_STATE_HOME", str(folder))
    return folder


@pytest.fixture
def form(tmp_path):
    (tmp_path / "mapping.toml").write_text(SHORT_MAPPING)
    return tmp_path / "mapping.toml"


def run_load(*arguments):
    return cli.run(["import", *map(str, arguments)])


def read_stderr(capsys):
    return " ".join(capsys.readouterr().err.split())


def test_load_reports_all_mapping_problems_before_starting_spark(form, tmp_path, capsys):
    form.write_text(
        SHORT_MAPPING.replace('column = "time"', 'colum = "time"').replace('value = "value"', 'valeu = "value"')
    )
    assert run_load(tmp_path / "a.csv", "--mapping", form) == 1

    words = read_stderr(capsys)
    assert "colum" in words
    assert "valeu" in words


def test_load_requires_source_names_if_mapping_has_several_sources(tmp_path, capsys):
    (tmp_path / "mapping.ttl").write_text(RML_WITH_JOIN)
    assert run_load(tmp_path / "a.csv", "--mapping", tmp_path / "mapping.ttl") == 2
    assert "which of the mapping's sources? NAME=SOURCE" in read_stderr(capsys)


@pytest.mark.parametrize("name", ["a,b.csv", "{a}.csv"])
def test_load_rejects_braces_and_commas_in_multiple_paths(form, tmp_path, capsys, name):
    assert run_load(tmp_path / name, tmp_path / "c.csv", "--mapping", form) == 2
    assert "braces or commas" in read_stderr(capsys)


@pytest.mark.parametrize("limit", ["101%", "some", "-1", "0.5"])
def test_load_rejects_invalid_max_rejected(form, tmp_path, capsys, limit):
    assert run_load(tmp_path / "a.csv", "--mapping", form, f"--max-rejected={limit}") == 2
    assert "valid limit" in read_stderr(capsys)


def test_load_requires_existing_mapping_file(tmp_path):
    assert run_load(tmp_path / "a.csv") == 2
    assert run_load(tmp_path / "a.csv", "--mapping", tmp_path / "none.ttl") == 2


@pytest.fixture
def mapped(form, tmp_path, monkeypatch):
    """Run a load that writes its parts and then cannot reach the broker. Return its arguments and the written parts."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "a.csv").write_text("station,time,value\n")
    arguments = (tmp_path / "a.csv", "--mapping", form)
    monkeypatch.setattr(
        cli_history_load,
        "_run_mapping_job",
        lambda job, *_, **__: produced.append(write_parts(Path(job.output_folder), LINES)) or MappingReport(),
    )
    produced = []
    assert run_load(*arguments, "--url", "http://127.0.0.1:9") == 3
    return arguments, produced


@pytest.mark.slow
def test_retried_load_reuses_converted_files_and_successful_load_deletes_them(fake, mapped, capsys, state):
    arguments, produced = mapped
    assert run_load(*arguments, "--url", "http://127.0.0.1:9") == 3
    assert "mapped before" in read_stderr(capsys)
    assert len(produced) == 1
    assert Path(produced[0].directory).is_relative_to(state)
    assert Path(produced[0].directory).is_dir()

    assert run_load(*arguments, "--url", fake.http) == 0
    assert len(produced) == 2  # A different destination is a separate load.
    assert len(fake.store) == len(LINES)
    assert not Path(produced[1].directory).exists()
    assert run_load(*arguments, "--url", fake.http) == 0
    assert len(produced) == 3


@pytest.mark.parametrize("change", ["a.csv", "mapping.toml", "--restart", "--max-rejected=5"])
def test_load_reruns_the_mapping_if_inputs_change_or_restart_is_requested(mapped, change, tmp_path):
    arguments, produced = mapped
    if not change.startswith("-"):
        with (tmp_path / change).open("a") as file:
            file.write("\n")
    more = (change,) if change.startswith("-") else ()
    assert run_load(*arguments, *more, "--url", "http://127.0.0.1:9") == 3
    assert len(produced) == 2


def test_out_option_keeps_converted_files_and_uploads_them_only_if_url_is_given(fake, mapped, tmp_path):
    arguments, produced = mapped
    assert run_load(*arguments, "--out", "out") == 0
    assert produced[1].directory == str(tmp_path / "out")
    assert not fake.requests
    assert run_load(*arguments, "--out", tmp_path / "out", "--url", fake.http) == 0

    assert len(produced) == 2
    assert len(fake.store) == len(LINES)
    assert (tmp_path / "out" / "manifest.json").exists()


@pytest.fixture
def source(tmp_path):
    (tmp_path / "a.csv").write_text("station,time,value\na,2020-01-01,1\na,2020-01-02,x\na,2020-01-03,3\n")


@pytest.mark.slow
@pytest.mark.usefixtures("source")
def test_small_file_is_loaded_without_any_extra(fake, form, tmp_path):
    program = (
        "import sys; sys.modules.update(dict.fromkeys(['pyspark', 'py4j', 'pandas', 'pyarrow', 'numpy']))\n"
        "from triplewire.clients import cli; sys.exit(cli.run(sys.argv[1:]))"
    )
    arguments = ["import", "--mapping", form, "--url", fake.http, "--max-rejected=1", "--quarantine=rejected"]
    subprocess.run([sys.executable, "-c", program, *arguments], cwd=tmp_path, check=True, timeout=120)

    assert sum(quad.predicate.value.endswith("hasSimpleResult") for quad in fake.store) == 2
    assert [json.loads(file.read_text())["line"] for file in tmp_path.glob("rejected/part-*")] == [3]


@pytest.mark.usefixtures("source")
def test_large_file_without_the_extra_gets_the_command_that_installs_it(form, capsys, monkeypatch):
    monkeypatch.setitem(sys.modules, "pyspark", None)
    monkeypatch.setattr("triplewire.clients.historic.plain.run.MAX_VALUES", 2)
    assert run_load("--mapping", form) == 1
    assert "'triplewire[spark]'" in read_stderr(capsys)
    assert run_load("typo.csv", "--mapping", form) == 1
    assert "'triplewire[spark]'" not in read_stderr(capsys)


@pytest.mark.usefixtures("source")
@pytest.mark.parametrize("argument", ["--master=local", "--out=hdfs://127.0.0.1:9/parts", "hdfs://127.0.0.1:9/a.csv"])
def test_no_spark_refuses_what_needs_spark(form, capsys, argument):
    assert run_load("--mapping", form, "--no-spark", argument) == 1
    assert "--no-spark" in read_stderr(capsys)


@pytest.mark.usefixtures("source")
def test_too_many_rejected_rows_load_nothing_without_spark(fake, form, tmp_path):
    assert run_load("--mapping", form, "--no-spark", "--url", fake.http, "--out", tmp_path / "out") == 1
    assert not fake.requests
    assert [path.name for path in (tmp_path / "out").iterdir()] == ["quarantine"]
