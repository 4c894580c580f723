"""The creation of the sinks and sources of connectors, whose libraries are imported only if they are used."""

from __future__ import annotations

import contextlib
import logging
from importlib import import_module
from types import ModuleType
from typing import TYPE_CHECKING

from triplewire.broker.config.connector_kinds import KAFKA, WEBHOOK, ConnectorKind
from triplewire.broker.config.connectors import InputConfig, OutputConfig
from triplewire.broker.errors import ConfigError
from triplewire.broker.runtime.extras import describe_missing_extra
from triplewire.gates.connectors.message import KeyLookup, MessageSource
from triplewire.gates.connectors.outputs.sink import OutputSink
from triplewire.gates.connectors.post import read_secret_hash
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile

if TYPE_CHECKING:
    from triplewire.gates.connectors.outputs.query_variables import QueryVariables

log = logging.getLogger("triplewire.gates.connectors")


def check_sink(path: str, config: OutputConfig, variables: QueryVariables) -> None:
    """Raise `ConfigError` if an output's sink cannot be created. Log what may be a mistake in its templates.

    A sink holds nothing that must be closed until it first sends.
    """
    if config.kind is not WEBHOOK:
        create_sink(path, "", config, "")
        return
    from .webhook import WebhookSink

    webhook = WebhookSink(path, "", config, variables.names)
    variables.check_selected(path, webhook.template_variables)
    for warning in webhook.template_warnings:
        log.warning("%s", warning)


def check_source(path: str, config: InputConfig) -> None:
    """Raise `ConfigError` if an input's source or secret is unusable. The input's own state is not opened."""
    if config.receive:
        if config.secret:
            read_secret_hash(path, config)
        return
    module = _import_module_of(path, config.kind)
    if config.kind is KAFKA:
        module.check_source(path, config)
        return
    with contextlib.closing(InputConnectorStateFile(None, config.in_flight, None, config.client_id)) as state:
        module.create_source(path, config, state)


def create_sink(path: str, source: str, config: OutputConfig, transactional_id: str) -> OutputSink:
    """Create an output's sink without connecting. Raise `ConfigError` if a file or a library is missing."""
    sink: OutputSink = _import_module_of(path, config.kind).create_sink(path, source, config, transactional_id)
    return sink


def create_source(path: str, config: InputConfig, state: InputConnectorStateFile, keys: KeyLookup) -> MessageSource:
    """Create an input's source without connecting. Raise `ConfigError` if a file or a library is missing."""
    create = _import_module_of(path, config.kind).create_source
    # Only Kafka can be read from any position, so only its source has a use for the keys.
    source: MessageSource = create(path, config, state, keys) if config.kind is KAFKA else create(path, config, state)
    return source


def _import_module_of(path: str, kind: ConnectorKind | None) -> ModuleType:
    """Import the module of a kind. If its library is missing, raise a `ConfigError` that names the extra to install."""
    assert kind is not None, "the settings have been checked"
    try:
        return import_module(f".{kind.module}", __package__)
    except ImportError as error:
        if not kind.extra:
            raise
        raise ConfigError(describe_missing_extra(f"{path}.url", kind.extra)) from error
