"""Fixtures for the journal's tests."""

from __future__ import annotations

import pytest

from triplewire.broker.config import JournalConfig
from triplewire.broker.journal.journal import Journal


@pytest.fixture
def journal(tmp_path):
    """An open, empty journal whose segments hold only a few records."""
    open_journal = Journal.open(tmp_path, JournalConfig(segment_bytes=1000))
    yield open_journal
    open_journal.close()
