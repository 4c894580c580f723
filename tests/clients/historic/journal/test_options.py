"""Tests of the options that locate a journal."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.journal.broker import HttpJournalOrigin
from triplewire.clients.historic.journal.directory import DirectoryJournalOrigin
from triplewire.clients.historic.journal.options import JournalOptions
from triplewire.clients.historic.journal.origin import JournalReadError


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
    assert JournalOptions.from_spark_options({**options.to_spark_options(), "path": "x"}) == options
    assert (
        JournalOptions.from_spark_options(
            {key.upper(): value for key, value in options.to_spark_options().items()}
        )
        == options
    )


def test_exactly_one_of_data_and_url_is_required():
    for options in ({}, {"data": "/a", "url": "http://b"}):
        with pytest.raises(JournalReadError, match="one of `data` and `url`"):
            JournalOptions.from_spark_options(options)


def test_options_choose_the_origin_and_hide_the_token():
    assert isinstance(JournalOptions(data="/a").create_origin(), DirectoryJournalOrigin)
    options = JournalOptions(url="http://localhost:1", token="very-secret")
    assert isinstance(options.create_origin(), HttpJournalOrigin)
    assert "very-secret" not in repr(options)


def test_token_file_is_read_again_for_each_request(tmp_path):
    """A renewed token must work without a restart."""
    path = tmp_path / "token"
    source = JournalOptions(url="http://localhost:1", token_file=str(path)).create_origin()._tokens
    path.write_text("one\n")
    assert source.token().text == "one"
    path.write_text("two\n")
    assert source.token().text == "two"
    path.unlink()
    with pytest.raises(JournalReadError, match="no token can be read"):
        source.token()
