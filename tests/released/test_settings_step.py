"""The changelog's script for renamed settings keeps every value that a user has set."""

from __future__ import annotations

from triplewire.broker.config import load

from .intended import upgrade_settings_file

SETTINGS = """
[security]
tokens_without_tls = false  # the default, which gives way to the value under the old name
attempts_per_minute = 5
plain = true                # older name of tokens_without_tls
attempts = 60               # older name of attempts_per_minute
old_sessions = false
[follow]
silence_s = 300.0           # a present name in this section
[stream]
silence_s = 40
[streams.north]
window_most_s = 2.0
[streams.south]
max_window_s = 3.0
window_most_s = 1"""


def test_values_under_old_and_present_names_remain(tmp_path):
    path = tmp_path / "broker.toml"
    path.write_text(SETTINGS)
    upgrade_settings_file(path)
    upgrade_settings_file(path)  # must not overwrite the saved original
    config = load(path, environment={})
    assert (config.security.tokens_without_tls, config.security.attempts_per_minute) == (True, 5)
    assert (config.follow.silence_s, config.stream.heartbeat_s) == (300, 40)
    assert [config.streams[name].max_window_s for name in ("north", "south")] == [2, 3]
    assert (tmp_path / "broker.toml.old").read_text() == SETTINGS
