import io

import click
import pytest

from triplewire.clients import ClientSettings, cli
from triplewire.clients.commands.common import CredentialAndTlsOptions, read_sparql


def test_sparql_is_read_from_argument_or_file():
    assert read_sparql("ASK {}", None) == "ASK {}"
    assert read_sparql(None, io.BytesIO(b"ASK {}")) == "ASK {}"


def test_giving_sparql_as_both_argument_and_file_or_as_neither_is_a_usage_error():
    with pytest.raises(click.UsageError):
        read_sparql(None, None)
    with pytest.raises(click.UsageError):
        read_sparql("ASK {}", io.BytesIO(b"ASK {}"))


def test_token_option_takes_precedence_over_oauth_identity_option():
    at = "http://localhost:8000"

    assert CredentialAndTlsOptions("Ann", "token").create_token_source(at)() == "token"
    assert CredentialAndTlsOptions().create_token_source(at) is None
    found = CredentialAndTlsOptions("Ann").create_token_source(at)
    assert (found.identity, found.at) == ("Ann", "http://localhost:8000/oauth/token")


def test_tls_options_override_client_settings():
    assert CredentialAndTlsOptions().build_settings() == ClientSettings()
    assert CredentialAndTlsOptions(ca_file="ca.pem").build_settings().ca_file == "ca.pem"
    assert not CredentialAndTlsOptions(insecure=True).build_settings().verify
    assert not CredentialAndTlsOptions().build_settings(ClientSettings(verify=False)).verify
    assert CredentialAndTlsOptions(ca_file="ca.pem").build_settings(ClientSettings(urgency=6)).urgency == 6


def test_token_is_hidden_in_repr():
    assert "t0ken" not in repr(CredentialAndTlsOptions("Ann", "t0ken"))


@pytest.mark.parametrize("command", ["query", "update"])
def test_token_is_read_from_option_file_or_environment(fake, command, tmp_path, monkeypatch):
    file = tmp_path / "token"
    file.write_text("two\nmore\n")
    text = {"query": "ASK {}", "update": "INSERT DATA {}"}[command]
    assert cli.run([command, "--url", fake.http, "--token", "one", text]) == 0
    assert cli.run([command, "--url", fake.http, "--token-file", str(file), text]) == 0
    monkeypatch.setenv("TRIPLEWIRE_TOKEN", "three")
    assert cli.run([command, "--url", fake.http, text]) == 0

    sent = [request["headers"]["Authorization"] for request in fake.requests]
    assert sent == ["Bearer one", "Bearer two", "Bearer three"]


@pytest.mark.parametrize(
    "arguments",
    [
        ["--token", ""],
        ["--token", "a\nb"],
        ["--token", "ö"],
        ["--token", "a", "--token-file", __file__],
        ["--ca", "/nowhere.pem"],
        ["--token-file", "/nowhere"],
    ],
)
def test_invalid_token_or_ca_option_is_a_usage_error(arguments, capsys):
    assert cli.run(["query", *arguments, "ASK {}"]) == 2
    assert "a\nb" not in capsys.readouterr().err


def test_login_without_identity_is_a_usage_error():
    assert cli.run(["login"]) == 2
