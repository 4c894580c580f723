"""`triplewire check --input`, which shows what an input reads from a message."""

from __future__ import annotations

import json
import sys
from collections.abc import Sequence
from decimal import Decimal
from pathlib import Path

import click

from triplewire.broker.config import InputConfig
from triplewire.broker.config.topic_address import TopicAddress
from triplewire.broker.server.settings.message_trial import MessageTrial
from triplewire.broker.wire.mqtt_topics import filters_overlap, strip_shared_subscription_prefix
from triplewire.clients.prefixes import escape_control_characters


def try_message(file: Path, overrides: Sequence[str], input_name: str, topic: str | None, key: str | None) -> int:
    """Print the readings of the message on standard input, and the reasons for the rest. Return the exit code.

    Raises:
        ConfigError: There is no such input, or the settings are invalid.
        click.UsageError: The input would not receive the topic.
    """
    trial = MessageTrial(file, overrides, input_name)
    topic = _choose_topic(trial.config, topic)
    result = trial.run(sys.stdin.buffer.read(trial.config.document_bytes + 1), topic, key)
    if result.rows:
        cells = [[_format_value(value) for value in row.values()] for row in result.rows]
        _print_columns([list(result.rows[0]), *cells])
    for note in result.notes:
        click.echo(escape_control_characters(note), err=True)
    return 0 if result.rows and not result.would_set_aside else 1


def _choose_topic(input_: InputConfig, topic: str | None) -> str:
    if input_.kind is None or not input_.kind.has_topics:
        return ""
    topic_filter = strip_shared_subscription_prefix(TopicAddress.parse(input_.url).topic)
    topic = topic or topic_filter
    if "+" in topic or "#" in topic or not filters_overlap(topic, topic_filter):
        raise click.UsageError(f"--topic must be the message's topic, and match {topic_filter}")
    return topic


def _print_columns(rows: Sequence[Sequence[str]]) -> None:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        click.echo("  ".join(map(str.ljust, row, widths)).rstrip())


def _format_value(value: object) -> str:
    """Format a value as in JSON, so that a text which only looks like a number shows its quotes."""
    if value is None or value == "":
        return ""
    if isinstance(value, Decimal):
        return str(value)
    return escape_control_characters(json.dumps(value, ensure_ascii=False, default=str))
