import os
import subprocess
import sys

import pytest

from triplewire.clients import cli


def test_help_and_version_exit_with_0(capsys):
    assert cli.run(["--help"]) == 0
    assert cli.run(["--version"]) == 0
    assert "triplewire, version " in capsys.readouterr().out


@pytest.mark.parametrize(
    "command",
    [
        ["serve"],
        ["query"],
        ["update"],
        ["subscribe"],
        ["publish"],
        ["consume"],
        ["relay"],
        ["load"],
        ["jsap"],
        ["jsap", "check"],
    ],
)
def test_each_command_prints_its_usage(command, capsys):
    assert cli.run([*command, "--help"]) == 0
    assert "Usage: triplewire " + " ".join(command) in capsys.readouterr().out


@pytest.mark.parametrize("arguments", [["nosuch"], ["query"], ["query", "--url", "localhost", "ASK {}"], ["load"]])
def test_wrong_usage_exits_with_2_and_prints_usage(arguments, capsys):
    assert cli.run(arguments) == 2
    assert "Usage: triplewire" in capsys.readouterr().err


def test_broker_error_exits_with_1_and_prints_one_line(fake, capsys):
    fake.replies.append((400, {}, b'{"error":"no","status_code":400,"error_description":"line one\\nline\\u001b two"}'))

    assert cli.run(["query", "--url", fake.http, "SELEKT"]) == 1
    assert capsys.readouterr().err == "triplewire: line one line\\u001B two (no, 400)\n"


def test_unreachable_broker_exits_with_3_and_names_the_url(capsys):
    assert cli.run(["update", "--url", "http://127.0.0.1:1", "CLEAR ALL"]) == 3
    assert "http://127.0.0.1:1/update" in capsys.readouterr().err


def test_missing_query_file_is_a_usage_error(capsys):
    assert cli.run(["query", "-f", "/nowhere.rq"]) == 2
    assert "/nowhere.rq" in capsys.readouterr().err


def test_url_is_read_from_the_environment(fake, monkeypatch):
    monkeypatch.setenv("TRIPLEWIRE_URL", fake.http)

    assert cli.run(["update", "INSERT DATA {}"]) == 0
    assert len(fake.requests) == 1


def test_cli_runs_with_python_m():
    done = subprocess.run(
        [sys.executable, "-P", "-m", "triplewire.clients", "--version"],
        capture_output=True,
        text=True,
        check=True,
    )

    assert done.stdout.startswith("triplewire, version ")


@pytest.mark.slow
def test_closed_output_pipe_exits_with_0(fake):
    fake.update("INSERT DATA { " + " ".join(f"<a:{n}> <a:p> {n} ." for n in range(50_000)) + " }")
    command = [
        sys.executable,
        "-P",
        "-m",
        "triplewire.clients",
        "query",
        "--url",
        fake.http,
        "SELECT * { ?s ?p ?o }",
    ]

    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stdout.readline().startswith("?")
        process.stdout.close()
        errors = process.stderr.read()

    assert (process.returncode, errors) == (0, "")


def test_importing_the_cli_does_not_import_the_server():
    code = (
        "import sys, triplewire.clients.cli; print([m for m in sys.modules if m in ('triplewire.broker.server.app', "
        "'uvicorn')])"
    )

    done = subprocess.run([sys.executable, "-P", "-c", code], capture_output=True, text=True, check=True)

    assert done.stdout == "[]\n"


def test_401_error_suggests_the_identity_option(fake, capsys):
    fake.replies.append((401, {}, b'{"error":"invalid_request","status_code":401,"error_description":"no token"}'))

    assert cli.run(["query", "--url", fake.http, "ASK {}"]) == 1
    assert "--identity NAME" in capsys.readouterr().err


def run_config_with_accents(folder, environment):
    (folder / "r\u00e9glages.toml").write_text('[store]\ndata = "donn\u00e9es-\u20ac"\n', encoding="utf-8")
    command = [sys.executable, "-m", "triplewire.clients", "config", "--config", "r\u00e9glages.toml"]
    command += ["--set", "sparql.prefixes.e=http://example.org/\u00e4"]
    return subprocess.run(command, cwd=folder, env=os.environ | environment, capture_output=True, check=False)


@pytest.mark.slow
def test_command_uses_utf_8_in_an_ascii_locale(tmp_path):
    result = run_config_with_accents(tmp_path, {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"})
    assert result.returncode == 0, result.stderr
    assert "donn\u00e9es-\u20ac" in result.stdout.decode()
    assert "http://example.org/\u00e4" in result.stdout.decode()


@pytest.mark.slow
def test_text_that_the_chosen_encoding_lacks_gives_one_line_with_the_remedy(tmp_path):
    result = run_config_with_accents(tmp_path, {"PYTHONIOENCODING": "latin-1"})
    assert result.returncode == 1
    (line,) = result.stderr.splitlines()
    assert b"PYTHONUTF8" in line


def test_lack_of_memory_during_an_import_is_reported_without_a_traceback(tmp_path):
    """Under a real limit, the failure would strike anywhere, and CPython can then raise SystemError instead."""
    (tmp_path / "uvicorn.py").write_text("raise MemoryError", encoding="utf-8")
    command = [sys.executable, "-P", "-m", "triplewire.clients", "serve", "--memory"]
    command += ["--http-port=0", "--ws-port=0", "--stream-port=0"]
    environment = os.environ | {"PYTHONPATH": str(tmp_path)}
    result = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60, check=False)
    assert result.returncode == 1
    assert "not enough memory" in result.stderr
    assert "Traceback" not in result.stderr
