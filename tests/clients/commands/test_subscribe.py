import json
import signal
import subprocess
import sys
from contextlib import contextmanager

import pytest
from support import preloaded

from triplewire.clients import cli

SELECT = "SELECT ?n { <a:b> <a:c> ?n }"
INSERT = "INSERT DATA { <a:b> <a:c> 'one' }"
DELETE = "DELETE DATA { <a:b> <a:c> 'one' }"


@contextmanager
def following(*arguments):
    """Run `triplewire subscribe` in a subprocess, and stop it with SIGINT."""
    command = [sys.executable, "-P", "-m", "triplewire.clients", "subscribe", *arguments]
    with preloaded.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.send_signal(signal.SIGINT)
            process.errors = process.communicate(timeout=30)[1]


def follow(fake, *arguments):
    return cli.run(["subscribe", "--url", fake.ws, *arguments])


def test_rows_are_printed_as_they_change_and_sigint_unsubscribes(fake):
    with following("--url", fake.ws, SELECT) as process:
        assert process.stdout.readline() == "#\t?n\n"
        fake.update(INSERT)
        assert process.stdout.readline() == '+\t"one"\n'
        fake.update(DELETE)
        assert process.stdout.readline() == '-\t"one"\n'

    assert (process.returncode, process.errors) == (0, "")
    assert type(fake.said[-1]).__name__ == "UnsubscribeMessage"


def test_reconnect_is_reported_and_prints_only_the_difference(fake):
    fake.update(INSERT)
    with following("--url", fake.ws, SELECT) as process:
        assert process.stdout.readline() == "#\t?n\n"
        assert process.stdout.readline() == '+\t"one"\n'
        fake.stop()
        assert "connecting again" in process.stderr.readline()
        fake.update("INSERT DATA { <a:b> <a:c> 'two' }")
        fake.start()
        assert process.stdout.readline() == '+\t"two"\n'
        assert "connected again" in process.stderr.readline()

    assert process.returncode == 0


def test_sigterm_exits_with_0_while_broker_is_unreachable(fake):
    with following("--url", fake.ws, SELECT) as process:
        process.stdout.readline()
        fake.stop()
        process.stderr.readline()
        process.send_signal(signal.SIGTERM)
        assert process.wait(30) == 0
    fake.start()


def test_sigint_exits_with_0_before_initial_results(fake):
    fake.silent = True
    with following("--url", fake.ws, SELECT) as process:
        fake.until(lambda: fake.said)
        process.send_signal(signal.SIGINT)
        assert process.wait(30) == 0


def test_json_option_prints_protocol_notifications(fake):
    fake.update(INSERT)
    with following("--url", fake.ws, "--json", "--alias", "mine", SELECT) as process:
        first = json.loads(process.stdout.readline())["notification"]
        fake.update(DELETE)
        changed = json.loads(process.stdout.readline())["notification"]

    assert (first["alias"], first["sequence"], changed["sequence"]) == ("mine", 0, 1)
    assert changed["removedResults"]["results"]["bindings"] == [{"n": {"type": "literal", "value": "one"}}]


def test_command_exits_after_count_notifications(fake):
    with following("--url", fake.ws, "--count", "2", SELECT) as process:
        process.stdout.readline()
        fake.update(INSERT)
        fake.update(DELETE)
        assert process.wait(30) == 0
        assert process.stdout.read() == '+\t"one"\n-\t"one"\n'
    assert fake.subscriptions == 0


def test_count_0_prints_initial_results_and_exits(fake, capsys):
    fake.update(INSERT)

    assert follow(fake, "--count", "0", SELECT) == 0
    assert capsys.readouterr().out == '#\t?n\n+\t"one"\n'


def test_jsap_query_is_subscribed_with_its_url_and_bindings(fake, profile, capsys):
    fake.update("INSERT DATA { <http://example.org/two> <http://example.org/value> 8 }")

    arguments = [
        "subscribe",
        "--jsap",
        str(profile),
        "--id",
        "VALUES",
        "--bind",
        "sensor=ex:two",
        "--count",
        "0",
    ]
    assert cli.run(arguments) == 0
    assert capsys.readouterr().out == '#\t?value\n+\t"8"^^<http://www.w3.org/2001/XMLSchema#integer>\n'


def test_url_option_overrides_the_broker_address_in_the_jsap_profile(fake, profile, capsys):
    profile.write_text(profile.read_text().replace("127.0.0.1", "nowhere.invalid"))

    arguments = ["subscribe", "--jsap", str(profile), "--id", "VALUES", "--count", "0", "--url", fake.ws]
    assert cli.run(arguments) == 0


def test_default_graph_option_is_sent_with_the_subscription(fake, capsys):
    assert follow(fake, "--count", "0", "--default-graph", "http://g/1", SELECT) == 0
    assert fake.said[0].query.default_graphs == ("http://g/1",)


@pytest.mark.parametrize(
    "arguments",
    [
        [],
        ["--id", "VALUES"],
        ["--bind", "n=b", SELECT],
        ["--jsap", "PROFILE", SELECT],
        ["--jsap", "PROFILE", "--id", "VALUES", SELECT],
        ["--jsap", "PROFILE", "--id", "VALUES", "--bind", "sensor"],
        ["--count", "-1", SELECT],
        ["--url", "localhost", SELECT],
    ],
)
def test_conflicting_options_are_usage_errors(fake, profile, capsys, arguments):
    assert follow(fake, *(str(profile) if word == "PROFILE" else word for word in arguments)) == 2
    assert fake.said == []


def test_unknown_query_id_exits_with_1_and_lists_known_ids(profile, capsys):
    assert cli.run(["subscribe", "--jsap", str(profile), "--id", "VALUE"]) == 1
    assert "VALUES" in capsys.readouterr().err


def test_unreachable_broker_exits_with_3(capsys):
    assert cli.run(["subscribe", "--url", "ws://127.0.0.1:1", SELECT]) == 3
    assert "ws://127.0.0.1:1/subscribe" in capsys.readouterr().err


def test_closed_output_pipe_exits_with_0(fake):
    with following("--url", fake.ws, SELECT) as process:
        process.stdout.readline()
        process.stdout.close()
        process.stdout = None
        fake.update(INSERT)
        assert process.wait(30) == 0
