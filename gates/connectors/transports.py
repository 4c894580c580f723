"""The creation of the sinks and sources of connectors, whose libraries are imported only if they are used."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterator
from typing import TYPE_CHECKING

from triplewire.broker.config.connectors import InputConfig, OutputConfig
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.errors import ConfigError
from triplewire.broker.runtime.extras import describe_missing_extra

from .input_state import InputConnectorStateFile
from .message import MessageSource
from .sink import OutputSink

if TYPE_CHECKING:
    from .query_variables import QueryVariables

log = logging.getLogger("triplewire.gates.connectors")


def check_sink(path: str, config: OutputConfig, variables: QueryVariables) -> None:
    """Raise `ConfigError` if an output's sink cannot be created. Log what may be a mistake in its templates.

    A sink holds nothing that must be closed until it first sends.
    """
    if not config.url.startswith("http"):
        create_mqtt_or_kafka_sink(path, "", config, "")
        return
    from .webhook import WebhookSink

    webhook = WebhookSink(path, "", config, variables.names)
    variables.check_selected(path, webhook.template_variables)
    for warning in webhook.template_warnings:
        log.warning("%s", warning)


def check_source(path: str, config: InputConfig) -> None:
    """Raise `ConfigError` if an input's source cannot be created. The input's own state is not opened."""
    with contextlib.closing(InputConnectorStateFile(None, config.in_flight, None, config.client_id)) as state:
        create_mqtt_or_kafka_source(path, config, state)


def create_mqtt_or_kafka_sink(path: str, source: str, config: OutputConfig, transactional_id: str) -> OutputSink:
    """Create an output's sink without connecting. Raise `ConfigError` if a file or a library is missing."""
    address = TopicAddress.parse(config.url)
    with _explain_missing_dependency(path, address):
        if address.is_mqtt:
            from .mqtt import MqttSink

            return MqttSink(path, source, config, address)
        from .kafka import KafkaSink

        return KafkaSink(path, source, config, address, transactional_id)


def create_mqtt_or_kafka_source(path: str, config: InputConfig, state: InputConnectorStateFile) -> MessageSource:
    """Create an input's source without connecting. Raise `ConfigError` if a file or a library is missing."""
    address = TopicAddress.parse(config.url)
    with _explain_missing_dependency(path, address):
        if address.is_mqtt:
            from .mqtt import MqttSource

            return MqttSource(path, config, address, state)
        from .kafka import KafkaSource

        return KafkaSource(path, config, address, state.mqtt_or_kafka_client_name)


@contextlib.contextmanager
def _explain_missing_dependency(path: str, address: TopicAddress) -> Iterator[None]:
    """Turn an ImportError of the MQTT or Kafka library into a ConfigError that names the extra to install."""
    try:
        yield
    except ImportError as error:
        extra = "mqtt" if address.is_mqtt else "kafka"
        raise ConfigError(describe_missing_extra(f"{path}.url", extra)) from error
