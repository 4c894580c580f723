"""The options of `triplewire mcp`. The server itself is tested in tests/clients/mcp."""

from __future__ import annotations

import json
import subprocess
import sys

import pytest
from support.waiting import TIMEOUT_S

from triplewire.broker.runtime.extras import describe_missing_extra
from triplewire.clients.cli import run


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["--set", "row=1"], "row is not a limit"),
        (["--set", "rows=x"], "rows: expected"),
        (["--url", "ftp://b"], "http://"),
        (["--streams-url", "b:1"], "http://"),
        (["--transport", "http", "--host", "0.0.0.0", "--token", "t"], "would act with your token"),
        (["--token", "a", "--token-file", __file__], "exclude each other"),
    ],
)
def test_invalid_options_are_usage_errors(arguments, expected, capsys):
    assert run(["mcp", *arguments]) == 2
    assert expected in capsys.readouterr().err


def test_jsap_profile_that_would_give_too_many_mcp_tools_is_a_usage_error(tmp_path, capsys):
    file = tmp_path / "many.jsap"
    queries = {f"q{number}": {"sparql": "ASK {}"} for number in range(100)}
    protocol = {
        "protocol": "http",
        "port": 8000,
        "query": {"path": "/query", "method": "POST", "format": "JSON"},
    }
    file.write_text(json.dumps({"host": "b", "queries": queries, "sparql11protocol": protocol}))
    assert run(["mcp", "--jsap", str(file)]) == 2
    assert "needs 208 tools, but the limit is 128: --set tools=N" in capsys.readouterr().err


@pytest.mark.slow
def test_missing_mcp_package_exits_with_1_and_prints_the_install_command():
    program = (
        "import sys; sys.modules['mcp'] = None\n"
        "from triplewire.clients.cli import run\n"
        "assert not any(name.startswith('mcp_types') for name in sys.modules)\n"
        "sys.exit(run(['mcp']))"
    )
    ended = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, timeout=TIMEOUT_S, check=False
    )
    assert ended.returncode == 1
    assert ended.stderr == (f"triplewire: {describe_missing_extra('this command', 'agents')}\n")


def test_port_in_use_exits_with_1(capsys):
    import socket

    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        assert run(["mcp", "--transport", "http", "--port", str(port)]) == 1
    assert "in use" in capsys.readouterr().err
