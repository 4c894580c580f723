"""Tests of the options that locate a journal."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.journal.broker import JournalBroker
from triplewire.clients.historic.journal.directory import JournalDirectory
from triplewire.clients.historic.journal.options import JournalOptions
from triplewire.clients.historic.journal.place import OriginError


@pytest.mark.parametrize(
    "options",
    [
        JournalOptions(data="/somewhere"),
        JournalOptions(url="http://localhost", token="t", insecure=True),
        JournalOptions(url="http://localhost", identity="i", credentials="/c", ca="/ca"),
    ],
)
def test_options_round_trip_through_spark_strings(options):
    """Spark changes the case of option names and adds its own options."""
    assert JournalOptions.of({**options.texts(), "path": "x"}) == options
    assert JournalOptions.of({key.upper(): value for key, value in options.texts().items()}) == options


def test_exactly_one_of_data_and_url_is_required():
    for options in ({}, {"data": "/a", "url": "http://b"}):
        with pytest.raises(OriginError, match="one of `data` and `url`"):
            JournalOptions.of(options)


def test_options_choose_the_origin_and_hide_the_token():
    assert isinstance(JournalOptions(data="/a").origin(), JournalDirectory)
    options = JournalOptions(url="http://localhost:1", token="very-secret")
    assert isinstance(options.origin(), JournalBroker)
    assert "very-secret" not in repr(options)


def test_token_file_is_read_again_for_each_request(tmp_path):
    """A renewed token must work without a restart."""
    path = tmp_path / "token"
    source = JournalOptions(url="http://localhost:1", token_file=str(path)).origin()._tokens
    path.write_text("one\n")
    assert source.token().text == "one"
    path.write_text("two\n")
    assert source.token().text == "two"
    path.unlink()
    with pytest.raises(OriginError, match="no token can be read"):
        source.token()
