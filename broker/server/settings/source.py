"""The files and options from which a broker has read its settings, so that it can read them again."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from triplewire.broker import config
from triplewire.broker.errors import ConfigError
from triplewire.broker.runtime.text_files import parse_toml

from .checking import check_settings

_QUIET_S = 0.1  # a file that has changed within this time may still be growing
_MAX_READ_ATTEMPTS = 20


@dataclass(frozen=True, slots=True)
class SettingsSource:
    """The arguments of `config.load`, and the prefixes of any served files. The environment is the process's own."""

    path: Path | None = None
    overrides: tuple[str, ...] = ()
    engine_jpar: Path | None = None
    endpoint_jpar: Path | None = None
    keeps_data: bool = False
    file_prefixes: Mapping[str, str] = field(default_factory=dict)

    def load(self) -> config.Config:
        """Read the settings. Raise `ConfigError` if they are invalid."""
        loaded = config.load(
            self.path,
            overrides=self.overrides,
            engine_jpar=self.engine_jpar,
            endpoint_jpar=self.endpoint_jpar,
            check_remainder=check_settings,
            keeps_data=self.keeps_data,
        )
        return self.add_file_prefixes(loaded)

    def add_file_prefixes(self, loaded: config.Config) -> config.Config:
        """Return the settings with `file_prefixes` added. A prefix that the settings declare takes precedence."""
        prefixes = {**self.file_prefixes, **loaded.sparql.prefixes}
        return replace(loaded, sparql=replace(loaded.sparql, prefixes=prefixes))

    def find_unrepeatable_file(self) -> Path | None:
        """Return a file that cannot be read a second time, such as a pipe, if there is one."""
        paths = filter(None, (self.path, self.engine_jpar, self.endpoint_jpar))
        return next((path for path in paths if path.exists() and not path.is_file()), None)

    def read_bytes(self) -> bytes:
        """Return the contents of the settings file, or `b""` if there is no readable, regular file."""
        with contextlib.suppress(OSError):
            if self.path is not None and self.path.is_file():
                return self.path.read_bytes()
        return b""

    def load_again(self) -> tuple[config.Config, bytes]:
        """Wait until the settings file has stopped changing, and return the settings and the file's contents.

        Raises:
            ConfigError: The settings are invalid, or cannot be read a second time.
        """
        if (path := self.find_unrepeatable_file()) is not None:
            raise ConfigError(f"{path} is no regular file, so the broker cannot read it again")
        for _ in range(_MAX_READ_ATTEMPTS):
            contents = self.read_bytes()
            time.sleep(self._measure_wait_s())
            if self.read_bytes() == contents:
                loaded = self.load()
                if self.read_bytes() == contents:
                    return loaded, contents
        raise ConfigError(f"{self.path} keeps changing; reload when it has been saved")

    def _measure_wait_s(self) -> float:
        try:
            age_s = _QUIET_S if self.path is None else time.time() - self.path.stat().st_mtime
        except OSError:
            return 0.0
        return min(max(_QUIET_S - age_s, 0.0), _QUIET_S)


def looks_cut_off(contents: bytes, earlier_contents: bytes, *, has_changed_section: bool) -> bool:
    """Return whether a settings file seems to be only partly saved, although it is valid TOML.

    That is the case if the file has lost all its settings. It is also the case if `contents` is a prefix of
    `earlier_contents` that ends within a line or within a section. The caller detects the latter, and passes
    `has_changed_section`. A file that has lost whole sections at its end looks like a deliberate deletion, and does not
    count.
    """
    if contents == earlier_contents:
        return False
    if not parse_toml(contents):
        return True
    rest = earlier_contents.removeprefix(contents)
    ends_within_line = not contents.endswith(b"\n") and not rest.startswith((b"\n", b"\r"))
    return rest != earlier_contents and bool(rest.strip()) and (ends_within_line or has_changed_section)
