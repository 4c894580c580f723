"""A syntax error has the same message over HTTP, over WebSocket and on the command line."""

from __future__ import annotations

import httpx
import pytest
from support.subscriber import Subscriber

from triplewire.clients import cli


@pytest.mark.parametrize(
    ("command", "text", "advice"),
    [
        ("query", "SELECT * { ?s ?p ?o FILTER(?o > 1 AND ?o < 3) }", "use && instead of AND"),
        ("query", "SELECT * WHERE { ?s ?p ?o ?s ?q ?z }", "a dot is missing"),
        ("query", "SELECT ?s (COUNT(*) AS ?n) { ?s ?p ?o }", "GROUP BY"),
        ("update", "INSERT { <urn:a> <urn:b> 1 }", "INSERT DATA"),
        ("update", "INSERT DATA { kitchen <urn:b> 1 }", "kitchen is not an IRI"),
    ],
)
def test_syntax_error_has_the_same_message_over_http_websocket_and_the_command_line(
    broker, capsys, command, text, advice
):
    response = httpx.post(f"{broker.http}/{command}", data={command: text})
    message = response.json()["error_description"]
    assert response.status_code == 400
    assert advice in message

    assert cli.run([command, "--url", broker.http, text]) != 0
    assert message in capsys.readouterr().err

    if command == "query":
        with Subscriber(broker.ws) as subscriber:
            assert subscriber.exchange({"subscribe": {"sparql": text}})["error_description"] == message


def test_file_name_in_place_of_a_query_gets_the_same_advice_over_http_and_on_the_command_line(broker, capsys):
    assert "-f q.rq" in httpx.post(f"{broker.http}/query", data={"query": "q.rq"}).json()["error_description"]
    assert cli.run(["query", "--url", broker.http, "q.rq"]) != 0
    assert "-f q.rq" in capsys.readouterr().err
