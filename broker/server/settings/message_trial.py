"""Trying a message with an input's settings, without a broker or a dataset."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

from triplewire.broker.config import Config, build_section, read_settings
from triplewire.broker.config.connector_checks import check_connectors
from triplewire.broker.config.file_names import find_named_files
from triplewire.broker.config.locations import locate_invalid_setting
from triplewire.broker.errors import ConfigError, RequestError
from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter
from triplewire.gates.connectors.message import InputMessage


class TrialResult(NamedTuple):
    """The values of each element that an input would apply, and `notes` about the rest, such as "refused: ..."."""

    rows: list[dict[str, object]]
    notes: list[str]
    would_set_aside: bool


class MessageTrial:
    """The input `name` of a settings file. Only connectors are checked, so a history needs no data directory.

    Raises:
        ConfigError: There is no such input, or the settings are invalid.
    """

    def __init__(self, file: Path, overrides: Sequence[str], name: str) -> None:
        with locate_invalid_setting(file, overrides):
            config = build_section(Config, read_settings(file, overrides=overrides))
            config = find_named_files(config, file.absolute().parent)
            check_connectors(config)
            names = [other for other, input_ in config.inputs.items() if input_.kind]
            if name not in names:
                raise ConfigError(f"{file} has no input {name!r}; it has {', '.join(names) or 'none'}")
            self.config = config.inputs[name]
            self._converter = MessageToUpdateConverter(f"inputs.{name}", self.config, config)

    def run(self, body: bytes, topic: str, key: str | None) -> TrialResult:
        """Convert a message as if it had arrived now."""
        try:
            converted = self._converter.convert(InputMessage(topic, body, datetime.now(UTC), key))
            if converted.is_atomic:
                converted.raise_if_refused()
        except RequestError as error:
            return TrialResult([], [f"refused: {error.description}"], would_set_aside=True)
        notes = [f"{element.outcome}: {element.reason}" for element in converted.elements if element.reason]
        if not converted.elements:
            notes.append("warning: `each` selects nothing in the message")
        if self._converter.warning:
            notes.append(f"warning: {self._converter.warning}")
        rows = [element.values or {} for element in converted.pending]
        return TrialResult(rows, notes, would_set_aside=bool(converted.dropped))
