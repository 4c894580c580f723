"""Tests of deleting, renaming and adding points with each of the Python clients."""

from datetime import timedelta, timezone
from uuid import uuid4

import pytest
from support.edited_histories import format_hourly_points, list_values, run_editable_broker

from triplewire.clients import AsyncConnection, AsyncSparqlClient, BrokerRefused, Deletion, SparqlClient, connect

TSV = "text/tab-separated-values"


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    with run_editable_broker(tmp_path_factory.mktemp("data"), "--set=limits.body_bytes=4096") as broker:
        yield broker.http


@pytest.fixture
def client(url):
    with SparqlClient(url) as client:
        yield client


@pytest.fixture
def key(client):
    """A new key with the values 0 to 5."""
    key = f"urn:{uuid4().hex}"
    client.edit_history("observations").upload(format_hourly_points(key, range(6)))
    return key


@pytest.mark.parametrize("create_client", [SparqlClient, connect])
def test_deletion_and_rename_are_undone(url, key, create_client):
    with create_client(url) as client:
        editor = client.edit_history("observations")
        assert editor.delete(key=key, above=3, dry_run=True) == Deletion(2, None)
        deletion = editor.delete(key=key, above=3)
        rename = editor.rename(key, f"{key}-new")
        assert (list_values(client, key), list_values(client, f"{key}-new")) == ([], [0, 1, 2, 3])

        assert [edit.edit for edit in editor.edits()[:2]] == [rename.edit, deletion.edit]
        assert [editor.undo(rename.edit), editor.undo(deletion.edit)] == [4, 2]
        assert list_values(client, key) == list(range(6))


@pytest.mark.parametrize("create_client", [AsyncSparqlClient, AsyncConnection])
async def test_asyncio_editor_has_the_same_methods(url, client, key, create_client):
    async with create_client(url) as async_client:
        editor = async_client.edit_history("observations")
        backfill = await editor.upload(format_hourly_points(key, [9]))
        await editor.undo(*backfill.edits)
        deletion = await editor.delete(key=key, start="2020-01-01T02:00")
        assert (await editor.edits())[0].edit == deletion.edit
        assert (await editor.rename(key, f"{key}-new")).moved == 2
    assert list_values(client, f"{key}-new") == [0, 1]


def test_times_are_in_the_zone_and_a_limit_can_be_zero(client, key):
    editor = client.edit_history("observations")
    assert editor.delete(key=key, below=0).deleted == 0
    editor.delete(key=key, start="2020-01-01 03:00", end="2020-01-01T05:00", timezone=timezone(timedelta(hours=2)))
    assert list_values(client, key) == [0, 3, 4, 5]


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ({}, BrokerRefused),
        ({"above": 1}, BrokerRefused),
        ({"start": "2019-01-01", "keys": "urn:a"}, TypeError),
        ({"start": "2019-01-01", "last": 1}, TypeError),
        ({"start": "2019-01-01", "key": {}}, ValueError),
    ],
)
def test_mistaken_deletion_deletes_nothing(client, key, options, error):
    with pytest.raises(error):
        client.edit_history("observations").delete(**options)
    assert len(list_values(client, key)) == 6


def test_empty_list_of_keys_deletes_nothing(client, key):
    assert client.edit_history("observations").delete(key=[], start="2019-01-01").deleted == 0


def test_document_over_the_size_limit_is_sent_in_pieces(client, key):
    backfill = client.edit_history("observations").upload(format_hourly_points(key, range(1, 301)))

    assert (backfill.stored, backfill.replaced) == (300, 6)
    assert list_values(client, key) == list(range(1, 301))


def test_downloaded_pages_restore_deleted_points(client, key):
    editor = client.edit_history("observations")
    editor.upload(format_hourly_points(key, ["true", "<urn:open>", '"a\\tb"@en', "1.50", "1e0"]))
    pages = list(client.download_points("observations", TSV, key=key))
    editor.delete(key=key)

    for page in pages:
        editor.upload(page)

    assert list(client.download_points("observations", TSV, key=key)) == pages
