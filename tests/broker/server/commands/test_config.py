"""`triplewire config`: the default and the effective settings."""

from __future__ import annotations

import re
import tomllib

from triplewire.broker.config import Config, build_section, load
from triplewire.clients import cli


def test_short_file_sets_nothing_and_its_comments_are_the_defaults(capsys):
    assert cli.run(["config"]) == 0
    text = capsys.readouterr().out
    assert not any(tomllib.loads(text).values())
    settings = tomllib.loads(re.sub(r"(?m)^# (?=\w+ = )", "", text))
    assert all(settings.values())
    assert settings["store"] == {"data": "", "engine": "auto"}
    assert build_section(Config, settings) == Config()


def test_complete_file_has_the_defaults_with_comments_and_can_be_loaded(capsys, tmp_path):
    assert cli.run(["config", "--complete"]) == 0
    text = capsys.readouterr().out
    assert "# 0: any free port" in text
    file = tmp_path / "broker.toml"
    file.write_text(text)
    examples = {
        kind: {name: {}} for kind, name in re.findall(r"^\[(\w+)\.(\w+)\]", text, re.MULTILINE) if kind != "sparql"
    }
    assert load(file, environment={}) == build_section(Config, examples)


def test_config_command_annotates_changed_settings_with_their_default_values(capsys, tmp_path, monkeypatch):
    monkeypatch.setenv("TRIPLEWIRE_LIMITS__QUERY_S", "7")
    file = tmp_path / "broker.toml"
    file.write_text("[http]\nport = 8010\n[streams.hot]\nkind = 'subscription'\nquery = 'ASK { ?s ?p \"a\" }'\n")
    arguments = [
        "--config",
        str(file),
        "--set",
        "sparql.service_hosts=a,b",
        "--set",
        "sparql.prefixes.ex=urn:ex:",
    ]
    assert cli.run(["config", *arguments]) == 0
    text = capsys.readouterr().out
    lines = text.splitlines()
    assert "port = 8010  # default: 8000" in lines
    assert "query_s = 7.0  # default: 60.0" in lines
    assert 'service_hosts = ["a", "b"]  # default: []' in lines
    assert "keep_alive_s = 60.0" in lines
    found = tomllib.loads(text)
    assert found["streams"]["hot"]["query"] == 'ASK { ?s ?p "a" }'
    again = tmp_path / "again.toml"
    again.write_text(text)
    assert load(again, environment={}) == load(file, overrides=arguments[3::2], keeps_data=True)


def test_config_command_shows_environment_overrides_only_with_the_effective_option(capsys, monkeypatch):
    monkeypatch.setenv("TRIPLEWIRE_HTTP__PORT", "8010")
    assert cli.run(["config"]) == 0
    assert "8010" not in capsys.readouterr().out
    assert cli.run(["config", "--effective"]) == 0
    assert "port = 8010" in capsys.readouterr().out


def test_mistyped_setting_gets_a_suggestion(capsys):
    assert cli.run(["config", "--set", "limits.query=3"]) == 2
    assert "did you mean limits.query_" in capsys.readouterr().err


def test_passwords_in_urls_are_not_printed(capsys):
    url = "store.query_endpoint=http://ann:pass:word@localhost:1/q"
    assert cli.run(["config", "--set", url, "--set", "store.update_endpoint=http://token@localhost:1/u"]) == 0
    text = capsys.readouterr().out
    assert "word" not in text.replace("the values that may be secrets", "")
    assert 'query_endpoint = "http://***@localhost:1/q"  # default: "" without the values that may be secrets' in text
    assert "token@" not in text


def test_config_command_takes_the_data_directory_as_serve_does(tmp_path, capsys):
    file = tmp_path / "broker.toml"
    file.write_text("[history.values]\nquery = 'SELECT * { ?s <urn:v> ?v }'\nkey = 's'\nvalue = 'v'\n")
    assert cli.run(["config", "--config", str(file)]) == 0
    assert tomllib.loads(capsys.readouterr().out)["store"]["data"] == "triplewire-data"
    assert cli.run(["config", "--config", str(file), "--data", str(tmp_path / "data")]) == 0
    assert not (tmp_path / "data").exists()
