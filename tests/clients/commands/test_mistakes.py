"""Common mistakes on the command line, made against a real broker, get a message that says what to do."""

from pathlib import Path

import pytest

from triplewire.clients import cli


@pytest.fixture
def error_of(broker, capsys, monkeypatch, tmp_path):
    """Function that runs a failing command in an empty folder, and returns the last line of its error."""
    monkeypatch.setenv("TRIPLEWIRE_URL", broker.http)
    monkeypatch.chdir(tmp_path)

    def run(*arguments):
        assert cli.run(list(arguments)) in {cli.EXIT_REFUSED, cli.EXIT_USAGE}
        return capsys.readouterr().err.splitlines()[-1]

    return run


@pytest.mark.parametrize(
    ("command", "sparql", "advice"),
    [
        ("query", "SELECT * { ?s ?p ?o FILTER(?o > 1 AND ?o < 3) }", "&&"),
        ("query", "SELECT * WHERE { ?s ?p ?o ?s ?q ?z }", "dot"),
        ("update", "INSERT { <urn:a> <urn:b> 1 }", "INSERT DATA"),
        ("update", "INSERT DATA { kitchen <urn:b> 1 }", "IRI"),
    ],
)
def test_syntax_error_gives_advice_and_does_not_repeat_its_code(error_of, command, sparql, advice):
    message = error_of(command, sparql)
    assert advice in message
    assert message.lower().count("parsing failed") == 1


@pytest.mark.parametrize("command", ["query", "update", "subscribe", "explain"])
def test_file_name_in_place_of_sparql_suggests_the_file_option(error_of, command):
    Path("my query").write_text("ASK {}")
    assert "-f 'my query'" in error_of(command, "my query")
    assert "-f missing.rq" in error_of(command, "missing.rq")


@pytest.mark.parametrize("sparql", ["ASK {} # from q.rq", "ASK{}#q.rq", "ASK {}" + " " * 5000])
def test_sparql_is_not_taken_for_a_file_name(broker, sparql):
    assert cli.run(["query", "--url", broker.http, sparql]) == 0


@pytest.mark.parametrize("name", ["r.csv", "R.TSV", "r.csv.gz", "r.parquet"])
def test_loading_a_table_suggests_import(error_of, name):
    Path(name).write_text("12:00,kitchen,21\n")  # starts like a prefixed name in Turtle
    assert "triplewire import" in error_of("load", name)


@pytest.mark.parametrize("arguments", [["query", "ASK {}"], ["subscribe", "ASK {}"], ["login"]])
def test_identity_at_an_open_broker_is_explained(error_of, arguments):
    assert "no authentication" in error_of(*arguments, "--identity", "ann")


def test_stream_command_at_the_http_port_names_the_stream_port(error_of, broker):
    Path("reading.txt").write_text("21.5")
    url = f"{broker.http}/events"
    assert broker.streams in error_of("publish", url, "reading.txt", "--syntax", "text/plain")
    assert broker.streams in error_of("consume", url)


@pytest.mark.parametrize(("command", "sparql"), [("query", "ASK {}"), ("update", "INSERT DATA {}")])
def test_sparql_at_the_stream_port_points_to_the_http_port(error_of, broker, command, sparql):
    assert "HTTP port" in error_of(command, "--url", broker.streams, sparql)
