"""The settings of outputs and inputs."""

from __future__ import annotations

import re

import pytest

from triplewire.broker.config import load
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.errors import ConfigError

OUTPUT = {"query": "ASK {}", "url": "https://a.example/hook"}
INPUT = {"jsap": "a.jsap", "id": "PUT", "url": "mqtt://a.example/t/+/#"}


def loaded(section, **settings):
    return load(environment={}, overrides=[f"{section}.a.{name}={value}" for name, value in settings.items()])


@pytest.mark.parametrize(
    ("url", "more"),
    [
        ("https://a.example/hook?x=1", {"secret": "s"}),
        ("mqtts://me@a.example/a/b", {"secret": "s"}),
        ("mqtt://a.example/rooms/{key}", {"key": "room"}),
        ("kafka://a.example:9092,b.example/changes", {}),
    ],
)
def test_webhook_mqtt_and_kafka_outputs_are_accepted(url, more):
    assert loaded("outputs", **OUTPUT | {"url": url} | more).outputs["a"].url == url


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({"url": ""}, "outputs.a needs url"),
        ({"query": ""}, "outputs.a needs query or jsap"),
        ({"id": "X"}, "outputs.a.query and outputs.a.jsap exclude"),
        ({"url": "ftp://a/b"}, "outputs.a.url must begin with one of http://, https://, mqtt://"),
        ({"url": "https:///x"}, "outputs.a.url"),
        ({"url": "mqtt://a.example"}, "outputs.a.url must be like mqtt://host/topic"),
        ({"url": "mqtt://a.example/t/#"}, "outputs.a.url"),
        ({"url": "mqtt://a.example/{key}"}, "outputs.a.url has {key}"),
        ({"url": "mqtt://me@a.example/t"}, "outputs.a: a user"),
        ({"url": "mqtt://me:pw@a.example/t"}, "outputs.a.url must not contain a password"),
        ({"url": "kafka://a:99999/t"}, "outputs.a.url has 'a:99999'"),
        ({"retain": "true"}, "outputs.a.retain"),
        ({"url": "mqtt://a.example/t", "body": "{}"}, "outputs.a.body"),
        ({"content_type": "text/plain"}, "outputs.a.content_type"),
        ({"headers": "Content-Length=1"}, "outputs.a.headers"),
        ({"headers": "Authorization=a\nb"}, "outputs.a.headers.Authorization"),
        ({"url": "http://a.example/", "certificate": "c.pem"}, "outputs.a.certificate"),
        ({"waiting_bytes": "0"}, "outputs.a: message_bytes, waiting_bytes"),
    ],
)
def test_invalid_output_connector_setting_is_refused_with_its_name(settings, expected):
    with pytest.raises(ConfigError, match=f"^{re.escape(expected)}"):
        loaded("outputs", **OUTPUT | settings)


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({"url": ""}, "inputs.a needs url"),
        ({"id": ""}, "inputs.a needs"),
        ({"url": "ftp://a.example/t"}, "inputs.a.url must begin with one of mqtt://"),
        ({"url": "mqtt://a.example/t/#/x"}, "inputs.a.url: +"),
        ({"url": "mqtt://a.example/t+"}, "inputs.a.url: +"),
        ({"update": "CLEAR ALL"}, "inputs.a takes either update"),
        ({"types": "t=iri"}, "inputs.a.types"),
        ({"max_lag_s": "0"}, "inputs.a.max_lag_s"),
        ({"format": "xml"}, "inputs.a.format"),
        ({"mqtt_version": "4"}, "inputs.a.mqtt_version"),
        ({"in_flight": "65535"}, "inputs.a.in_flight"),
        ({"batch": "0"}, "inputs.a: elements and batch"),
        ({"secret": "s"}, "inputs.a: a user in the URL"),
    ],
)
def test_invalid_input_connector_setting_is_refused_with_its_name(settings, expected):
    assert loaded("inputs", **INPUT).inputs["a"].url == INPUT["url"]
    with pytest.raises(ConfigError, match=f"^{re.escape(expected)}"):
        loaded("inputs", **INPUT | settings)


@pytest.mark.parametrize(
    ("sasl", "extensions"),
    [("PLAIN", "a=b"), *(("OAUTHBEARER", text) for text in ("auth=b", "a_1=b", "a=", "a=b\x01auth=c"))],
)
def test_invalid_sasl_extensions_are_refused(sasl, extensions):
    login = {"url": "kafka://me@a.example/t", "secret": "s", "sasl": sasl, "sasl_extensions": extensions}
    with pytest.raises(ConfigError, match=r"^outputs\.a\.sasl_extensions"):
        loaded("outputs", **OUTPUT | login)


def test_connector_name_with_path_separator_is_refused(tmp_path):
    path = tmp_path / "a.toml"
    path.write_text('[outputs."../a"]\nurl = "https://a.example/"\nquery = "ASK {}"\n')
    with pytest.raises(ConfigError, match=r"outputs\.\.\./a"):
        load(path, environment={})


def test_mqtt_or_kafka_url_gets_the_default_port_and_keeps_its_topic_unchanged():
    assert TopicAddress.parse("mqtt://me@[::1]/a/+/b?%20#") == ("mqtt", "me", (("::1", 1883),), "a/+/b?%20#")
    address = TopicAddress.parse("kafka+ssl://a,b:1/t")
    assert (address.hosts, address.is_tls) == ((("a", 9092), ("b", 1)), True)
    assert TopicAddress.parse("mqtts://me@h/t").display_url == "mqtts://h:8883/t"
