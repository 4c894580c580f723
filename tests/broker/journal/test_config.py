"""Tests for the journal's settings."""

from __future__ import annotations

from triplewire.broker.config import JournalConfig


def test_default_settings_lose_at_most_one_second_on_power_loss():
    config = JournalConfig()
    assert config.fsync in {"always", "interval", "never"}
    assert config.fsync_s <= 1
    assert config.segment_bytes < config.snapshot_bytes < config.keep_bytes
    assert config.snapshots_kept == 2
