"""`triplewire undo` and `triplewire journal search` against running brokers."""

from __future__ import annotations

import json
import secrets

import httpx
import pytest
from support.cluster_clients import log_in, register
from support.faulty_proxy import Fault, FaultyProxy
from support.following import dataset, journal, rows, update
from support.running import RunningBroker
from support.undoing import post_undo, read_sequence
from support.waiting import wait_until

from triplewire.broker.errors import IdempotencyKeyReused
from triplewire.broker.journal.search import decode_page
from triplewire.clients import cli

PERMISSIONS = """
[clients.admin]
scopes = ["query", "update", "admin"]
read = ["*"]
write = ["*"]
[clients.ann]
scopes = ["query", "update"]
read = ["*"]
write = ["*"]
[clients.auditor]
scopes = ["query", "update", "admin"]
read = ["*"]
write = ["urn:own"]
[clients.local]
scopes = ["query", "update", "admin"]
read = ["urn:own"]
write = ["*"]
"""


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    directory = tmp_path_factory.mktemp("undo") / "data"
    prefix = "--set=sparql.prefixes.ex=http://example.org/"
    broker = RunningBroker.start("--data", str(directory), prefix, memory=False)
    broker.directory = directory
    yield broker
    broker.stop()


@pytest.fixture
def site(running):
    update(running, "DROP ALL ; INSERT DATA { :room :name 'Cellar' ; :t 1 ; :shape [ :area 20 ] }")
    return running


def undo(url, sequence, *options):
    return cli.run(["undo", str(sequence), "--url", url, *options])


def find(capsys, *arguments):
    capsys.readouterr()
    assert cli.run(["journal", "search", "--format", "json", *map(str, arguments)]) == 0
    return [json.loads(line) for line in capsys.readouterr().out.splitlines()]


def test_undo_needs_a_confirmation_and_restores_blank_nodes(site, capsys):
    before = dataset(site)
    mistake = read_sequence(update(site, "CLEAR ALL"))
    assert undo(site.http, mistake, "--dry-run") == 0
    assert '"Cellar"' in capsys.readouterr().out
    assert undo(site.http, mistake) == cli.EXIT_USAGE
    assert journal(site)["last_sequence"] == mistake
    assert undo(site.http, mistake, "--yes") == 0
    assert dataset(site) == before
    assert undo(site.http, mistake, "--yes") == 0
    assert [record["undoes"] for record in find(capsys, "--url", site.http, "--after", mistake)] == [mistake]


def test_confirmation_leaves_alone_what_has_changed_since_the_preview(site):
    mistake = read_sequence(update(site, "CLEAR ALL"))
    preview = post_undo(site, sequence=mistake, limit=1).json()
    assert (preview["add"]["count"], len(preview["add"]["quads"])) == (4, 1)
    update(site, "INSERT DATA { :room :t 2 }")
    outcome = post_undo(site, sequence=mistake, as_of=preview["as_of"]).json()
    assert (outcome["added"], outcome["not_added"]["count"]) == (3, 1)
    assert rows(site, "SELECT ?v { :room :t|:name ?v }") == ["2", "Cellar"]


def test_preview_counts_all_graphs_but_lists_only_the_first(site):
    mistake = read_sequence(update(site, "CREATE GRAPH <urn:c> ; CREATE GRAPH <urn:a> ; CREATE GRAPH <urn:b>"))
    preview = post_undo(site, sequence=mistake, limit=2).json()
    assert preview["drop_graphs"]["count"] == 3
    assert preview["drop_graphs"]["graphs"] == ["urn:a", "urn:b"]


def test_key_cannot_be_reused_with_another_conflict_rule(site):
    mistake = read_sequence(update(site, "DELETE DATA { :room :t 1 }"))
    headers = {"Idempotency-Key": "conflict-rule"}
    post_undo(site, headers, sequence=mistake, as_of=mistake).raise_for_status()
    response = post_undo(site, headers, sequence=mistake, as_of=mistake, on_conflict="overwrite")
    assert response.status_code == IdempotencyKeyReused.status


def test_retry_after_a_lost_response_is_not_applied_again(site, capsys):
    mistake = read_sequence(update(site, "DELETE DATA { :room :t 1 }"))
    faults = iter([None, Fault(502, forwards=True)])
    with FaultyProxy(httpx.URL(site.http).port, lambda: next(faults, None)) as proxy:
        assert undo(proxy.url, mistake, "--yes") == 0
    assert f"record {mistake + 1} " in capsys.readouterr().out
    assert journal(site)["last_sequence"] == mistake + 1


@pytest.mark.parametrize(
    ("members", "status"),
    [
        ({}, 400),
        ({"sequence": "1"}, 400),
        ({"sequence": 2, "as_of": 1}, 400),
        ({"sequence": 1, "limit": 10**9}, 400),
        ({"sequence": 1, "on_conflict": "all"}, 400),
        ({"sequence": 10**30}, 409),
        ({"sequence": 1, "as_of": 10**9}, 409),
    ],
)
def test_bad_request_is_refused(site, members, status):
    assert post_undo(site, **members).status_code == status


def test_search_gives_the_same_records_from_the_directory_and_from_the_broker(site, capsys):
    first = read_sequence(update(site, "INSERT DATA { :hall :t 1 . :hallway :next :hall }"))
    update(site, "INSERT DATA { :hallway :t 1 }")
    last = read_sequence(update(site, "DELETE WHERE { :hall ?p ?o }"))
    for source in ([site.directory], ["--url", site.http]):
        records = find(capsys, *source, "--subject", "ex:hall", "--since", "1h")
        summary = [(record["sequence"], len(record["added"]), len(record["removed"])) for record in records]
        assert summary == [(first, 1, 0), (last, 0, 1)]
        time = records[-1]["time"]
        assert last in [record["sequence"] for record in find(capsys, *source, "--since", time, "--until", time)]
        assert find(capsys, *source, "--until", "1h") == find(capsys, *source, "--client", "nobody") == []


def test_later_page_of_a_search_omits_records_written_since_the_first(site):
    last = read_sequence(update(site, "INSERT DATA { :room :t 2 }"))
    update(site, "INSERT DATA { :room :t 3 }")
    response = httpx.post(f"{site.http}/journal/search", json={"after": last - 1, "up_to": last}, timeout=30)
    records, next_search = decode_page(response.content)
    assert [record.sequence_number for record in records] == [last]
    assert next_search is None


@pytest.mark.slow
def test_search_continues_over_several_pages(site, capsys):
    text = "".join(map(str, range(1000)))
    sequences = [read_sequence(update(site, f"INSERT DATA {{ :big :p '{n} {text}' }}")) for n in range(400)]
    assert [record["sequence"] for record in find(capsys, "--url", site.http, "--subject", "ex:big")] == sequences


@pytest.mark.slow
@pytest.mark.slow
def test_undo_on_the_disk_engine_outlasts_a_kill(tmp_path):
    arguments = ("--data", str(tmp_path / "data"), "--set=store.engine=disk")
    broker = RunningBroker.start(*arguments, memory=False)
    try:
        update(broker, "INSERT DATA { :room :shape [ :area 20 ] GRAPH :g { :room :t 1 } }")
        before = dataset(broker)
        assert undo(broker.http, read_sequence(update(broker, "DROP ALL")), "--yes") == 0
        assert dataset(broker) == before
        broker.kill()
        broker = RunningBroker.start(*arguments, memory=False)
        assert dataset(broker) == before
    finally:
        broker.stop()


@pytest.mark.slow
def test_broker_without_a_journal_says_so(oxigraph, capsys):
    endpoints = f"--set=store.query_endpoint={oxigraph.query}", f"--set=store.update_endpoint={oxigraph.update}"
    remote = RunningBroker.start(*endpoints, memory=False)
    in_memory = RunningBroker.start(memory=True)
    try:
        for broker, remedy in ((in_memory, "--data"), (remote, "store.query_endpoint")):
            assert undo(broker.http, 1, "--yes") == cli.EXIT_REFUSED
            assert remedy in capsys.readouterr().err
    finally:
        in_memory.stop()
        remote.stop()


@pytest.mark.slow
def test_pruned_record_is_gone_and_the_search_starts_after_it(tmp_path, capsys):
    settings = ("segment_bytes=4096", "snapshot_bytes=4096", "keep_bytes=4096", "snapshots_kept=1")
    broker = RunningBroker.start("--data", str(tmp_path), *(f"--set=journal.{each}" for each in settings), memory=False)

    def is_pruned():
        update(broker, f"CLEAR ALL ; INSERT DATA {{ :a :p '{secrets.token_hex(1000)}' }}")
        return post_undo(broker, sequence=1).status_code == httpx.codes.GONE

    try:
        wait_until(is_pruned)
        assert undo(broker.http, 1, "--yes") == cli.EXIT_REFUSED
        assert "journal.keep_s" in capsys.readouterr().err
        assert find(capsys, "--url", broker.http)[0]["sequence"] > 1
    finally:
        broker.stop()


@pytest.mark.slow
def test_only_an_administrator_of_all_graphs_undoes_and_records_name_their_authors(tmp_path, capsys):
    (tmp_path / "permissions.toml").write_text(PERMISSIONS)
    settings = ("enabled=true", f"permissions={tmp_path}/permissions.toml", "secret_kib=64")
    arguments = ("--data", str(tmp_path / "data"), *(f"--set=security.{each}" for each in settings))
    broker = RunningBroker.start(*arguments, memory=False)
    try:
        headers = {name: log_in(broker, register(broker, name)) for name in ("admin", "ann", "auditor", "local")}
        for number, more in enumerate([{}, {"Idempotency-Key": "k"}]):
            form = {"update": f"INSERT DATA {{ <urn:a> <urn:p> {number} }}"}
            httpx.post(f"{broker.http}/update", data=form, headers=headers["ann"] | more).raise_for_status()
        turtle = headers["ann"] | {"Content-Type": "text/turtle"}
        httpx.put(
            f"{broker.http}/rdf-graph-store?graph=urn:g", content="<urn:a> <urn:p> 1 .", headers=turtle
        ).raise_for_status()
        statuses = {
            name: [post_undo(broker, each, sequence=1, as_of=as_of).status_code for as_of in (None, 1)]
            for name, each in headers.items()
        }
        assert statuses == {"admin": [200, 200], "ann": [403, 403], "auditor": [200, 403], "local": [403, 403]}
        for name in ("ann", "local"):
            assert httpx.post(f"{broker.http}/journal/search", json={}, headers=headers[name]).status_code == 403
        assert [record["author"] for record in find(capsys, "--data", tmp_path / "data")] == ["ann"] * 3 + ["admin"]
        assert len(find(capsys, tmp_path / "data", "--client", "ann")) == 3
    finally:
        broker.stop()
