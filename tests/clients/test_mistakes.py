"""Mistakes in calls of the Python client and of the commands end in the right result, an error or a warning."""

import re

import pytest
from pyoxigraph import Literal, NamedNode
from support.running import RunningBroker

from triplewire.broker.errors import BrokerMisbehaved, ProfileError
from triplewire.clients import Iri, SparqlClient, cli, connect
from triplewire.clients.commands import query as query_command

EX = "http://example.org/"
XSD = "http://www.w3.org/2001/XMLSchema#"
LOANS = "SELECT * { ?book ex:lentTo ?reader }"


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    settings = tmp_path_factory.mktemp("mistakes") / "broker.toml"
    settings.write_text(f'[sparql.prefixes]\nex = "{EX}"\nxsd = "{XSD}"\n')
    running = RunningBroker.start("--config", str(settings))
    yield running
    assert running.stop() == 0


@pytest.fixture
def app(broker):
    with connect(broker.http) as connection:
        connection.update("DROP ALL; INSERT DATA { ex:emma ex:lentTo ex:ann . ex:dracula ex:lentTo ex:bob }")
        yield connection


async def test_ask_returns_a_boolean(app, broker):
    question = "ASK { ex:emma ex:lentTo ?reader }"
    assert app.ask(question) is True
    assert app.ask(question, reader=Iri(EX + "bob")) is False
    with pytest.raises(BrokerMisbehaved):
        app.ask(LOANS)
    async with connect(broker.http) as async_app:
        assert await async_app.ask(question, {"reader": Iri(EX + "ann")}) is True
        assert await async_app.ask(question, reader=Iri(EX + "bob")) is False


def test_iri_whose_scheme_is_a_known_prefix_is_refused(app, broker):
    prologue = "PREFIX geo: <urn:g> PREFIX http: <urn:h> PREFIX loan: <urn:l> PREFIX shelf: <urn:s> "
    for iri in ("urn:a", "mailto:a@example.org", "geo:48,16", EX, "isbn:1"):
        app.ask(prologue + "ASK { <loan:a> ?p ?o, ?text }", o=Iri(iri), text="<loan:b>")

    with pytest.raises(ProfileError, match="<loan:b>"):
        app.ask(prologue + "ASK { ?s ?p ?o }", o=Iri("loan:b"))
    with SparqlClient(broker.http) as client, pytest.raises(ProfileError, match="<shelf:b>"):
        client.ask(prologue + "ASK { FILTER(1 IN (?o)) }", {"o": [NamedNode("shelf:b")]})


def test_float_from_a_row_goes_back_as_the_same_term(app):
    app.update('INSERT DATA { <urn:probe> <urn:gain> "0.1"^^xsd:float }')
    (row,) = app.query("SELECT ?gain { <urn:probe> <urn:gain> ?gain }")
    assert row.gain == 0.1
    app.update("DELETE WHERE { <urn:probe> <urn:gain> ?gain }", gain=row.gain)
    assert not app.ask("ASK { <urn:probe> ?p ?o }")


def test_connection_logs_a_mistake_once_although_it_asks_and_subscribes(broker, caplog):
    mistaken = "SELECT * { ?book ex:lentTo ?reader { FILTER(BOUND(?book)) } }"
    for connection_count in (1, 2):
        with connect(broker.http) as connection:
            connection.query(mistaken)
            next(connection.follow(mistaken))
        assert len(caplog.messages) == connection_count


def test_errors_name_the_value_as_the_caller_wrote_it(app):
    for values, path in (({"book": None}, "book"), ({"?book": Iri(EX)}, "?book"), ({"book": "ex:emma"}, "book")):
        with pytest.raises(ProfileError) as raised:
            app.query(LOANS, values)
        assert raised.value.path == path
        assert not re.search(r"\?\?|`Iri`", str(raised.value))
    with pytest.raises(TypeError, match=re.escape("{'key': 474}")):
        app.follow("SELECT * { ?s ex:key ?key }", key=474)


@pytest.mark.parametrize(
    ("value", "term"),
    [
        ("ex:ann", NamedNode(EX + "ann")),
        (f"{EX}a#b", NamedNode(f"{EX}a#b")),
        ("<mailto:ann@example.org>", NamedNode("mailto:ann@example.org")),
        ("-7", Literal(-7)),
        ("21.5", Literal("21.5", datatype=NamedNode(XSD + "decimal"))),
        ("true", Literal(True)),
        ('"ex:ann"', Literal("ex:ann")),
        ('"a" } ; DROP ALL # \\n\n"@it"', Literal('a" } ; DROP ALL # \\n\n"@it')),
        ('"ciao"@it', Literal("ciao", language="it")),
        ('"2026-12-24"^^xsd:date', Literal("2026-12-24", datatype=NamedNode(XSD + "date"))),
    ],
)
def test_bind_without_a_profile_takes_a_term(app, broker, value, term):
    arguments = ["INSERT DATA { ?book ex:note ?note }", "--bind", "book=ex:emma", "--bind", f"note={value}"]
    assert cli.run(["update", "--url", broker.http, *arguments]) == 0

    assert [row.terms["note"] for row in app.query("SELECT ?note { ex:emma ex:note ?note }")] == [term]


@pytest.mark.parametrize(
    "binding", ["book=Emma", 'book="Emma"', "book=", "book=ex:emma ?p ?o . ?book", "book=ex:a#", "bok=ex:emma"]
)
def test_bind_refuses_what_is_not_one_term_of_a_variable(app, broker, binding):
    assert cli.run(["update", "--url", broker.http, "DELETE WHERE { ?book ex:lentTo ?reader }", "--bind", binding]) != 0

    assert len(app.query(LOANS)) == 2


def test_only_the_table_in_a_terminal_has_the_prefixes_of_the_broker(app, broker, monkeypatch, capsys):
    arguments = ["query", "--url", broker.http, f"{LOANS} LIMIT ?n", "--bind", "n=5", "--bind", "book[]=ex:emma"]
    assert cli.run(arguments) == 0
    assert capsys.readouterr().out.splitlines()[1:] == [f"<{EX}emma>\t<{EX}ann>"]

    monkeypatch.setattr(query_command, "is_terminal", lambda: True)
    assert cli.run(arguments) == 0
    assert "ex:ann" in capsys.readouterr().out
