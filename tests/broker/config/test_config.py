"""The defaults of the settings, the order of their sources, and their errors."""

from __future__ import annotations

import re
import tomllib
from dataclasses import asdict
from pathlib import Path

import pytest

from triplewire.broker.config import Config, build_section, load, load_with_keywords
from triplewire.broker.errors import ConfigError

ROOT = Path(__file__).parents[3]
SHIPPED = ROOT / "conf" / "broker.toml"
NAMED_SECTION_KINDS = ("outputs", "inputs", "updates", "alarms", "triggers", "retention", "history", "summaries")


def listed(value):
    if isinstance(value, dict):
        return {key.removesuffix("_"): listed(part) for key, part in value.items()}
    return list(value) if isinstance(value, tuple) else value


def test_shipped_broker_toml_lists_every_setting_with_its_default():
    shipped = tomllib.loads(SHIPPED.read_text(encoding="utf-8"))
    examples = {kind: {name: {} for name in shipped[kind]} for kind in NAMED_SECTION_KINDS}
    assert all(examples.values())
    assert shipped == listed(asdict(build_section(Config, examples)))


@pytest.mark.parametrize("kind", NAMED_SECTION_KINDS)
def test_named_sections_keep_their_order_even_with_the_name_of_an_example(kind):
    (example,) = tomllib.loads(SHIPPED.read_text(encoding="utf-8"))[kind]
    names = ["first", example, "last"]
    assert list(getattr(build_section(Config, {kind: {name: {} for name in names}}), kind)) == names
    assert getattr(Config(), kind) == {}


def test_every_setting_is_used_somewhere_in_the_source_code():
    code = "\n".join(
        path.read_text(encoding="utf-8")
        for folder in ("broker", "gates", "spu")
        for path in (ROOT / folder).rglob("*.py")
        if path.name not in {"config.py", "jpar.py"}
    )
    config = load(SHIPPED, environment={})
    sections = asdict(config)
    for section in sections:
        if isinstance(getattr(config, section), dict):
            (sections[section],) = sections[section].values()
    attributes = set(re.findall(r"\.(\w+)", code))
    for section, settings in sections.items():
        for name in settings:
            assert name in attributes, f"{section}.{name} is read nowhere"


def test_command_line_overrides_environment_overrides_file(tmp_path):
    path = tmp_path / "broker.toml"
    path.write_text("[http]\nport = 1\nkeep_alive_s = 7\n[scheduler]\nqueue_size = 5\n")
    environment = {"TRIPLEWIRE_HTTP__PORT": "2", "TRIPLEWIRE_SCHEDULER__QUEUE_SIZE": "6", "HOME": "/"}
    config = load(path, environment=environment, overrides=["http.port=3"])
    assert (config.http.keep_alive_s, config.http.port, config.scheduler.queue_size) == (7, 3, 6)
    assert config.websocket.port == 9000


def test_declared_prefixes_extend_the_default_prefixes(tmp_path):
    path = tmp_path / "broker.toml"
    path.write_text("[sparql.prefixes]\nex = 'http://example.org/'\n")
    prefixes = load(path, environment={}).sparql.prefixes
    assert prefixes["ex"] == "http://example.org/"
    assert "rdf" in prefixes


@pytest.mark.parametrize(
    ("override", "value"),
    [
        ("sparql.service_hosts=a.org, b.org", ("a.org", "b.org")),
        ("websocket.compression=false", False),
        ("limits.query_s=2", 2.0),
        ("store.data=x", "x"),
    ],
)
def test_string_values_are_converted_to_the_type_of_the_setting(override, value):
    path = override.partition("=")[0].split(".")
    config = load(environment={}, overrides=[override])
    assert getattr(getattr(config, path[0]), path[1]) == value


@pytest.mark.parametrize(
    ("overrides", "expected_error"),
    [
        (["scheduler.queue=1"], "scheduler.queue is not a setting; did you mean scheduler.queue_size?"),
        (["scheduler.xyz=1"], "scheduler.xyz is not a setting; there are bulk_wait_s, evaluation_s"),
        (["schedule.queue_size=1"], "schedule is not a setting"),
        (["scheduler.queue_size=many"], "scheduler.queue_size must be a whole number"),
        (["scheduler.queue_size=0"], "scheduler.queue_size must be at least 1"),
        (["limits.query_s=-1"], "limits.query_s must not be negative"),
        (["websocket.compression=perhaps"], "websocket.compression must be true or false"),
        (["paths.query=query"], "paths.query must start with /"),
        (["nonsense"], "expected section.key=value"),
        (["store.query_method=PUT"], "store.query_method must be one of"),
        (["store.query_endpoint=http://x"], "store.update_endpoint"),
        (
            ["store.data=x", "store.query_endpoint=http://x", "store.update_endpoint=http://x"],
            "store.data and store.query_endpoint",
        ),
        (["log.level=LOUD"], "log.level must be one of"),
    ],
)
def test_invalid_setting_is_refused_with_its_name(overrides, expected_error):
    with pytest.raises(ConfigError, match=re.escape(expected_error)):
        load(environment={}, overrides=overrides)


def test_unknown_setting_in_environment_is_refused():
    with pytest.raises(ConfigError, match=r"http\.prot is not a setting"):
        load(environment={"TRIPLEWIRE_HTTP__PROT": "1"})


@pytest.mark.parametrize("text", ["[http", "http = 1", "[http]\nport = '1x'", "[http]\nport = true"])
def test_malformed_configuration_file_is_refused(tmp_path, text):
    path = tmp_path / "broker.toml"
    path.write_text(text)
    with pytest.raises(ConfigError):
        load(path, environment={})


def test_missing_configuration_file_is_refused(tmp_path):
    with pytest.raises(ConfigError, match=r"absent\.toml"):
        load(tmp_path / "absent.toml", environment={})


def test_keyword_with_a_list_sets_each_of_its_values():
    settings = {"http__allowed_origins": ["local", "https://example.org"]}
    assert list(load_with_keywords(None, settings).http.allowed_origins) == ["local", "https://example.org"]
