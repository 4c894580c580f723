"""`triplewire check --input`, which shows what an input reads from a message, without a broker or a dataset."""

from __future__ import annotations

import json
import sys
from collections.abc import Sequence
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path

import click

from triplewire.broker.config import Config, InputConfig, build_section, read_settings
from triplewire.broker.config.connector_checks import check_connectors
from triplewire.broker.config.file_names import find_named_files
from triplewire.broker.config.locations import locate_invalid_setting
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.errors import RequestError
from triplewire.broker.wire.mqtt_topics import filters_overlap, strip_shared_subscription_prefix
from triplewire.clients.prefixes import escape_control_characters
from triplewire.gates.connectors.conversion.elements import ConvertedMessage
from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter
from triplewire.gates.connectors.message import InputMessage
from triplewire.jsap.forced_bindings import format_similar_or_all_names_hint


def try_message(file: Path, overrides: Sequence[str], input_name: str, topic: str | None, key: str | None) -> int:
    """Print the readings of the message on standard input, and the reasons for the rest. Return the exit code.

    Raises:
        ConfigError: The connectors' settings are invalid. Other sections need not fit together, so that a history
            does not require `--data`.
        click.UsageError: There is no such input, or it would not receive the topic.
    """
    with locate_invalid_setting(file, overrides):
        config = build_section(Config, read_settings(file, overrides=overrides))
        config = find_named_files(config, file.absolute().parent)
        check_connectors(config)
        inputs = {name: each for name, each in config.inputs.items() if each.kind}
        if input_name not in inputs:
            hint = format_similar_or_all_names_hint(input_name, inputs)
            raise click.UsageError(f"{file} has no input {input_name!r}{hint}")
        input_ = inputs[input_name]
        converter = MessageToUpdateConverter(f"inputs.{input_name}", input_, config)
    topic = _choose_topic(input_, topic)
    body = sys.stdin.buffer.read(input_.document_bytes + 1)
    try:
        converted = converter.convert(InputMessage(topic, body, datetime.now(UTC), key))
        if converted.is_atomic:
            converted.raise_if_refused()
    except RequestError as error:
        _print_note("refused", error.description)
        return 1
    _print_elements(converted)
    if converter.warning:
        _print_note("warning", converter.warning)
    return 0 if converted.pending and not converted.dropped else 1


def _choose_topic(input_: InputConfig, topic: str | None) -> str:
    if input_.kind is None or not input_.kind.has_topics:
        return ""
    topic_filter = strip_shared_subscription_prefix(TopicAddress.parse(input_.url).topic)
    topic = topic or topic_filter
    if "+" in topic or "#" in topic or not filters_overlap(topic, topic_filter):
        raise click.UsageError(f"--topic must be the message's topic, and match {topic_filter}")
    return topic


def _print_elements(converted: ConvertedMessage) -> None:
    if rows := [element.values for element in converted.pending if element.values]:
        cells = [[_format_value(value) for value in row.values()] for row in rows]
        _print_columns([list(rows[0]), *cells])
    if not converted.elements:
        _print_note("warning", "`each` selects nothing in the message")
    for element in converted.elements:
        if element.outcome is not None:
            _print_note(element.outcome, element.reason)


def _print_columns(rows: Sequence[Sequence[str]]) -> None:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        print("  ".join(map(str.ljust, row, widths)).rstrip())


def _format_value(value: object) -> str:
    """Format a value as in JSON, so that a text which only looks like a number shows its quotes."""
    if value is None or value == "":
        return ""
    if isinstance(value, Decimal):
        return str(value)
    return escape_control_characters(json.dumps(value, ensure_ascii=False, default=str))


def _print_note(label: str, text: str) -> None:
    click.echo(f"{label}: {escape_control_characters(text)}", err=True)
