import pytest

from triplewire.clients import cli
from triplewire.clients.commands import query as cli_query

SELECT = "PREFIX ex: <http://example.org/> SELECT ?s ?v { ?s ex:value ?v }"


@pytest.fixture
def data(fake):
    fake.update('INSERT DATA { <http://example.org/a> <http://example.org/value> 1, "<b>[red]" }')
    return fake


@pytest.fixture
def terminal(monkeypatch):
    monkeypatch.setattr(cli_query, "is_terminal", lambda: True)
    monkeypatch.setenv("COLUMNS", "60")


def query(fake, *arguments):
    return cli.run(["query", "--url", fake.http, *arguments])


def test_piped_select_prints_tsv(data, capsysbinary):
    assert query(data, SELECT) == 0

    out = capsysbinary.readouterr().out
    assert out.startswith(b"?s\t?v\n<http://example.org/a>\t")
    assert data.requests[0]["headers"]["Accept"].startswith("text/tab-separated-values")


def test_piped_construct_prints_n_triples(data, capsysbinary):
    assert query(data, "CONSTRUCT WHERE { ?s ?p 1 }") == 0

    out = capsysbinary.readouterr().out
    assert out.startswith(b"<http://example.org/a> <http://example.org/value>")


def test_piped_ask_prints_one_line(data, capsysbinary):
    assert query(data, "ASK {}") == 0

    assert capsysbinary.readouterr().out == b"true\n"


def test_select_prints_a_table_on_a_terminal(data, terminal, capsys):
    assert query(data, SELECT) == 0

    out = capsys.readouterr().out
    assert "ex:a" in out
    assert '"<b>[red]"' in out
    assert "2 rows" in out


def test_table_folds_a_long_term_instead_of_cutting_it(data, terminal, capsys):
    iri = f"<http://rivers.example/{'stations/' * 20}G1>"
    assert query(data, f"SELECT ({iri} AS ?s) {{}}") == 0

    lines = capsys.readouterr().out.splitlines()
    assert iri in "".join(line.strip("│| ") for line in lines)
    assert max(map(len, lines)) <= 60


def test_table_with_more_columns_than_fit_loses_no_cell(terminal, capsys):
    cli_query.print_table(["name"] * 30, [["xxxxxx"] * 30])

    assert capsys.readouterr().out.count("x") == 6 * 30


def test_construct_prints_a_table_on_a_terminal(data, terminal, capsys):
    assert query(data, "CONSTRUCT WHERE { ?s ?p 1 }") == 0

    out = capsys.readouterr().out
    assert "subject" in out
    assert "1 row\n" in out


@pytest.mark.parametrize(("text", "answer"), [("ASK {}", "true\n"), ("ASK { <a:x> ?p ?o }", "false\n")])
def test_ask_prints_true_or_false_on_a_terminal(data, terminal, capsys, text, answer):
    assert query(data, text) == 0

    assert capsys.readouterr().out == answer


def test_format_option_prints_the_response_unchanged(data, terminal, capsysbinary):
    assert query(data, "--format", "json", SELECT) == 0

    assert b'"bindings":[{' in capsysbinary.readouterr().out
    assert data.requests[0]["headers"]["Accept"] == "application/sparql-results+json"


def test_graph_options_are_sent_as_dataset_parameters(data, capsys):
    query(
        data,
        "--default-graph",
        "http://g/1",
        "--default-graph",
        "http://g/2",
        "--named-graph",
        "http://g/3",
        SELECT,
    )

    assert data.requests[0]["params"] == {
        "default-graph-uri": ["http://g/1", "http://g/2"],
        "named-graph-uri": ["http://g/3"],
    }


def test_query_is_read_from_a_utf_8_file(data, tmp_path, capsys):
    file = tmp_path / "q.rq"
    file.write_text("ASK { FILTER('თბილისი' = 'თბილისი') }", encoding="utf-8")

    assert query(data, "-f", str(file)) == 0
    assert capsys.readouterr().out == "true\n"
