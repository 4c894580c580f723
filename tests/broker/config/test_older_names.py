"""Settings by their older names mean what they meant."""

from __future__ import annotations

import pytest

from triplewire.broker.config import Config, load
from triplewire.broker.config.sources import OLDER
from triplewire.broker.errors import ConfigError


def test_each_has_a_name_of_today():
    """And is none itself."""
    for (section, older), name in OLDER.items():
        assert hasattr(getattr(Config(), section), name)
        assert not hasattr(getattr(Config(), section), older)


def test_they_are_read_wherever_settings_are(tmp_path):
    """In a file, the environment and options; what is said last counts, under either name."""
    file = tmp_path / "broker.toml"
    file.write_text("[security]\nplain = true\nattempts = 5\n[stream]\nsilence_s = 2.0\n")
    config = load(
        file, environment={"TRIPLEWIRE_SECURITY__ATTEMPTS": "6"}, overrides=["stream.heartbeat_s=3"]
    )
    assert config.security.tokens_without_tls
    assert config.security.attempts_per_minute == 6
    assert config.stream.heartbeat_s == 3.0


@pytest.mark.parametrize(("older", "name"), [(7, 60), (60, 7), (7, 7)])
def test_in_a_copy_of_all_settings_the_changed_one_counts(tmp_path, older, name):
    """There both stand with their default."""
    file = tmp_path / "broker.toml"
    file.write_text(f"[security]\nattempts = {older}\nattempts_per_minute = {name}\n")
    assert load(file, environment={}).security.attempts_per_minute == 7


def test_two_different_values_are_refused(tmp_path):
    """Nobody could say which was meant."""
    file = tmp_path / "broker.toml"
    file.write_text("[security]\nattempts = 7\nattempts_per_minute = 8\n")
    with pytest.raises(ConfigError, match=r"older name of security\.attempts_per_minute: set one"):
        load(file, environment={})
