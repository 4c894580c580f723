"""Tests of `ClientSettings`."""

from dataclasses import FrozenInstanceError

import pytest

from triplewire.clients import ClientSettings


def test_settings_are_immutable():
    """Many clients may share them."""
    settings = ClientSettings(timeout_s=5)

    with pytest.raises(FrozenInstanceError):
        settings.timeout_s = 6


def test_default_backoff_doubles_from_100_ms_to_30_s():
    settings = ClientSettings()

    assert (settings.backoff_first_s, settings.backoff_factor, settings.backoff_longest_s) == (0.1, 2.0, 30.0)


def test_default_message_limit_is_64_mib():
    """Initial results arrive as one message."""
    assert ClientSettings().max_message_bytes == 64 * 1024 * 1024
