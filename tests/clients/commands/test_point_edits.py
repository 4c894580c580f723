"""Tests of the options with which `triplewire points` changes a history."""

import io
import shlex
from uuid import uuid4

import pytest
from support.edited_histories import format_hourly_points, list_values, run_editable_broker
from support.value_histories import EX

from triplewire.clients import SparqlClient, cli

ALL_VALUES = list(range(6))


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    with run_editable_broker(tmp_path_factory.mktemp("data"), "--set", f"sparql.prefixes.ex={EX}") as broker:
        yield broker.http


@pytest.fixture
def client(url):
    with SparqlClient(url) as client:
        yield client


@pytest.fixture
def key(client):
    key = f"urn:{uuid4().hex}"
    client.edit_history("observations").upload(format_hourly_points(key, ALL_VALUES))
    return key


@pytest.fixture
def run(url, capsys):
    """Run the command, and return its exit code and its output."""
    return lambda *arguments: (cli.run(["points", "--url", url, *arguments]), capsys.readouterr().out)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "remaining"),
    [(["--delete", "--from", "2020-01-01 02:00", "--below", "4"], [0, 1, 4, 5]), (["--rename-to", "urn:new"], [])],
)
def test_change_prints_the_command_that_undoes_it(client, key, run, arguments, remaining):
    code, output = run("observations", "--key", key, *arguments, "--yes")
    assert (code, list_values(client, key)) == (0, remaining)
    undo_arguments = shlex.split(output.partition("triplewire points")[2])
    assert undo_arguments[-1] in run("observations", "--edits")[1]

    assert run(*undo_arguments)[0] == 0
    assert list_values(client, key) == ALL_VALUES
    assert run(*undo_arguments)[0] == 1


@pytest.mark.parametrize("action", [["--delete"], ["--rename-to", "urn:other"]])
def test_dry_run_counts_and_changes_nothing(client, key, run, action):
    code, output = run("observations", "--key", key, *action, "--dry-run", "--yes")

    assert (code, output.split()[0]) == (0, "6")
    assert list_values(client, key) == ALL_VALUES


@pytest.mark.parametrize("answer", ["y\n", "\n", ""])
def test_terminal_asks_first(client, key, run, monkeypatch, answer):
    stdin = io.StringIO(answer)
    stdin.isatty = lambda: True
    monkeypatch.setattr("sys.stdin", stdin)

    run("observations", "--key", key, "--delete")

    assert list_values(client, key) == ([] if answer == "y\n" else ALL_VALUES)


@pytest.mark.parametrize(
    "arguments",
    [
        "observations --delete --key KEY",
        "observations --delete --yes",
        "observations --delete --yes --above 0",
        "observations --delete --yes --key KEY --last 1",
        "observations --delete --yes --key KEY --at now",
        "observations --delete --yes --key KEY --format csv",
        "observations --delete --yes --key KEY --rename-to urn:x",
        "observations --rename-to urn:x --yes",
        "observations --rename-to urn:x --yes --key KEY --from 2020-01-01T03:00",
        "observations --rename-to urn:x --yes --key KEY --above 0",
        "observations --rename-to= --yes --key KEY",
        "observations --undo x --dry-run",
        "observations --key KEY --above 3",
        "--delete --yes --key KEY",
    ],
)
def test_unclear_command_is_a_usage_error(client, key, run, arguments):
    assert run(*arguments.replace("KEY", key).split())[0] == 2
    assert list_values(client, key) == ALL_VALUES


def test_rename_replaces_one_variable_of_a_key(client, run):
    rows = "".join(f"<urn:{sensor}>\t{code}\t2020-01-01T00:00:00Z\t1\n" for sensor in "ab" for code in (1, 2))
    client.edit_history("pairs").upload(f"?key_s\t?key_code\t?time\t?value\n{rows}".encode())

    assert run("pairs", "--key", "s=urn:a", "--key", "code=2", "--rename-to", "code=3", "--yes")[0] == 0

    keys = {(point.key_s, point.key_code) for point in client.points("pairs")}
    assert keys == {("urn:a", 1), ("urn:a", 3), ("urn:b", 1), ("urn:b", 2)}


@pytest.mark.parametrize(("old", "new"), [("", ""), ("s=", "s="), ("s=", "")])
def test_keys_can_have_the_prefixes_of_the_broker(client, run, old, new):
    name = uuid4().hex
    client.edit_history("observations").upload(format_hourly_points(EX + name, [7]))
    assert EX + name in run("observations", "--key", f"{old}ex:{name}")[1]
    assert run("observations", "--key", f"{old}ex:{name}", "--rename-to", f"{new}ex:{name}2", "--yes")[0] == 0
    assert list_values(client, f"{EX}{name}2") == [7]


def test_literal_key_that_looks_like_a_prefixed_name_stays_a_literal(client, run):
    client.edit_history("observations").upload(b'?key\t?time\t?value\n"owl:1"\t2020-01-01T00:00:00Z\t7\n')
    assert run("observations", "--key", "owl:1", "--rename-to", "owl:2", "--yes")[0] == 0
    assert '"owl:2"' in run("observations", "--key", "owl:2")[1]


def test_unknown_prefix_of_a_key_is_reported(url, capsys):
    cli.run(["points", "--url", url, "observations", "--key", "typo:kitchen"])
    assert "typo:" in capsys.readouterr().err
