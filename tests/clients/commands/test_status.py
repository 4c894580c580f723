"""`triplewire status`, and the option `--data`, which it shares with the other commands for a running broker."""

from __future__ import annotations

import json
import re
import shlex

import pytest
from support.running import RunningBroker
from support.value_histories import VALUES

from triplewire.broker.runtime.owner_file import OwnerFile
from triplewire.clients import cli

PROBLEMS = {"core": {"since": "2026-05-04T12:00:00+00:00", "reason": "no answer"}}
MAPPING = """
base = "http://example.org/"
source = { path = "a.csv" }
sensor = { column = "id" }
time = { column = "at" }
observation = [{ property = "t", value = "t" }]
"""


@pytest.mark.parametrize(("state", "http_status"), [("degraded", 200), ("stuck", 503)])
def test_problem_is_printed_and_fails_the_command(fake, capsys, state, http_status):
    fake.replies.append((http_status, {}, json.dumps({"status": state, "problems": PROBLEMS}).encode()))
    assert cli.run(["status", "--url", fake.http]) == 1
    first_line, problem = capsys.readouterr().out.splitlines()
    assert first_line == state
    assert "no answer" in problem


@pytest.mark.parametrize(("body", "exit_code"), [(b'{"status": "ok"}', 0), (b"<html>", 1), (b"[]", 1)])
def test_only_a_report_of_health_is_ok(fake, body, exit_code):
    fake.replies.append((200, {}, body))
    assert cli.run(["status", "--url", fake.http]) == exit_code


def test_reason_cannot_begin_a_line_or_control_the_terminal(fake, capsys):
    problems = {"a\nb": PROBLEMS["core"] | {"reason": "c\nok\r\x1b[2J\x9b\u2028\udc9b"}}
    fake.replies.append((200, {}, json.dumps({"status": "degraded", "problems": problems}).encode()))
    cli.run(["status", "--url", fake.http])
    _, problem = capsys.readouterr().out.splitlines()
    assert problem.isprintable()


def test_counters_agree_with_their_numbers(fake, capsys):
    triggers = {"of": {"a": {"runs": 1, "failures": 2}}}
    fake.replies.append((200, {}, json.dumps({"status": "ok", "triggers": triggers}).encode()))
    cli.run(["status", "--url", fake.http])
    assert re.findall(r"\d \w+", capsys.readouterr().out) == ["1 run", "2 failures"]


def test_advice_on_the_engine_is_printed_but_is_no_problem(fake, capsys):
    health = {"status": "ok", "dataset": {"quads": 2_000_000, "advice": "use store.engine"}}
    fake.replies.append((200, {}, json.dumps(health).encode()))
    assert cli.run(["status", "--url", fake.http]) == 0
    assert "use store.engine" in capsys.readouterr().out


def test_outcomes_of_inputs_and_states_of_alarm_rules_are_printed(fake, capsys):
    inputs = {"a": {"taken": 3, "elements": {"changed": 0, "skipped": 4}}}
    alarms = {"new": {"runs": 5, "watched": 0, "pending": 6, "open": 7, "warning": "no keys"}, "old": {"runs": 8}}
    health = {"status": "ok", "inputs": {"of": inputs}, "alarms": {"of": alarms}}
    fake.replies.append((200, {}, json.dumps(health).encode()))
    cli.run(["status", "--url", fake.http])
    output = capsys.readouterr().out
    counts = ["3 taken", "4 skipped", "5 runs", "0 watched", "6 pending", "7 open", "8 runs"]
    assert re.findall(r"\d \w+", output) == counts
    assert "alarms.new: no keys" in output


def test_file_of_a_killed_broker_does_not_lead_to_the_next_user_of_its_port(fake, tmp_path):
    (tmp_path / "lock").touch()
    with OwnerFile(fake.http, "").publish(tmp_path):
        assert cli.run(["update", "--data", str(tmp_path), "CLEAR ALL"]) == 2
    assert not fake.requests


def test_data_directory_overrides_the_address_in_a_profile(fake, tmp_path):
    profile = {"host": "127.0.0.1", "sparql11protocol": {"port": 1}, "queries": {"Q": {"sparql": "ASK {}"}}}
    (tmp_path / "a.jsap").write_text(json.dumps(profile))
    with OwnerFile(fake.http, "").publish(tmp_path):
        assert cli.run(["query", "--data", str(tmp_path), "--jsap", str(tmp_path / "a.jsap"), "--id", "Q"]) == 0


@pytest.mark.slow
@pytest.mark.parametrize("is_secure", [False, True])
def test_data_directory_is_all_that_the_owner_needs(tmp_path, capsys, is_secure):
    data = tmp_path / "data"
    arguments = ["--data", str(data), *VALUES]
    arguments += ["--set=inputs.a.receive=true", "--set=inputs.a.update=INSERT DATA { <urn:a> <urn:p> 1 }"]
    commands = [
        "update 'INSERT DATA { <urn:a> <http://example.org/value> 1 }'",
        "query 'ASK {}'",
        "subscribe --count 0 'SELECT * { ?s ?p ?o }'",
        "top --once --interval 0.1",
        "reload",
        "connectors retry a",
        "points values --key '<urn:a>' --rename-to '<urn:b>' --yes",
        "dashboards list",
        f"load {tmp_path}/a.nt",
        f"import --no-spark --mapping {tmp_path}/a.toml --out {tmp_path}/parts",
    ]
    (tmp_path / "a.nt").write_text("<urn:a> <urn:p> <urn:b> .\n")
    (tmp_path / "a.csv").write_text("id,at,t\na,2026-05-04T10:00:00Z,21.5\n")
    (tmp_path / "a.toml").write_text(MAPPING)
    if is_secure:
        (tmp_path / "nobody.toml").touch()
        assert cli.run(["keys", "init", str(tmp_path / "tls")]) == 0
        arguments += [f"--tls={tmp_path}/tls", "--https-port=0", "--wss-port=0", "--tls-stream-port=0", "--secure"]
        arguments += [f"--set=security.directory={tmp_path}/keys", f"--set=security.permissions={tmp_path}/nobody.toml"]
        commands += ["invite ann --admin", "invitations"]
    broker = RunningBroker.start(*arguments, memory=False)
    try:
        for command in [*commands, "status"]:
            assert cli.run([*shlex.split(command), "--data", str(data)]) == 0, command
        assert "values: 1 recorded" in capsys.readouterr().out
        assert cli.run(["backup", str(tmp_path / "without-keys"), "--data", str(data)]) == (1 if is_secure else 0)
        assert not OwnerFile.read(data).key
    finally:
        broker.stop()
    assert cli.run(["status", "--data", str(data)]) == 2
