"""The options `--graph` and `--replace`, for a mapping of things that come in versions."""

import json
from pathlib import Path

import pytest
from support.running import RunningBroker
from support.secured import SecuredBroker
from support.subscriber import Subscriber, values

from triplewire.clients import cli

pytestmark = pytest.mark.slow
MAPPING = """
prefixes: {t: "urn:t:"}
mappings:
  calls:
    sources: [[calls.csv~csv]]
    s: t:$(id)
    po: [[t:minute, $(minute), xsd:integer]]
"""
OTHER_GRAPH = """
  notes:
    sources: [[calls.csv~csv]]
    s: t:$(id)
    graph: t:notes
    po: [[t:note, $(minute)]]
"""
CALLS = "SELECT ?s ?minute { GRAPH <urn:t:plan> { ?s <urn:t:minute> ?minute } }"
OPTIONS = "--mapping=calls.yml", "--graph=urn:t:plan"


@pytest.fixture(autouse=True)
def mapping(site):
    Path("calls.yml").write_text(MAPPING)


def write_calls(**minutes):
    Path("calls.csv").write_text("id,minute\n" + "".join(f"{name},{minute}\n" for name, minute in minutes.items()))


def read_calls(site):
    return {str(row["s"])[-1:]: row["minute"] for row in site.client.rows(CALLS)}


@pytest.mark.parametrize("engine", ["plain", "spark"])
def test_parts_go_into_the_graph_that_was_given_with_out(site, engine, tmp_path_factory, monkeypatch):
    if engine == "spark":
        site.use_spark(tmp_path_factory, monkeypatch)
    Path("calls.yml").write_text(MAPPING + OTHER_GRAPH)
    write_calls(a=1)
    assert cli.run(["import", *OPTIONS, *site.engine, "--out=parts"]) == 0
    assert cli.run(["import", "--mapping=calls.yml", "--graph=urn:t:other", *site.engine, "--out=parts"]) == 1
    assert site.run("parts", "parts") == 0
    assert {quad[3] for quad in site.read_all() if isinstance(quad, tuple)} == {"<urn:t:plan>", "<urn:t:notes>"}


def test_new_version_is_one_write_of_its_difference(site, site_broker):
    site.client.update("INSERT DATA { <urn:t:a> <urn:t:minute> 9 GRAPH <urn:t:old> { <urn:t:a> <urn:t:minute> 9 } }")
    others = site.read_all()
    write_calls(a=1, b=2, c=3)
    assert site.run(*OPTIONS, "--no-spark", "--replace") == 0
    write_calls(a=1, b=5, d=4)
    assert site.run(*OPTIONS, "--no-spark", "--replace", "--dry-run") == 0
    assert "would replace the 3 triples" in site.capsys.readouterr().err
    with Subscriber(site_broker.ws) as subscriber:
        subscriber.subscribe(CALLS)
        assert site.run(*OPTIONS, "--no-spark", "--replace") == 0
        (change,) = [message["notification"] for message in subscriber.all_so_far()]
    minutes = [sorted(row["minute"] for row in values(change[key])) for key in ("removedResults", "addedResults")]
    assert minutes == [["2", "3"], ["4", "5"]]
    assert read_calls(site) == {"a": 1, "b": 5, "d": 4}
    assert others <= site.read_all()


def test_parts_replace_a_graph_and_a_much_smaller_version_needs_force(site):
    write_calls(a=1, b=2, c=3)
    assert site.run(*OPTIONS, "--no-spark") == 0
    write_calls(a=2)
    assert cli.run(["import", *OPTIONS, "--no-spark", "--out=parts"]) == 0
    assert site.run("parts", "parts", "--graph=urn:t:plan", "--replace") == 1
    assert read_calls(site) == {"a": 1, "b": 2, "c": 3}
    assert site.run("parts", "parts", "--graph=urn:t:plan", "--replace", "--force") == 0
    assert read_calls(site) == {"a": 2}


def test_replacement_that_cannot_be_exact_changes_nothing(site):
    write_calls(a=1)
    assert site.run("--mapping=calls.yml", "--no-spark", "--replace") == 2
    assert cli.run(["import", *OPTIONS, "--no-spark", "--replace", "--out=parts"]) == 2
    assert cli.run(["import", *OPTIONS, "--no-spark", "--replace", "--data=stopped"]) == 2
    Path("calls.yml").write_text(MAPPING + OTHER_GRAPH)
    assert site.run(*OPTIONS, "--no-spark", "--replace") == 1
    assert read_calls(site) == {}


def test_imports_into_a_replaced_graph_are_no_longer_offered_for_an_undo(site):
    site.import_file("a", "utc", "--graph=urn:t:plan")
    site.import_file("a", "utc")
    site.import_file("b", "utc", "--graph=urn:t:plan", "--replace")
    assert len(site.list_ids()) == 1


def test_dry_run_counts_the_graph_that_the_brokers_prefix_names(monkeypatch, capsys):
    Path("broker.toml").write_text('[sparql.prefixes]\nt = "urn:t:"\n')
    broker = RunningBroker.start(f"--config={Path('broker.toml').resolve()}")
    try:
        monkeypatch.setenv("TRIPLEWIRE_URL", broker.http)
        write_calls(a=1, b=2)
        command = ["import", "--mapping=calls.yml", "--graph=t:plan", "--no-spark", "--replace"]
        assert cli.run(command) == 0
        assert cli.run([*command, "--dry-run"]) == 0
    finally:
        broker.stop()
    assert "the 2 triples of <urn:t:plan>" in capsys.readouterr().err


def test_rejected_row_is_deleted_only_on_request(site):
    minutes = {f"n{number}": number for number in range(200)}
    write_calls(**minutes)
    assert site.run(*OPTIONS, "--no-spark", "--replace") == 0
    write_calls(**minutes | {"n7": "seven"})
    assert site.run(*OPTIONS, "--no-spark", "--replace", "--force") == 1
    assert cli.run(["import", *OPTIONS, "--no-spark", "--out=parts"]) == 0
    from_parts = "parts", "parts", "--graph=urn:t:plan", "--replace"
    assert site.run(*from_parts, "--force") == 1
    assert len(site.client.rows(CALLS)) == 200
    assert site.run(*from_parts, "--max-rejected=1") == 0
    assert site.run(*OPTIONS, "--no-spark", "--replace", "--max-rejected=1") == 0
    assert len(site.client.rows(CALLS)) == 199


def test_parts_that_do_not_count_their_rejected_rows_replace_a_graph_only_on_request(site):
    write_calls(a=1)
    assert cli.run(["import", *OPTIONS, "--no-spark", "--out=parts"]) == 0
    manifest = json.loads(Path("parts/manifest.json").read_text())
    del manifest["rows"], manifest["rejected"]
    Path("parts/manifest.json").write_text(json.dumps(manifest))
    assert site.run("parts", "parts", "--graph=urn:t:plan", "--replace") == 1
    assert site.run("parts", "parts", "--graph=urn:t:plan", "--replace", "--max-rejected=100%") == 0


def test_register_keeps_the_thing_of_a_rejected_row(site):
    rows = "".join(f"d{number},{number}\n" for number in range(200))
    Path("things.csv").write_text("id,floor\n" + rows)
    assert cli.run(["import", "draft", "things.csv", "--as=register", "--out=things.toml"]) == 0
    assert site.run("--mapping=things.toml", "--no-spark") == 0
    stored = site.read_all()
    Path("things.csv").write_text("id,floor\n" + rows.replace("d7,7\n", "d7,7,7\n"))
    assert site.run("--mapping=things.toml", "--no-spark") == 1
    assert site.read_all() == stored
    assert site.run("--mapping=things.toml", "--no-spark", "--max-rejected=1") == 0
    assert site.read_all() < stored


def test_graph_that_the_client_may_not_read_is_not_replaced(tmp_path):
    with SecuredBroker(tmp_path) as secured:

        def replace(identity, *options):
            login = f"--url={secured.running.http}", f"--token={secured.token(identity)}"
            graph = "--graph=http://localhost/hidden"
            return cli.run(["import", "--mapping=calls.yml", graph, "--no-spark", "--replace", *login, *options])

        write_calls(a=1, b=2)
        assert replace("all") == 0
        write_calls()
        assert [replace("some"), replace("some", "--force")] == [1, 1]
        query = {"query": "ASK { GRAPH ?g { <urn:t:a> ?p ?o } }"}
        assert secured.http.post("/query", data=query, headers=secured.headers()).json()["boolean"]
