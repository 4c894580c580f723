"""Commands wait for a broker that is busy, and give up on one that is gone."""

import signal
import socket
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from functools import cache
from itertools import count

import click
import httpx
import pytest
from support.running import RunningBroker
from support.secured import SecuredBroker

from triplewire.clients import ClientSettings, SparqlClient, cli
from triplewire.clients.commands import waiting
from triplewire.clients.commands.broker_requests import MAY_BE_APPLIED_NOTE
from triplewire.clients.commands.common import CredentialAndTlsOptions
from triplewire.clients.commands.help import import_group_commands

UPDATE = ["update", "INSERT DATA { <urn:waited> <urn:p> [] }"]
READS = [["query", "ASK {}"], ["export", "-"], ["points"], ["dashboards", "list"], ["journal", "search"]]
SUBSCRIBE = ["subscribe", "--count=0", "ASK {}"]
USUAL_TIMEOUT_S = 0.2


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    config = tmp_path_factory.mktemp("waiting") / "broker.toml"
    config.touch()
    running = RunningBroker.start(f"--data={config.parent / 'data'}", f"--config={config}", memory=False)
    yield running
    running.stop()


@pytest.fixture
def short_intervals(monkeypatch):
    monkeypatch.setattr(waiting, "CHECK_INTERVAL_S", USUAL_TIMEOUT_S / 4)
    monkeypatch.setattr(waiting, "NOTICE_INTERVAL_S", 0)


@contextmanager
def suspend(broker):
    broker.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        broker.process.send_signal(signal.SIGCONT)


@pytest.fixture
def run_while_busy(monkeypatch, short_intervals):
    """Return a function that runs a command while a broker is suspended for longer than the clients' time limit."""

    def run(broker, arguments):
        build_settings, accepts_connections = CredentialAndTlsOptions.build_settings, waiting.accepts_connections
        checks = count(1)

        def resume_later(url):
            if next(checks) == 6:
                broker.process.send_signal(signal.SIGCONT)
            return accepts_connections(url)

        def build_hasty_settings(*arguments):
            return replace(build_settings(*arguments), timeout_s=USUAL_TIMEOUT_S)

        monkeypatch.setattr(waiting, "accepts_connections", resume_later)
        monkeypatch.setattr(CredentialAndTlsOptions, "build_settings", build_hasty_settings)
        with suspend(broker):
            return cli.run(arguments)

    return run


@pytest.fixture
def run_without_response(monkeypatch, short_intervals):
    """Return a function that runs a command against a silent server. `check` says whether that is reachable."""

    def run(arguments, check):
        with socket.create_server(("127.0.0.1", 0)) as listener, ExitStack() as connections:

            @cache
            def check_after_request(url):
                # A request that is abandoned before it has connected would leave its socket open.
                connection, _ = listener.accept()
                connections.enter_context(connection).recv(1)
                return check()

            monkeypatch.setattr(waiting, "accepts_connections", check_after_request)
            return cli.run([*arguments, f"--url=http://127.0.0.1:{listener.getsockname()[1]}"])

    return run


@pytest.mark.slow
@pytest.mark.parametrize("arguments", [UPDATE, SUBSCRIBE, *READS, ["reload"]], ids=lambda words: words[0])
def test_command_waits_for_a_busy_broker_and_says_so(broker, run_while_busy, capfd, arguments):
    assert run_while_busy(broker, [*arguments, "--url", broker.http]) == 0
    assert "--timeout" in capfd.readouterr().err


def test_load_waits_for_a_busy_broker(broker, run_while_busy, tmp_path):
    (tmp_path / "data.nt").write_text("<urn:loaded> <urn:p> _:b .")

    assert run_while_busy(broker, ["load", str(tmp_path / "data.nt"), "--url", broker.http]) == 0
    with SparqlClient(broker.http) as client:
        assert len(client.rows("SELECT * { <urn:loaded> ?p ?o }")) == 1


@pytest.mark.slow
def test_login_waits_for_the_tls_handshake_of_a_busy_broker(run_while_busy, tmp_path):
    with SecuredBroker(tmp_path) as secured:
        options = ["--identity=all", f"--url={secured.running.https}", f"--ca={secured.authority.ca}"]
        assert run_while_busy(secured.running, ["login", *options]) == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    "arguments",
    [UPDATE, ["reload"], ["connectors", "retry", "x"], *READS, SUBSCRIBE, ["status"], ["top"], ["undo", "1"]],
    ids=lambda words: words[0],
)
def test_timeout_ends_the_wait_and_only_a_write_is_left_in_doubt(broker, capfd, arguments):
    with suspend(broker):
        assert cli.run([*arguments, "--url", broker.http, "--timeout=0.05"]) == cli.EXIT_UNREACHABLE
    assert (MAY_BE_APPLIED_NOTE in capfd.readouterr().err) == (arguments[0] in {"update", "reload", "connectors"})


def test_timeout_also_applies_with_the_owners_directory(broker, monkeypatch):
    directory = next(word for word in broker.process.args if word.startswith("--data="))
    monkeypatch.setenv("TRIPLEWIRE_TIMEOUT", "0.05")
    with suspend(broker):
        assert cli.run(["query", "ASK {}", directory]) == cli.EXIT_UNREACHABLE


@pytest.mark.parametrize("value", ["0", "-1", "nan", "inf", "soon"])
def test_invalid_timeout_is_a_usage_error(value):
    assert cli.run(["query", "ASK {}", f"--timeout={value}"]) == cli.EXIT_USAGE


@pytest.mark.slow
@pytest.mark.parametrize("arguments", [UPDATE, SUBSCRIBE, ["reload"]], ids=lambda words: words[0])
def test_wait_ends_when_the_brokers_machine_is_gone(run_without_response, monkeypatch, arguments):
    monkeypatch.setattr(waiting, "MAX_UNREACHABLE_S", 0.1)
    assert run_without_response(arguments, check=lambda: False) == cli.EXIT_UNREACHABLE


def test_check_tells_whether_a_port_accepts_connections():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}/update"
        assert waiting.accepts_connections(url)
    assert not waiting.accepts_connections(url)


def test_connections_have_tcp_keepalive(broker):
    with closing(waiting.WaitingTransport(ClientSettings(), None)) as transport:
        request = httpx.Request("GET", f"{broker.http}/health", extensions={"timeout": httpx.Timeout(30).as_dict()})
        connection = transport.handle_request(request).extensions["network_stream"].get_extra_info("socket")
        assert connection.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)


def test_interrupted_write_is_left_in_doubt(run_without_response, capsys):
    assert run_without_response(UPDATE, check=lambda: signal.raise_signal(signal.SIGINT)) == cli.EXIT_INTERRUPTED
    assert MAY_BE_APPLIED_NOTE in capsys.readouterr().err


def test_every_command_that_logs_in_to_a_broker_has_a_timeout():
    def find_commands_without_timeout(group):
        for name, command in import_group_commands(group):
            if isinstance(command, click.Group):
                yield from find_commands_without_timeout(command)
            options = {option for parameter in command.params for option in parameter.opts}
            if "--identity" in options and "--timeout" not in options:
                yield name

    # The servers and the archive's writer have limits of their own.
    assert set(find_commands_without_timeout(cli.cli)) == {"mcp", "relay", "write"}
