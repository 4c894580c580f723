"""Validation of the settings of streams."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from triplewire.broker.config import Config, StreamConfig, load
from triplewire.broker.config.stream_checks import check_stream
from triplewire.broker.errors import ConfigError

STORED = ("streams.a.overlay=true", "streams.a.store_graph=urn:g", "relay.trackers=http://t")


@pytest.mark.parametrize("name", ["a", "a-b_c.d", "9", "events.v2", "publish", "stream"])
def test_url_safe_stream_names_are_accepted(name):
    overrides = [f"streams.{name}.title=T"]
    assert load(environment={}, overrides=overrides).streams[name] == StreamConfig(title="T")


def test_default_stream_can_be_configured_extended_and_removed():
    assert Config().streams == {"events": StreamConfig()}
    both = load(environment={}, overrides=["streams.events.window_s=0.5", "streams.more.kind=publish"]).streams
    assert both == {"events": StreamConfig(window_s=0.5), "more": StreamConfig()}
    assert load(environment={}, overrides=["streams.events.kind=none"]).streams["events"].kind == "none"


def test_environment_variable_configures_a_named_stream():
    streams = load(environment={"TRIPLEWIRE_STREAMS__EVENTS__HISTORY_ITEMS": "7"}).streams
    assert streams["events"].history_items == 7


def test_setting_given_as_both_string_and_table_is_refused():
    environment = {"TRIPLEWIRE_SPARQL__PREFIXES": "a=urn:a", "TRIPLEWIRE_SPARQL__PREFIXES__B": "urn:b"}
    with pytest.raises(ConfigError, match=r"sparql\.prefixes\.b .* sparql\.prefixes"):
        load(environment=environment)
    del environment["TRIPLEWIRE_SPARQL__PREFIXES"]
    assert load(environment=environment).sparql.prefixes["b"] == "urn:b"


def test_streams_are_read_from_toml_tables(tmp_path):
    path = tmp_path / "broker.toml"
    path.write_text(
        '[streams.alarms]\nkind = "filter"\nof = ["events"]\nonly = ["event-type=alarm"]\n'
        '[streams.temperatures]\nkind = "subscription"\njsap = "x.jsap"\nid = "T"\nbindings = { room = "urn:1" }\n'
    )
    streams = load(path, environment={}).streams
    assert streams["alarms"].only == ("event-type=alarm",)
    assert streams["temperatures"].bindings == {"room": "urn:1"}
    assert set(streams) == {"events", "alarms", "temperatures"}


@pytest.mark.parametrize(
    ("overrides", "expected_error"),
    [
        (["streams.a/b.kind=publish"], "streams.a/b: the name"),
        (["streams.streams.kind=publish"], "streams.streams: the name"),
        (["streams.secure.kind=publish"], "streams.secure: the name"),
        (["streams.a.kind=topic"], "streams.a.kind must be one of publish, none, subscription"),
        (["streams.a.colour=red"], "streams.a.colour is not a setting"),
        (["streams.a=publish"], "streams.a must be a table"),
        (["streams.a.window_s=-1"], "streams.a.window_s must not be negative"),
        (["streams.a.window_s=2", "streams.a.max_window_s=1"], "streams.a.window_s must not be more than"),
        (["streams.a.level=0"], "streams.a.level must be 1 to 9"),
        (["streams.a.level=10"], "streams.a.level must be 1 to 9"),
        (["streams.a.history_items=-1"], "streams.a.history_items must not be negative"),
        (["streams.a.history_bytes=0"], "streams.a.history_bytes must be at least 1"),
        (["streams.a.keep=true"], "streams.a.keep needs a directory: store.data"),
        (["streams.a.store_graph=graph"], "streams.a.store_graph must be an absolute IRI"),
        (["streams.a.store_graph=urn:a b"], "streams.a.store_graph must be an absolute IRI"),
        (
            ["streams.a.store_graph=urn:a", "follow.url=http://x", "follow.updates=refuse"],
            "streams.a.store_graph and follow.updates",
        ),
        (
            [*STORED, "store.data=d"],
            "streams.a.keep is required",
        ),
        (["streams.a.kind=subscription"], "streams.a: a subscription needs query or jsap"),
        (
            ["streams.a.kind=subscription", "streams.a.jsap=x"],
            "streams.a.jsap and streams.a.id",
        ),
        (
            ["streams.a.kind=subscription", "streams.a.query=x", "streams.a.jsap=x", "streams.a.id=y"],
            "streams.a.query and streams.a.jsap exclude each other",
        ),
        (["streams.a.kind=join"], "streams.a: a join needs of"),
        (["streams.a.kind=filter", "streams.a.of=events"], "streams.a: a filter needs only or python"),
        (["streams.a.kind=filter", "streams.a.only=source=x"], "streams.a: a filter needs `of`"),
        (["streams.a.kind=relay"], "streams.a: a relay needs url"),
        (
            ["streams.a.kind=relay", "streams.a.url=http://x/y", "streams.a.identity=i"],
            "streams.a.login and streams.a.identity",
        ),
        (["streams.a.url=http://x/y"], "streams.a.url"),
        (
            ["streams.a.kind=join", "streams.a.of=events", "streams.a.query=x"],
            "streams.a.query",
        ),
        (["streams.a.kind=join", "streams.a.of=b"], "streams.a.of: there is no stream 'b'"),
        (
            ["streams.events.kind=none", "streams.a.kind=join", "streams.a.of=events"],
            "streams.a.of: there is no stream 'events'",
        ),
        (["streams.a.kind=join", "streams.a.of=a"], "streams.a.of"),
        (
            [
                "streams.a.kind=join",
                "streams.a.of=b",
                "streams.b.kind=join",
                "streams.b.of=c,events",
                "streams.c.kind=join",
                "streams.c.of=a",
            ],
            "itself",
        ),
        (["stream.streams=0"], "the limit is 0"),
        (["stream.unread=forget"], "stream.unread must be one of skip, close"),
        (["stream.consumers=0"], "stream.consumers must be at least 1"),
        (["stream.host=0.0.0.0"], "stream.host = '0.0.0.0' opens the broker to the network"),
    ],
)
def test_invalid_stream_is_refused_with_the_setting_name(overrides, expected_error):
    with pytest.raises(ConfigError, match=re.escape(expected_error)):
        load(environment={}, overrides=overrides)


@pytest.mark.parametrize(
    "others",
    [
        (),
        ("store.data=d", "streams.a.keep=true"),
        ("store.query_endpoint=http://s", "store.update_endpoint=http://s"),
    ],
)
def test_relayed_stream_may_write_to_a_graph_if_its_history_is_kept_or_no_data_directory_is_set(others):
    assert load(environment={}, overrides=[*STORED, *others]).streams["a"].overlay


def test_streams_shared_between_relays_keep_more_history_events_by_default():
    streams = load(environment={}, overrides=[*STORED, "streams.b.history_items=5"]).streams
    assert [streams[name].max_history_events for name in ("a", "b", "events")] == [32_768, 5, 2_048]


def test_streams_joined_in_a_diamond_are_not_a_cycle():
    overrides = [
        "streams.a.kind=join",
        "streams.a.of=events",
        "streams.b.kind=join",
        "streams.b.of=events",
        "streams.c.kind=join",
        "streams.c.of=a,b",
    ]
    assert set(load(environment={}, overrides=overrides).streams) == {"events", "a", "b", "c"}


def test_commented_out_stream_examples_in_broker_toml_load_without_error(tmp_path):
    shipped = (Path(__file__).parents[3] / "conf" / "broker.toml").read_text(encoding="utf-8")
    examples = shipped.partition("# Streams can be derived from")[2].partition("[log]")[0]
    path = tmp_path / "broker.toml"
    path.write_text("\n".join(line.removeprefix("# ") for line in examples.splitlines()[1:] if line != "#"))
    assert set(load(path, environment={}).streams) == {"events", "hot", "alarms", "plant"}


@pytest.mark.parametrize("setting", ["window_s", "history_s"])
def test_stream_added_at_run_time_is_refused_if_a_duration_is_negative(setting):
    with pytest.raises(ConfigError, match=rf"streams\.a\.{setting} must not be negative"):
        check_stream("a", StreamConfig(**{setting: -1.0}))
