"""Tests of `triplewire dashboards`. `tests/browser/test_dashboard_files.py` uses it together with the page."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from browser.dashboards import GRAPH, build_storing_update, select_values
from support.dashboard_files import COMPLETE, encode_tile
from support.secured import SecuredBroker

from triplewire.clients import SparqlClient, cli
from triplewire.clients.cli import EXIT_REFUSED, EXIT_USAGE
from triplewire.clients.dashboards.files import check_file
from triplewire.clients.dashboards.store import DashboardStore, StoredDashboard

OFFICE = {"title": "Office", "tiles": [{"title": "Heat", "sparql": "ASK {}"}]}
EDITED = {"title": "Office", "tiles": [{"title": "Edited heat", "sparql": "ASK {}"}]}
SUBJECT = "<urn:triplewire:dashboard:office>"


@pytest.fixture(autouse=True)
def _work_in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def client(broker):
    """Return a client of the module's broker, whose dataset is empty."""
    with SparqlClient(broker.http) as client:
        client.update("DROP ALL")
        yield client


@pytest.fixture
def run(broker, client, capsysbinary):
    """Run a subcommand against the broker, and return its exit code, its output and its errors."""

    def run(*arguments, url=broker.http):
        code = cli.run(["dashboards", *arguments, "--url", url])
        return code, *(stream.decode() for stream in capsysbinary.readouterr())

    return run


def write(name, dashboard):
    Path(name).write_text(dashboard if isinstance(dashboard, str) else json.dumps(dashboard), encoding="utf-8")
    return name


def read_triples(broker):
    return sorted(select_values(broker, "SELECT ?s ?p ?o { GRAPH ?g { ?s ?p ?o } }"))


def test_printed_dashboard_equals_its_file_and_storing_it_again_sends_no_update(run, broker, monkeypatch):
    assert run("store", write("office.dashboard.json", COMPLETE)) == (0, "office\tcreated\n", "")
    assert run("list")[1] == f"office\tdeployed\t{COMPLETE['title']}\n"
    assert len(read_triples(broker)) == 3
    _, printed, _ = run("print", "office")
    assert json.loads(printed) == check_file(json.dumps(COMPLETE).encode()).dashboard
    assert json.loads(printed)["tiles"][0]["sparql"] == COMPLETE["tiles"][0]["sparql"]
    monkeypatch.delattr(SparqlClient, "update")
    for name in ("office.dashboard.json", write("office.json", printed)):
        assert run("store", name) == (0, "office\tunchanged\n", "")


def test_new_title_keeps_the_id_and_other_triples(run, client, broker):
    run("store", write("office.json", OFFICE))
    client.update(f"INSERT DATA {{ GRAPH <{GRAPH}> {{ {SUBJECT} <urn:owner> 'Ann' }} }}")
    assert run("store", write("office.json", EDITED | {"title": "Bureau"}))[1] == "office\treplaced\n"
    assert run("list")[1] == "office\tdeployed\tBureau\n"
    assert len(read_triples(broker)) == 4
    assert run("delete", "office")[0] == 0
    assert read_triples(broker) == []


def test_edit_in_the_page_stops_the_whole_deployment_until_it_is_forced(run, client, broker):
    run("store", write("office.json", OFFICE))
    client.update(build_storing_update("office", EDITED))
    triples = read_triples(broker)
    files = write("hall.json", {"title": "Hall", "tiles": []}), "office.json"
    code, _, errors = run("store", *files)
    assert (code, read_triples(broker)) == (EXIT_REFUSED, triples)
    assert '-      "title": "Edited heat",' in errors.splitlines()
    assert run("list")[1] == "office\tedited\tOffice\n"
    assert run("store", *files, "--force")[1] == "hall\tcreated\noffice\treplaced\n"


def test_edit_that_reached_the_file_no_longer_stops_deployments(run, client):
    client.update(build_storing_update("office", EDITED))
    assert run("store", write("office.json", run("print", "office")[1]))[1] == "office\tunchanged\n"
    assert run("store", write("office.json", OFFICE))[1] == "office\treplaced\n"


@pytest.mark.parametrize("was_stored", [False, True])
@pytest.mark.parametrize("new", [StoredDashboard.from_dashboard(OFFICE), None])
def test_edit_between_reading_and_writing_is_kept(client, broker, was_stored, new):
    store = DashboardStore(client)
    if was_stored:
        client.update(build_storing_update("office", OFFICE))
    old = store.fetch_all().get("office")
    client.update(build_storing_update("office", EDITED))
    triples = read_triples(broker)
    assert not store.replace("office", old, new)
    assert read_triples(broker) == triples


@pytest.mark.parametrize("renamed", [EDITED, OFFICE | {"title": "Bureau"}])
def test_renamed_file_needs_an_id(run, renamed):
    run("store", write("office.json", OFFICE))
    code, _, errors = run("store", write("bureau.json", renamed))
    assert (code, "--id office" in errors) == (EXIT_REFUSED, True)
    assert run("store", "bureau.json", "--id", "office")[1] == "office\treplaced\n"
    assert run("store", "bureau.json", "--id", "bureau")[1] == "bureau\tcreated\n"


@pytest.mark.parametrize(
    "arguments",
    [["my office.json"], ["a.json", "a.dashboard.json"], ["a.json", "b.json", "--id=a"], ["a.json", "--id=>"]],
)
def test_invalid_or_repeated_id_is_a_usage_error(run, broker, arguments):
    for name in arguments:
        write(name, OFFICE)
    assert (run("store", *arguments)[0], read_triples(broker)) == (EXIT_USAGE, [])


def test_wrong_name_deletes_nothing_that_no_file_has(run, client, broker):
    client.update(build_storing_update("office-3f2a", OFFICE))
    for name in ("office-3f2", "Office", "office-3f2a"):
        code, _, errors = run("delete", name)
        assert (code, "office-3f2a" in errors, len(read_triples(broker))) == (EXIT_REFUSED, True, 3)
    assert run("print", "office")[:2] == (EXIT_REFUSED, "")
    assert run("delete", "office-3f2a", "--force")[0] == 0
    assert read_triples(broker) == []


def test_mistakes_that_older_pages_accepted_are_printed_and_stored_only_on_request(run, client):
    tile = {"sparql": "ASK {}", "veiw": "number", "options": {"warnAbove": "20,5", "warn_below": "3"}}
    client.update(build_storing_update("old", {"title": "Old", "note": [1], "tiles": [tile]}))
    code, printed, warnings = run("print", "old")
    assert (code, len(warnings.splitlines()), json.loads(printed)["note"]) == (0, 4, [1])
    assert tile.items() <= json.loads(printed)["tiles"][0].items()
    assert run("store", write("copy.json", printed), "--id=copy")[0] == EXIT_REFUSED
    assert run("store", "copy.json", "--id=copy", "--allow-warnings")[0] == 0
    assert run("print", "copy")[1] == printed


@pytest.mark.parametrize(
    "triples",
    [
        "tw:title 'A'",
        "tw:title 'A' ; tw:revision 1 ; tw:definition '{'",
        """tw:title 'A' ; tw:revision '1', '2' ; tw:definition '{"tiles": []}'""",
    ],
)
def test_invalid_stored_dashboard_is_listed_and_can_be_replaced(run, client, broker, triples):
    client.update(f"PREFIX tw: <urn:triplewire:> INSERT DATA {{ GRAPH <{GRAPH}> {{ {SUBJECT} {triples} }} }}")
    assert run("list")[1] == "office\tinvalid\tA\n"
    assert run("print", "office")[:2] == (EXIT_REFUSED, "")
    assert run("store", write("office.json", OFFICE))[0] == EXIT_REFUSED
    assert run("store", "office.json", "--force")[0] == 0
    assert len(read_triples(broker)) == 3


def test_check_needs_no_broker_and_reports_every_file(capsys):
    write("good.json", COMPLETE)
    write("comma.json", encode_tile(options={"warnAbove": "20,5"}).decode())
    write("wide.json", encode_tile(width=13).decode())
    assert cli.run(["dashboards", "check", "good.json"]) == 0
    assert cli.run(["dashboards", "check", "comma.json"]) == EXIT_REFUSED
    assert cli.run(["dashboards", "check", "comma.json", "--allow-warnings"]) == 0
    capsys.readouterr()
    assert cli.run(["dashboards", "check", "wide.json", "good.json", "comma.json", "--allow-warnings"]) == EXIT_REFUSED
    assert [line.split(":")[0] for line in capsys.readouterr().err.splitlines()[:2]] == ["wide.json", "comma.json"]


@pytest.mark.slow
def test_token_needs_the_rights_to_read_and_write_and_invitations_survive(run, tmp_path):
    rights = {"deployer": ([GRAPH], [GRAPH]), "reader": ([GRAPH], []), "writer": ([], [GRAPH])}
    permissions = "".join(
        f'[clients.{name}]\nscopes = ["query", "update"]\nread = {readable}\nwrite = {writable}\n'
        for name, (readable, writable) in rights.items()
    )
    with SecuredBroker(tmp_path, permissions=permissions) as secured:

        def run_with(token, *arguments):
            return run(*arguments, "--token", token, "--ca", str(secured.authority.ca), url=secured.running.https)

        assert run_with(secured.token("deployer"), "store", write("office.json", OFFICE))[0] == 0
        viewer = secured.invited_headers("ann")["Authorization"].removeprefix("Bearer ")
        write("office.json", EDITED)
        for token in (secured.token("reader"), secured.token("writer"), viewer):
            assert run_with(token, "store", "office.json", "--force")[0] == EXIT_REFUSED
            assert run_with(token, "delete", "office", "--force")[0] == EXIT_REFUSED
        assert run_with(secured.token("deployer"), "store", "office.json")[1] == "office\treplaced\n"
        assert "Edited heat" in run_with(viewer, "print", "office")[1]


@pytest.mark.parametrize(
    ("members", "place"),
    [
        ({"tiles": [{"sparql": "SELEC * { ?s"}]}, "tile 1"),
        ({"tiles": [{"sparql": "SELECT ?s { ?s ?p ?o } GROUP BY ?p"}]}, "tile 1"),
        ({"tiles": [{"history": {"name": "a", "keyQuery": "SELECT * { 'a }"}}]}, "history.keyQuery"),
        ({"tiles": [{"sparql": "ASK {}", "action": {"title": "Go", "update": "CLEAR GRAPH ?g"}}]}, "action.update"),
        ({"variables": [{"name": "g", "sparql": "SELECT * FROM ?g {}"}]}, "variable 1"),
    ],
)
def test_invalid_sparql_is_refused_unless_warnings_are_allowed(run, broker, members, place):
    name = write("office.json", OFFICE | members)
    assert cli.run(["dashboards", "check", name]) == EXIT_REFUSED
    code, _, errors = run("store", name)
    assert (code, read_triples(broker)) == (EXIT_REFUSED, [])
    assert place in errors
    assert run("store", name, "--allow-warnings")[0] == 0


def test_check_accepts_undeclared_prefixes_and_variables_that_the_page_replaces():
    action = {"title": "Go", "update": "INSERT DATA { GRAPH ?g { ?room ex:for ?_range } }"}
    tiles = [{"sparql": "SELECT * FROM ?g { ?room a ex:Room FILTER(geof:sfWithin(?a, ?b)) }", "action": action}]
    variables = [{"name": "g", "sparql": "SELECT ?graph { GRAPH ?graph {} }"}]
    assert cli.run(["dashboards", "check", write("office.json", {"variables": variables, "tiles": tiles})]) == 0
