"""The old names of renamed settings keep working."""

from __future__ import annotations

import pytest

from triplewire.broker.config import Config, load
from triplewire.broker.config.sources import RENAMED_SETTINGS
from triplewire.broker.errors import ConfigError


def test_every_old_name_maps_to_a_current_setting():
    for (section, older), name in RENAMED_SETTINGS.items():
        assert hasattr(getattr(Config(), section), name)
        assert not hasattr(getattr(Config(), section), older)


def test_old_setting_names_still_apply_from_file_environment_and_command_line(tmp_path):
    file = tmp_path / "broker.toml"
    file.write_text("[security]\nplain = true\nattempts = 5\n[stream]\nsilence_s = 2.0\n")
    config = load(file, environment={"TRIPLEWIRE_SECURITY__ATTEMPTS": "6"}, overrides=["stream.heartbeat_s=3"])
    assert config.security.tokens_without_tls
    assert config.security.attempts_per_minute == 6
    assert config.stream.heartbeat_s == 3.0


@pytest.mark.parametrize(("older", "name"), [(7, 60), (60, 7), (7, 7)])
def test_non_default_value_wins_if_a_file_has_both_the_old_and_new_setting_name(tmp_path, older, name):
    file = tmp_path / "broker.toml"
    file.write_text(f"[security]\nattempts = {older}\nattempts_per_minute = {name}\n")
    assert load(file, environment={}).security.attempts_per_minute == 7


def test_conflicting_values_for_old_and_new_name_are_refused(tmp_path):
    file = tmp_path / "broker.toml"
    file.write_text("[security]\nattempts = 7\nattempts_per_minute = 8\n")
    with pytest.raises(ConfigError, match=r"older name of security\.attempts_per_minute: set one"):
        load(file, environment={})
