"""Inputs whose update is in their settings."""

from __future__ import annotations

import socket
import subprocess
import sys
from pathlib import Path

import pytest
from pyoxigraph import Literal, NamedNode
from support.waiting import TIMEOUT_S, until

from triplewire.broker.config import Config, build_section
from triplewire.broker.errors import InvalidSetting, MalformedRequest
from triplewire.broker.update.combined import combine_updates
from triplewire.broker.values.namespaces import XSD
from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter
from triplewire.gates.connectors.message import InputMessage

INSERT = "INSERT DATA { <urn:s> <urn:v> ?v }"


def create_converter(update, **settings):
    table = {"sparql": {"prefixes": {"ex": "http://example.org/"}}, "inputs": {"a": {"update": update, **settings}}}
    config = build_section(Config, table)
    return MessageToUpdateConverter("inputs.a", config.inputs["a"], config)


def convert(converter, body):
    converted = converter.convert(InputMessage("a/b", body.encode(), None))
    converted.raise_if_refused()
    return combine_updates(converted.updates)


async def test_inline_update_is_applied_for_each_mqtt_message(mosquitto, connector, engine):
    settings = {
        "url": f"mqtt://127.0.0.1:{mosquitto.port}/rooms/+",
        "update": """# The newest value.
            DELETE { ?sensor <urn:t> ?old } INSERT { ?sensor <urn:t> ?t ; <urn:room> ?room }
            WHERE { OPTIONAL { ?sensor <urn:t> ?old } }""",
        "bindings": {"room": "$topic.2", "t": "celsius"},
        "types": {"sensor": "iri", "t": "xsd:decimal"},
        "batch": 10,
    }
    async with connector("inputs", **settings) as health, mosquitto.publisher() as publish:
        await until(lambda: "SUBACK" in mosquitto.log.read_text())
        for celsius in ("20", '"warm"', '"21.5"'):
            await publish("rooms/kitchen", f'{{"sensor": "urn:oven", "celsius": {celsius}}}')
        await until(lambda: health()["taken"] == 3)
        assert health()["refused"] == 1
    rows = await engine.whole("SELECT ?room ?t { <urn:oven> <urn:room> ?room ; <urn:t> ?t }")
    assert [tuple(row) for row in rows] == [(Literal("kitchen"), Literal("21.5", datatype=NamedNode(XSD + "decimal")))]


@pytest.mark.parametrize(
    ("settings", "value", "expected"),
    [
        ({"bindings": {"v": "v"}}, "7", Literal(7)),
        ({"bindings": {"v": "v"}}, '"\\" } ; DROP ALL #"', Literal('" } ; DROP ALL #')),
        ({"types": {"v": "iri"}}, '"ex:oven"', NamedNode("http://example.org/oven")),
        ({"types": {"v": "@de"}}, '"Ofen"', Literal("Ofen", language="de")),
        ({"types": {"v": "ex:code"}}, '"a"', Literal("a", datatype=NamedNode("http://example.org/code"))),
        ({"types": {"v": "own:code"}}, '"a"', Literal("a", datatype=NamedNode("urn:own:code"))),
        ({"types": {"v": XSD + "double"}}, '"1.5"', Literal(1.5)),
        (
            {"types": {"v": "xsd:dateTime"}, "times": "epoch_s"},
            "1798300000",
            Literal("2026-12-26T15:46:40Z", datatype=NamedNode(XSD + "dateTime")),
        ),
    ],
)
async def test_value_gets_the_declared_type(engine, settings, value, expected):
    converter = create_converter("PREFIX own: <urn:own:> INSERT DATA { own:s ex:v ?v }", **settings)
    await engine.scheduler.submit(convert(converter, f'{{"v": {value}}}'))
    ((stored,),) = await engine.whole("SELECT ?v { <urn:own:s> <http://example.org/v> ?v }")
    assert stored == expected


def test_message_without_a_value_is_refused():
    with pytest.raises(MalformedRequest, match=r"\?v needs a value"):
        convert(create_converter(INSERT, bindings={"v": "v"}), "{}")


def test_variable_can_be_a_limit():
    converter = create_converter("DELETE { ?s ?p ?o } WHERE { SELECT * { ?s ?p ?o } LIMIT ?n }", bindings={"n": "n"})
    assert "LIMIT 3" in convert(converter, '{"n": 3}').sparql


@pytest.mark.parametrize(
    ("update", "settings", "setting", "mention"),
    [
        (INSERT, {"bindings": {"v": "v", "vv": "v"}}, "bindings", "vv"),
        (INSERT, {"types": {"w": "iri"}}, "types", "'w'"),
        (INSERT, {"types": {"v": "decimal"}}, "types.v", "xsd:decimal"),
        (INSERT, {"types": {"v": "xsd:datetime"}}, "types.v", "dateTime"),
        (INSERT, {"types": {"v": "unknown:a"}}, "types.v", "prefix"),
        (INSERT, {"types": {"v": "@"}}, "types.v", ""),
        (INSERT, {}, "update", "?v gets no value"),
        ("INSERT { <urn:s> <urn:v> ?v } WHERE {}", {}, "update", "?v gets no value"),
        ("INSERT { ?s <urn:v> 1 } WHERE {}", {"bindings": {"s": "s"}}, "update", 's = "iri"'),
        ("INSERT DATA { GRAPH ?g { <urn:s> <urn:v> 1 } }", {"bindings": {"g": "g"}}, "update", 'g = "iri"'),
        ("INSERT { ?s <urn:v> 1 } WHERE { ?s ?p 1 }", {"bindings": {"p": "p"}}, "update", ""),
        ("INSERT { <urn:s> <urn:v> ?v } WHERE { BIND(1 AS ?v) }", {"bindings": {"v": "v"}}, "update", "?v"),
        ("INSERT DATA { unknown:s <urn:v> 1 }", {}, "update", "unknown"),
        ("SELECT * {}", {}, "update", ""),
    ],
)
def test_mistake_names_its_setting(update, settings, setting, mention):
    with pytest.raises(InvalidSetting) as raised:
        create_converter(update, **settings)
    assert raised.value.setting == f"inputs.a.{setting}"
    assert mention in str(raised.value)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("last_line", "times", "location"),
    [("WHERE { ?s }", "epoch_s", "line 5: inputs.a.update"), ("WHERE {}", "yyyy-MM-dd mm", "line 7: inputs.a.times")],
)
def test_mistake_is_reported_with_its_line_before_a_port_is_opened(tmp_path, last_line, times, location):
    """The HTTP port is taken, so a broker that opened it first would report that instead."""
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        (tmp_path / "broker.toml").write_text(
            f'[inputs.a]\nurl = "mqtt://127.0.0.1:{port}/a"\n'
            f'update = """\nINSERT {{ <urn:s> <urn:at> ?at }}\n{last_line}"""\n'
            f'types = {{at = "xsd:dateTime"}}\ntimes = "{times}"\n'
            f"[http]\nport = {port}\n"
        )
        command = [Path(sys.executable).with_name("triplewire"), "serve", "--config", "broker.toml"]
        result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert result.returncode
    assert location in result.stderr
