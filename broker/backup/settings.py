"""The settings for a backup or a restore, which must work while the settings have a mistake."""

from __future__ import annotations

import difflib
import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from triplewire.broker.config import Config, add_default_directory, build_section, read_settings
from triplewire.broker.config.file_names import find_named_files
from triplewire.broker.config.short_form import add_input_histories
from triplewire.broker.errors import ConfigError

from .side_files import is_within, list_outside_locations

# The keys that decide where a broker has its state.
_LOCATION_KEYS = ("data", "directory", "history_directory", "state_name", "kafka", "topic")
_LOCATION_SECTIONS = ("store", "security", "journal", "inputs", "outputs")


@dataclass(slots=True)
class BackupSettings:
    """The valid ones of a broker's settings.

    Attributes:
        is_given: Whether the user has named a file or a setting, besides the data directory.
        path: The settings file, if there is one.
        harmless_errors: The mistakes in settings that say nothing about where the state is.
        location_errors: The other mistakes, because of which `config` may overlook some state.
    """

    is_given: bool
    path: Path | None = None
    config: Config = field(default_factory=Config)
    harmless_errors: list[str] = field(default_factory=list)
    location_errors: list[str] = field(default_factory=list)

    @classmethod
    def load(cls, path: Path | None, overrides: Sequence[str], data: Path | None) -> BackupSettings:
        """Read the settings without checking how they fit together, and leave out each invalid one.

        Raises:
            ConfigError: The file does not exist, or an override is malformed.
        """
        settings = cls(is_given=path is not None or bool(overrides), path=path)
        if data is not None:
            overrides = [*overrides, f"store.data={data}"]
        try:
            table = read_settings(path, overrides=overrides)
        except ConfigError as error:
            if path is None or not path.is_file():
                raise
            table = read_settings(None, overrides=overrides)
            settings.location_errors.append(str(error))
        settings.config = add_input_histories(build_section(Config, settings._select_valid(table, ())))
        if not settings.location_errors:  # An invalid setting may name another directory.
            settings.config = add_default_directory(settings.config)
        if path is not None:
            settings.config = find_named_files(settings.config, path.absolute().parent)
        return settings

    @property
    def given_config(self) -> Config | None:
        """The settings, or None if neither the user nor the environment has told where the state is."""
        return self.config if self.is_given or list_outside_locations(self.config) else None

    def get_reliable_config(self) -> Config:
        """Return the settings, or raise `ConfigError` if they may overlook some state."""
        if self.location_errors:
            raise ConfigError(self.location_errors[0])
        return self.config

    def list_outside_files(self) -> list[str]:
        """List the settings file and the files that it names, such as certificates, except in the data directory."""
        texts = dict.fromkeys([str(self.path or ""), *sorted(_iterate_texts(asdict(self.config)))])
        names = filter(os.path.isfile, texts)  # Unlike `Path.is_file`, this accepts any text.
        return [name for name in names if not is_within(Path(name), self.config.store.data)]

    def _select_valid(self, table: dict[str, Any], parents: tuple[str, ...]) -> dict[str, Any]:
        valid = {}
        for key, value in table.items():
            keys = (*parents, key)
            if isinstance(value, dict):
                if section := self._select_valid(value, keys):
                    valid[key] = section
            elif error := _find_error(keys, value):
                (self.location_errors if _may_name_location(keys) else self.harmless_errors).append(error)
            else:
                valid[key] = value
        return valid


def _iterate_texts(value: object) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, Mapping | list | tuple):
        for item in value.values() if isinstance(value, Mapping) else value:
            yield from _iterate_texts(item)


def _find_error(keys: tuple[str, ...], value: object) -> str:
    for key in reversed(keys):
        value = {key: value}
    try:
        build_section(Config, value)
    except ConfigError as error:
        return str(error)
    return ""


def _may_name_location(keys: tuple[str, ...]) -> bool:
    """Return whether a setting, which may be misspelled, decides where the state is."""
    return all(
        difflib.get_close_matches(key, names, cutoff=0.75)
        for key, names in ((keys[0], _LOCATION_SECTIONS), (keys[-1], _LOCATION_KEYS))
    )
