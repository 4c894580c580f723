"""Tests of the warning about an earlier import, and of `triplewire import undo`."""

import os
import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from random import Random

import pytest
from support.examples import slow_after
from support.import_site import HISTORY, HOURS_BY_FILE, MAPPING, MAPPINGS, RML_MAPPING, SOSA, TARGETS, TO_HISTORY, Site
from support.running import RunningBroker
from support.waiting import wait_until

from triplewire.broker.model.dataset_facts import DatasetFacts
from triplewire.clients import BrokerRefused, ConnectionLost, HistoryEditor, SparqlClient, cli
from triplewire.clients.commands.historic.recording import ImportRecorder
from triplewire.clients.commands.historic.turns import lock_parts, lock_target
from triplewire.clients.historic.loading.import_log import ImportLog

pytestmark = pytest.mark.usefixtures("consenting_user")


@pytest.mark.slow
@pytest.mark.parametrize("engine", ["plain", pytest.param("spark", marks=pytest.mark.slow)])
@pytest.mark.parametrize("target", ["dataset", "history"])
def test_import_with_another_mapping_names_the_one_to_undo(site, target, engine, tmp_path_factory, monkeypatch):
    options = TARGETS[target]
    if engine == "spark":
        site.use_spark(tmp_path_factory, monkeypatch)
    assert site.import_file("a", "utc", *options) == []
    (wrong_id,) = site.import_file("a", "rome", *options)
    doubled = site.read_all()

    assert site.run("undo", wrong_id) == 0
    corrected = site.read_all()
    assert site.import_file("a", "rome", *options) == []
    assert doubled != corrected == site.compute_result([("a", "rome")], *options)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("seed", slow_after(0, range(8)))
@pytest.mark.parametrize("target", TARGETS)
def test_undone_imports_leave_the_result_of_the_others(site, target, seed):
    rng = Random(seed)
    waiting = rng.sample([(file, mapping) for file in HOURS_BY_FILE for mapping in MAPPINGS], 5)
    import_by_id, results = {}, []
    while waiting or import_by_id:
        if waiting and (len(import_by_id) < 2 or rng.random() < 0.6):
            site.import_file(*waiting[-1], *TARGETS[target])
            import_by_id[site.list_ids()[-1]] = waiting.pop()
        else:
            id_ = rng.choice(list(import_by_id))
            assert site.run("undo", id_) == 0
            del import_by_id[id_]
            results.append((list(import_by_id.values()), site.read_all()))

    for imports, result in results:
        assert result == site.compute_result(imports, *TARGETS[target])


@pytest.mark.slow
@pytest.mark.parametrize("target", ["graph", "history"])
def test_undo_keeps_what_the_broker_had_before(site, target):
    before = site.compute_result([("b", "utc")], *TARGETS[target])
    site.import_file("a", "utc", *TARGETS[target])
    site.import_file("a", "utc", *TARGETS[target])
    assert site.run("undo", *site.list_ids()) == 0
    assert site.read_all() == before
    assert site.list_ids() == []


def test_undo_keeps_descriptions_and_what_a_later_value_needs(site):
    description = 'description = [{ sensor = { column = "room" }, label = "room" }]\n'
    Path("utc.toml").write_text(MAPPINGS["utc"] + description, encoding="utf-8")
    site.import_file("c", "utc")
    site.client.update(SOSA + "INSERT { ?o sosa:hasSimpleResult 99 } WHERE { ?o sosa:hasSimpleResult 21e0 }")
    assert site.run("undo", *site.list_ids()) == 0

    predicates = [row["p"].value for row in site.client.select("SELECT ?p { ?s ?p ?o }")]
    assert sorted(re.split("[/#]", iri)[-1] for iri in predicates) == [
        *("hasSimpleResult", "label", "madeBySensor", "observedProperty", "resultTime", "type")
    ]
    assert site.client.ask(SOSA + "ASK { ?o sosa:hasSimpleResult 99 }")


def test_file_is_recognized_after_it_has_grown_or_was_renamed(site):
    site.import_file("c", "utc")
    (first_id,) = site.list_ids()
    Path("renamed.csv").write_bytes(Path("c.csv").read_bytes())
    with Path("c.csv").open("a") as file:
        file.write("lab,2024-07-01 20:00,1\n")
    assert site.import_file("c", "rome") == [first_id]
    assert site.import_file("renamed", "bare") == [first_id]


def test_no_question_unless_earlier_readings_of_the_file_stay(site):
    Path("unit.toml").write_text(MAPPING.format(zone="+01:00", unit=', unit = "K"'))
    site.import_file("c", "bare")
    assert site.import_file("c", "unit") == []
    assert site.import_file("b", "utc") == []
    site.clear()
    assert site.import_file("c", "rome") == []


@pytest.fixture(scope="module")
def other_url(tmp_path_factory):
    folder = tmp_path_factory.mktemp("other")
    (folder / "broker.toml").write_text(HISTORY)
    broker = RunningBroker.start(f"--config={folder}/broker.toml", f"--data={folder}/data", memory=False)
    yield broker.http
    broker.kill()


@pytest.mark.parametrize("target", ["dataset", "history"])
def test_undo_refuses_a_broker_without_the_import(site, other_url, target):
    site.import_file("c", "utc", *TARGETS[target])
    (id_,) = site.list_ids()
    assert (cli.run(["import", "undo", id_, "--url", other_url]), site.run("undo", "unknown")) == (1, 2)
    assert site.list_ids() == [id_]


@pytest.mark.parametrize("facts", ["all", "older log", "older log and another address"])
def test_undo_keeps_the_readings_of_a_later_import_whose_own_reading_was_deleted(site, facts):
    rows = "room,time,t\nlab,2024-07-01 01:00,1\nlab,2024-07-01 02:00,2\nlab,2024-07-01 03:00,"
    Path("first.csv").write_text(f"{rows}1150\nhall,2024-07-01 01:00,5\n")
    Path("second.csv").write_text(f"{rows}115\n")
    site.import_file("first", "utc")
    Site(site.url if facts == "older log" else f"{site.url}/sparql", None, site.capsys).import_file("second", "utc")
    site.client.update(
        f"{SOSA} DELETE WHERE {{ ?o sosa:hasSimpleResult 115e0 ; sosa:hasResult ?r ; ?p ?x . ?r ?q ?y }}"
    )
    for path in Path("state").rglob("dataset.txt") if facts != "all" else ():
        path.unlink()
    first_id, second_id = site.list_ids()

    status = site.run("undo", first_id)

    is_undecided = "address" in facts
    assert (status, second_id in site.capsys.readouterr().err) == (int(is_undecided), is_undecided)
    query = "SELECT ?n { ?o sosa:resultTime ?t ; sosa:hasResult/<http://qudt.org/schema/qudt/numericValue> ?n }"
    assert sorted(row["n"] for row in site.client.rows(SOSA + query)) == [1, 2]


def test_undo_ignores_a_later_import_into_another_broker(site, other_url):
    empty = site.read_all()
    site.import_file("c", "utc")
    Site(other_url, None, site.capsys).import_file("a", "utc")
    assert site.run("undo", site.list_ids()[0]) == 0
    assert site.read_all() == empty
    assert cli.run(["import", "undo", *site.list_ids(), "--url", other_url]) == 0


@pytest.mark.parametrize(("steps", "undone"), [("1 3 delete 5", [1, 2]), ("3 3again 3 5", [1, 0, 2])])
def test_undos_restore_no_value_that_was_deleted_or_is_undone(site, steps, undone):
    empty = site.read_all()
    for step in steps.split():
        if step == "delete":
            site.client.update("DELETE WHERE { ?s ?p ?o }")
        else:
            Path(f"{step}.csv").write_text(f"room,time,t\nlab,2024-07-01 01:00,{step[0]}\n")
            site.import_file(step, "bare")
    ids = site.list_ids()
    for index in undone:
        assert site.run("undo", ids[index]) == 0
    assert site.read_all() == empty


def test_undo_keeps_a_quantity_that_an_earlier_observation_shares(site):
    Path("rml.yml").write_text(RML_MAPPING)
    states = []
    for room in "lab", "hall":
        states.append(site.read_all())
        Path(f"{room}.csv").write_text(f"room,time,t\n{room},2024-07-01T01:00:00Z,20\n")
        assert site.run(f"{room}.csv", "--mapping", "rml.yml", "--no-spark") == 0
    for id_ in reversed(site.list_ids()):
        assert site.run("undo", id_) == 0
        assert site.read_all() == states.pop()


@pytest.mark.parametrize(
    ("steps", "values"),
    [
        ("+a copy +b copy -a", [2, 4, 33]),
        ("+a +b copy +b -b", [1, 2, 3]),
        ("+a +b copy -a", [2, 4, 33]),
        ("+a +b copy -a -b", []),
        ("+a +b +c copy -a -c", [2, 4, 33]),
        ("+a +part copy -a", [1, 2]),
        ("+a +b copy +c copy -a -b", [44, 333]),
        ("+a +b copy unsearched +a -a", [2, 4, 33]),
        ("+a +b copy +a -a", [2, 4, 33]),
        ("+a +b copy +a -b -a", []),
        ("+a +b copy +a -a -b", []),
    ],
)
def test_imports_can_be_undone_in_a_copy_of_the_dataset(site, monkeypatch, steps, values):
    files = {"a": {1: 1, 2: 2, 3: 3}, "b": {2: 2, 3: 33, 4: 4}, "c": {3: 333, 4: 44}, "part": {1: 1, 2: 2}}
    for name, readings in files.items():
        rows = "".join(f"lab,2024-07-01 0{hour}:00,{value}\n" for hour, value in readings.items())
        Path(f"{name}.csv").write_text(f"room,time,t\n{rows}")
    ids = {}
    for number, step in enumerate(steps.split()):
        if step == "copy":
            monkeypatch.setattr(SparqlClient, "dataset_facts", lambda _, id_=str(number): DatasetFacts(id_, False))
        elif step == "unsearched":  # as version 1.1.0 has recorded imports into a copy
            monkeypatch.setattr(ImportRecorder, "recognize_earlier_imports", lambda *_: None)
        elif step[0] == "+":
            site.import_file(step[1:], "utc")
            ids.setdefault(step[1:], site.list_ids()[-1])
        else:
            assert site.run("undo", ids[step[1:]]) == 0
    rows = site.client.rows(f"{SOSA} SELECT ?v {{ ?o sosa:hasSimpleResult ?v }}")
    assert sorted(row["v"] for row in rows) == values


def test_undos_leave_nothing_of_repeated_imports_that_differ_only_in_their_units(site):
    Path("celsius.toml").write_text(Path("utc.toml").read_text("utf-8").replace("°F", "°C"), "utf-8")
    for name in "abcbab":
        Path(f"{name}.csv").write_text(f"room,time,t\nlab,2024-07-01 01:00,1\n{name},2024-07-01 01:00,5\n")
        site.import_file(name, "celsius" if name == "b" else "utc")
    a_id, b_id, c_id = site.list_ids()
    for id_ in b_id, c_id, a_id:
        assert site.run("undo", id_) == 0
    assert list_values(site) == []


def test_undo_of_a_repeated_import_leaves_the_result_of_the_other_imports(site):
    for name, value, unit in ("a", 1, "°F"), ("b", 2, "°C"), ("c", 1, ""), ("b", 2, "°C"):
        Path(f"{name}.toml").write_text(MAPPING.format(zone="UTC", unit=unit and f', unit = "{unit}"'), "utf-8")
        Path(f"{name}.csv").write_text(f"room,time,t\nlab,2024-07-01 01:00,{value}\n")
        site.import_file(name, name)
    a_id, c_id, b_id = site.list_ids()
    assert site.run("undo", b_id) == 0
    assert list_values(site) == [1]
    has_unit = "ASK { ?result ?p <http://qudt.org/vocab/unit/DEG_F> }"
    assert not site.client.ask(has_unit)
    assert site.run("undo", c_id) == 0
    assert site.client.ask(has_unit)
    assert site.run("undo", a_id) == 0
    assert not site.client.ask("ASK { ?s ?p ?o }")


def test_unit_that_was_removed_and_added_again_stays_with_its_first_import(site):
    for name, unit in ("a", "K"), ("b", ""), ("c", "K"):
        Path(f"{name}.toml").write_text(MAPPING.format(zone="UTC", unit=unit and f', unit = "{unit}"'))
        Path(f"{name}.csv").write_text(f"room,time,t,note\nlab,2024-07-01 01:00,1,{name}\n")
        site.import_file(name, name)
    for id_ in site.list_ids()[1:]:
        assert site.run("undo", id_) == 0
    assert site.read_all() == site.compute_result([("a", "a")])


def test_undo_keeps_the_shared_quantity_of_a_result_that_a_repeated_import_has_corrected_before(site):
    simple_result = "[a, sosa:Observation]\n      - [sosa:hasSimpleResult, $(t), xsd:double]"
    Path("rml.yml").write_text(RML_MAPPING.replace("[a, sosa:Observation]", simple_result))
    for name, values in {"a": (9, 9), "b": (2, 2), "c": (2, 3)}.items():
        rows = "".join(f"lab,2024-07-01T0{hour}:00:00Z,{value}\n" for hour, value in enumerate(values))
        Path(f"{name}.csv").write_text(f"room,time,t\n{rows}")
    for name in "abcbc":
        assert site.run(f"{name}.csv", "--mapping", "rml.yml", "--no-spark") == 0
    assert site.run("undo", site.list_ids()[-1]) == 0
    query = "SELECT ?n { ?o sosa:hasResult/<http://qudt.org/schema/qudt/numericValue> ?n }"
    assert [row["n"] for row in site.client.rows(SOSA + query)] == [2, 2]


def import_values(site, name, values):
    """Import the readings of one room by hour, and return the ID of the newest import."""
    rows = "".join(f"lab,2024-07-01 0{hour}:00,{value}\n" for hour, value in values.items())
    Path(f"{name}.csv").write_text(f"room,time,t\n{rows}")
    site.import_file(name, "bare")
    return site.list_ids()[-1]


def set_value(site, old, new):
    old, new = (f"{{ ?o sosa:hasSimpleResult {value}e0 }}" for value in (old, new))
    site.client.update(f"{SOSA} DELETE {old} INSERT {new} WHERE {old}")


def list_values(site):
    return sorted(row["v"] for row in site.client.rows(f"{SOSA} SELECT ?v {{ ?o sosa:hasSimpleResult ?v }}"))


def test_undo_does_not_apply_a_repeated_run_that_a_restore_has_lost(site, monkeypatch):
    import_values(site, "a", {1: 1})
    second_id = import_values(site, "b", {1: 2})
    import_values(site, "c", {1: 3})
    import_values(site, "a", {1: 1})
    set_value(site, 1, 3)  # as a backup from before the last run has it
    monkeypatch.setattr(SparqlClient, "dataset_facts", lambda _: DatasetFacts("restored", has_union=False))
    assert site.run("undo", second_id) == 0
    assert list_values(site) == [3]


def test_lines_that_an_undo_has_left_are_no_trace_of_an_import_that_a_restore_has_lost(site, monkeypatch):
    first_id = import_values(site, "a", {1: 1})
    import_values(site, "lost", {1: 2, 2: 7})
    set_value(site, 2, 1)
    site.client.update(f"{SOSA} DELETE WHERE {{ ?o sosa:hasSimpleResult 7e0 ; ?p ?x }}")
    monkeypatch.setattr(SparqlClient, "dataset_facts", lambda _: DatasetFacts("restored", has_union=False))
    last_id = import_values(site, "c", {2: 8})
    set_value(site, 8, 9)
    assert site.run("undo", last_id) == 0
    assert site.run("undo", first_id) == 0
    assert list_values(site) == [9]


def test_undo_in_a_copy_names_a_later_import_whose_only_new_value_was_replaced_by_hand(site, monkeypatch):
    first_id = import_values(site, "a", {1: 1, 2: 2})
    second_id = import_values(site, "b", {1: 1, 2: 22})
    set_value(site, 22, 5)
    monkeypatch.setattr(SparqlClient, "dataset_facts", lambda _: DatasetFacts("moved", has_union=False))
    site.capsys.readouterr()
    assert site.run("undo", first_id) == 0
    assert second_id in site.capsys.readouterr().err
    import_values(site, "b", {1: 1, 2: 22})
    assert list_values(site) == [1, 22]


def test_import_that_has_corrected_only_the_unit_keeps_its_readings_in_a_copy(site, monkeypatch):
    Path("celsius.toml").write_text(Path("utc.toml").read_text("utf-8").replace("°F", "°C"), "utf-8")
    Path("a.csv").write_text("room,time,t\nlab,2024-07-01 01:00,21\n")
    site.import_file("a", "utc")
    site.import_file("a", "celsius")
    wrong_id, _ = site.list_ids()
    monkeypatch.setattr(SparqlClient, "dataset_facts", lambda _: DatasetFacts("moved", has_union=False))
    # Version 1.1.0 has recorded imports into a copy without a search for the earlier ones.
    monkeypatch.setattr(ImportRecorder, "recognize_earlier_imports", lambda *_: None)
    import_values(site, "later", {5: 30})
    assert site.run("undo", wrong_id) == 0
    assert list_values(site) == [21, 30]
    assert site.client.ask("ASK { ?result ?p <http://qudt.org/vocab/unit/DEG_C> }")


def test_undo_in_an_older_backup_says_how_to_forget_the_import_that_it_lacks(site, monkeypatch):
    for name, hour in ("a", 2), ("b", 3):
        Path(f"{name}.csv").write_text(f"room,time,t\nlab,2024-07-01 01:00,1\nlab,2024-07-01 0{hour}:00,9\n")
        site.import_file(name, "utc")
    first_id, second_id = site.list_ids()
    site.compute_result([("a", "utc")])
    monkeypatch.setattr(SparqlClient, "dataset_facts", lambda _: DatasetFacts("restored", has_union=False))

    assert site.run("undo", second_id) == 1
    (folder,) = Path("state").absolute().rglob(second_id)
    assert str(folder) in site.capsys.readouterr().err
    assert site.run("undo", first_id) == 0
    assert not site.client.rows(f"{SOSA} SELECT ?o {{ ?o a sosa:Observation }}")


@pytest.mark.slow
def test_undo_works_after_a_move_and_after_a_restore(site):
    @contextmanager
    def serve(folder):
        broker = RunningBroker.start(f"--data={Path(folder).absolute()}", memory=False)
        try:
            with SparqlClient(broker.http) as client:
                yield Site(broker.http, client, site.capsys)
        finally:
            broker.kill()

    def load(site, *values):
        rows = "".join(f"lab,2024-07-01 0{hour}:00,{value}\n" for hour, value in enumerate(values))
        Path("levels.csv").write_text(f"room,time,t\n{rows}")
        site.import_file("levels", "utc")
        return site.list_ids()[-1]

    def undo(site, id_):
        assert site.run("undo", id_) == 0
        return [row["v"] for row in site.client.rows(f"{SOSA} SELECT ?v {{ ?o sosa:hasSimpleResult ?v }} ORDER BY ?o")]

    with serve("data") as old:
        first_id = load(old, 1, 2, 3)
        assert cli.run(["backup", "backup", "--data", "data"]) == 0
        load(old, 1, 20, 3, 4)
        shutil.copytree("data", "moved")
        load(old, 1, 2, 3, 4, 5)  # The backup has this 2 as well.
    with serve("moved") as moved:
        assert undo(moved, load(moved, 1, 2, 3)) == [1, 20, 3, 4]
    assert cli.run(["restore", "backup", "--data", "restored"]) == 0
    with serve("restored") as restored:
        assert undo(restored, first_id) == []


def test_interrupted_backfill_can_be_undone_in_a_copy_with_a_later_backfill(site, monkeypatch):
    expected = site.compute_result([("a", "utc")], *TO_HISTORY)
    site.clear()
    site.import_file("c", "utc", *TO_HISTORY)
    ImportLog(os.environ).list_records()[0].add_request()  # The import was interrupted before its next request.
    monkeypatch.setattr(SparqlClient, "dataset_facts", lambda _: DatasetFacts("copy", has_union=False))
    site.import_file("a", "utc", *TO_HISTORY)
    assert site.run("undo", site.list_ids()[0]) == 0
    assert site.read_all() == expected


def test_undo_that_changes_nothing_is_not_called_undone(site):
    site.import_file("a", "utc")
    site.import_file("c", "utc")
    assert site.run("undo", site.list_ids()[1]) == 0
    assert "is undone" not in site.capsys.readouterr().err
    assert site.run("undo", *site.list_ids()) == 0
    assert "is undone" in site.capsys.readouterr().err


def test_undo_ignores_a_later_import_that_the_broker_has_refused(site, monkeypatch):
    def refuse(*_, **__):
        raise BrokerRefused("forbidden", 403, "no scope")

    empty = site.read_all()
    site.import_file("c", "utc")
    with monkeypatch.context() as patch:
        patch.setattr(SparqlClient, "update", refuse)
        assert site.run("a.csv", "--mapping", "utc.toml", "--no-spark") == 1
    assert site.run("undo", site.list_ids()[0]) == 0
    assert site.read_all() == empty


def test_import_can_be_undone_if_the_broker_has_refused_only_a_part_of_its_first_chunk(site, monkeypatch):
    update = SparqlClient.update

    def refuse_hall(client, text):
        if "/graph/hall" in text:
            raise BrokerRefused("forbidden", 403, "no right")
        return update(client, text)

    Path("graphs.toml").write_text('graph = { template = "graph/{room}" }\n' + Path("utc.toml").read_text())
    rows = "".join(f"{room},2024-07-01 0{hour}:00,{hour}\n" for room in ("attic", "hall") for hour in range(8))
    Path("rooms.csv").write_text(f"room,time,t\n{rows}")
    with monkeypatch.context() as patch:
        patch.setattr(SparqlClient, "update", refuse_hall)
        assert site.run("rooms.csv", "--mapping", "graphs.toml", "--no-spark") == 1
    query = f"{SOSA} SELECT ?o {{ GRAPH ?g {{ ?o a sosa:Observation }} }}"
    assert len(site.client.rows(query)) == 8
    assert site.run("undo", *site.list_ids()) == 0
    assert not site.client.rows(query)


@pytest.mark.parametrize("is_stored", [False, True], ids=["before a request", "during a request"])
@pytest.mark.parametrize("other", ["nothing", "import", "upload"])
def test_resumed_backfill_ends_like_an_uninterrupted_one(site, monkeypatch, is_stored, other):
    expected = site.compute_result([("a", "utc")], *TO_HISTORY)
    site.clear()
    upload, uploads = HistoryEditor.upload, []

    def interrupt_second_upload(editor, tsv):
        uploads.append(tsv)
        result = upload(editor, tsv) if is_stored or len(uploads) != 2 else None
        if len(uploads) == 2:
            raise KeyboardInterrupt
        return result

    monkeypatch.setattr("triplewire.clients.historic.loading.backfill.POINTS_PER_CHUNK", 2)
    monkeypatch.setattr(HistoryEditor, "upload", interrupt_second_upload)
    assert site.run("a.csv", "--mapping", "utc.toml", *site.engine, *TO_HISTORY) == cli.EXIT_INTERRUPTED
    if other == "import":
        Path("other.csv").write_text("room,time,t\nlab,2024-07-01 04:00,99\n")
        site.import_file("other", "utc", *TO_HISTORY)
    elif other == "upload":
        point = b"<http://example.org/sensor/lab>\t2024-07-01T04:00:00Z\t99"
        site.client.edit_history("readings").upload(b"?key\t?time\t?value\n" + point)
    site.import_file("a", "utc", *TO_HISTORY)
    assert site.read_all() == expected
    assert (uploads.count(uploads[0]) == 1) == (other == "nothing")
    if other == "nothing":
        assert site.run("undo", *site.list_ids()) == 0
        assert site.client.points("readings") == []


@pytest.mark.parametrize("has_replay", [True, False], ids=["current", "0.9.0"])
def test_interrupted_undo_still_restores_the_points_of_a_later_import(site, monkeypatch, has_replay):
    site.import_file("a", "utc", *TO_HISTORY)
    site.import_file("b", "utc", *TO_HISTORY)
    first_id = site.list_ids()[0]

    def fail(*_):
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(HistoryEditor, "upload", fail)
        assert site.run("undo", first_id) == cli.EXIT_INTERRUPTED
    if not has_replay:
        shutil.rmtree(f"state/triplewire/imports/{first_id}/replay")
    assert site.run("undo", first_id) == 0
    assert site.read_all() == site.compute_result([("b", "utc")], *TO_HISTORY)


def test_undo_keeps_the_points_of_two_later_imports_that_do_not_overlap_each_other(site):
    for file in "abc":
        site.import_file(file, "utc", *TO_HISTORY)
    assert site.run("undo", site.list_ids()[0]) == 0
    assert site.read_all() == site.compute_result([("b", "utc"), ("c", "utc")], *TO_HISTORY)


@pytest.mark.slow
def test_undo_finds_backfills_on_all_pages_of_edits(site, monkeypatch):
    before = site.read_all()
    rows = "".join(f"room{number},2024-07-01 10:00,1\n" for number in range(1010))
    Path("many.csv").write_text(f"room,time,t\n{rows}")
    site.import_file("c", "utc", *TO_HISTORY)
    monkeypatch.setattr("triplewire.clients.historic.loading.backfill.POINTS_PER_CHUNK", 1)
    site.import_file("many", "utc", *TO_HISTORY)
    editor = site.client.edit_history("readings")
    assert editor.edits() == list(editor.iter_edits())
    for id_ in site.list_ids():
        assert site.run("undo", id_) == 0
    assert site.read_all() == before


@pytest.mark.slow
@pytest.mark.parametrize("cause", ["lost response", "unlisted backfill"])
def test_incomplete_undo_fails_and_keeps_its_record_until_the_points_are_gone(site, monkeypatch, cause):
    before = site.read_all()
    upload, iter_edits = HistoryEditor.upload, HistoryEditor.iter_edits
    edits = []

    def upload_and_lose_first_response(editor, tsv):
        result = upload(editor, tsv)
        edits.extend(result.edits)
        if cause == "lost response" and len(edits) == 1:
            raise ConnectionLost("no response")
        return result

    monkeypatch.setattr("triplewire.clients.historic.loading.backfill.POINTS_PER_CHUNK", 4)
    monkeypatch.setattr(HistoryEditor, "upload", upload_and_lose_first_response)
    if cause == "unlisted backfill":  # as after its expiry
        monkeypatch.setattr(HistoryEditor, "iter_edits", lambda e: (x for x in iter_edits(e) if x.edit != edits[0]))
    site.import_file("a", "utc", *TO_HISTORY)
    (id_,) = site.list_ids()
    for _ in range(2):
        assert site.run("undo", id_) == 1
        assert re.search(r"\b4 .*T04:00.*T07:00.*/lab>", site.capsys.readouterr().err)
        assert len(site.read_all() - before) == 4
    site.client.edit_history("readings").undo(edits[0])
    site.import_file("c", "utc", *TO_HISTORY)  # These points are in both imports, and may stay.
    assert site.run("undo", id_) == 0
    assert site.read_all() == site.compute_result([("c", "utc")], *TO_HISTORY)


def test_undo_waits_only_for_a_rename_of_its_own_keys(site):
    editor = site.client.edit_history("readings")
    site.import_file("c", "utc", *TO_HISTORY)
    rename = editor.rename("http://example.org/sensor/lab", "urn:renamed")
    assert site.run("undo", *site.list_ids()) == 1
    editor.undo(rename.edit)
    editor.upload(b"?key\t?time\t?value\n<urn:old>\t2024-01-01T00:00:00Z\t1\n")
    editor.rename("urn:old", "urn:new")
    assert site.run("undo", *site.list_ids()) == 0
    assert [row["key"] for row in site.client.points("readings")] == ["urn:new"]


def test_empty_list_of_imports_is_explained_on_standard_error(site, capsys):
    assert site.run("undo") == 0
    output = capsys.readouterr()
    assert not output.out
    assert "register" in output.err


def test_undo_does_not_bring_back_deleted_points(site):
    site.import_file("a", "utc", *TO_HISTORY)
    site.import_file("b", "utc", *TO_HISTORY)
    site.client.edit_history("readings").delete(start="2024-07-01T13:00")
    before = site.read_all()
    assert site.run("undo", site.list_ids()[0]) == 1
    assert site.read_all() == before


def test_question_comes_before_anything_is_stored(site, monkeypatch):
    site.import_file("c", "utc")

    def fail(*_, **__):
        raise ConnectionLost("no update gets through")

    monkeypatch.setattr(SparqlClient, "update", fail)
    site.capsys.readouterr()
    assert site.run("c.csv", "--mapping", "rome.toml", "--no-spark") == cli.EXIT_UNREACHABLE
    assert "import undo" in site.capsys.readouterr().err


def test_import_without_the_right_to_query_loads_but_cannot_be_undone(site, monkeypatch):
    def refuse(*_, **__):
        raise BrokerRefused("forbidden", 403, "no scope")

    with monkeypatch.context() as patch:
        patch.setattr(SparqlClient, "select", refuse)
        site.import_file("c", "utc")
    assert site.run("undo", *site.list_ids()) == 1
    assert site.client.ask("ASK { ?s ?p ?o }")


def test_undo_keeps_what_a_later_file_has_stated_until_that_is_undone_too(site):
    empty = site.read_all()
    site.import_file("a", "utc")
    site.import_file("c", "utc")
    first_id, second_id = site.list_ids()
    assert site.run("undo", first_id) == 0
    remaining = site.read_all()
    assert site.run("undo", second_id) == 0
    assert site.read_all() == empty
    assert remaining == site.compute_result([("c", "utc")])


def test_undo_keeps_what_an_earlier_file_has_stated_again(site):
    site.import_file("c", "bare")
    (first_id,) = site.list_ids()
    expected = site.read_all()
    site.client.update(f"{SOSA} DELETE WHERE {{ ?o sosa:hasSimpleResult ?value }}")
    site.import_file("a", "bare")
    (second_id,) = set(site.list_ids()) - {first_id}
    site.import_file("c", "bare")
    assert site.run("undo", second_id) == 0
    assert site.read_all() == expected


def test_log_is_private_and_not_required(site, monkeypatch):
    assert site.run("c.csv", "--mapping", "utc.toml", "--no-spark", "--out", "parts") == 0
    assert Path("state/triplewire/imports").stat().st_mode & 0o077 == 0

    site.clear()
    monkeypatch.setenv("XDG_STATE_HOME", str(Path("c.csv").absolute()))
    assert site.run("parts", "parts", "--restart") == 0
    assert site.client.ask("ASK { ?s ?p ?o }")


def test_log_forgets_the_oldest_imports(site, monkeypatch):
    monkeypatch.setattr("triplewire.clients.historic.loading.import_log.MAX_RECORDS", 2)
    site.import_file("a", "bare")
    site.import_file("b", "bare")
    second_id = site.list_ids()[1]
    site.import_file("c", "bare")
    assert site.list_ids()[:-1] == [second_id]


def test_import_that_is_too_large_for_the_log_deletes_only_the_records_of_its_target(site, monkeypatch):
    for options in TARGETS.values():
        site.import_file("c", "bare", *options)
    ids = site.list_ids()
    monkeypatch.setattr("triplewire.clients.historic.loading.import_log.MAX_BYTES", 10)
    site.import_file("c", "utc", "--out", "parts")
    assert site.list_ids() == ids[1:]


@pytest.mark.parametrize("repair", ["undo", "delete", None])
def test_backfill_resumes_only_if_its_points_were_not_taken_back(site, monkeypatch, repair):
    expected = site.compute_result([("a", "utc")], *TO_HISTORY)
    site.clear()
    upload, uploads = HistoryEditor.upload, []

    def interrupt_second_upload(editor, tsv):
        uploads.append(tsv)
        if len(uploads) == 2:
            raise KeyboardInterrupt
        return upload(editor, tsv)

    monkeypatch.setattr("triplewire.clients.historic.loading.backfill.POINTS_PER_CHUNK", 4)
    monkeypatch.setattr(HistoryEditor, "upload", interrupt_second_upload)
    command = "a.csv", "--mapping", "utc.toml", *site.engine, *TO_HISTORY, "--out", "parts"
    assert site.run(*command) == cli.EXIT_INTERRUPTED
    editor = site.client.edit_history("readings")
    if repair == "undo":
        editor.undo(next(editor.iter_edits()).edit)
    elif repair == "delete":
        editor.delete(start="2000-01-01")
    assert site.run(*command) == 0
    assert site.capsys.readouterr().err.count("(--restart") == (2 if repair is None else 1)
    assert site.read_all() == expected
    assert (uploads.count(uploads[0]) == 1) == (repair is None)


@pytest.mark.slow
def test_undo_removes_a_point_that_a_later_import_has_failed_to_replace(site, tmp_path):
    settings = 'receive = true\nsensor = "id"\nhistory = "readings"\nvalues.t.range = [-50, 60]'
    Path("broker.toml").write_text(f"[inputs.posts]\n{settings}")
    broker = RunningBroker.start("--config=broker.toml", f"--data={tmp_path}/data", memory=False)
    try:
        with SparqlClient(broker.http) as client:
            own_site = Site(broker.http, client, site.capsys)
            empty = own_site.read_all()
            for name, first, second in ("x", 20, 21), ("y", 999, 22):
                Path(f"{name}.csv").write_text(
                    f"room,time,t\nlab,2024-07-01 00:00,{first}\nlab,2024-07-01 01:00,{second}\n"
                )
                own_site.import_file(name, "bare", *TO_HISTORY)
            for id_ in own_site.list_ids():
                assert own_site.run("undo", id_) == 0
            assert own_site.read_all() == empty
    finally:
        broker.kill()


def test_parts_are_loaded_whole_after_their_undo_even_if_they_have_moved(site):
    description = 'description = [{ sensor = { column = "room" }, label = "room" }]\n'
    Path("utc.toml").write_text(MAPPINGS["utc"] + description, encoding="utf-8")
    site.import_file("c", "utc", "--out", "parts")
    expected = site.read_all()
    assert site.run("undo", *site.list_ids()) == 0
    Path("parts").rename("moved")
    assert site.run("parts", "moved") == 0
    assert site.read_all() == expected


@pytest.mark.parametrize("target", ["dataset", "history"])
def test_import_waits_for_its_turn(site, target):
    before = site.read_all()
    with ThreadPoolExecutor(1) as executor:
        with lock_target("readings" if target == "history" else None):
            status = executor.submit(site.run, "c.csv", "--mapping", "utc.toml", "--no-spark", *TARGETS[target])
            wait_until(lambda: status.done() or "waiting" in site.capsys.readouterr().err)
            assert site.read_all() == before
        assert status.result() == 0
    assert site.read_all() != before


def test_undo_recognizes_its_points_however_their_values_are_spelled(site):
    before = site.read_all()
    cells = ['"a ""b"" \\ c"', "a\tb", "é\x7f\x01😀", "true", "-0.0", "1e3", "0.10", "123456789012345678901"]
    rows = "".join(f"lab,2024-07-01 {hour:02}:00:00.001,{cell}\n" for hour, cell in enumerate(cells))
    Path("odd.csv").write_text(f"room,time,t\n{rows}", encoding="utf-8")
    Path("mixed.toml").write_text(MAPPING.format(zone="Europe/Rome", unit=', datatype = "mixed"'))
    site.import_file("odd", "mixed", *TO_HISTORY)
    assert len(site.read_all() - before) == len(cells)
    assert site.run("undo", *site.list_ids()) == 0
    assert site.read_all() == before


@pytest.mark.slow
@pytest.mark.parametrize("has_union", ["true", "false"])
def test_undo_tells_the_default_graph_from_a_named_graph_with_the_same_readings(site, has_union):
    broker = RunningBroker.start(f"--set=sparql.union_default_graph={has_union}")
    try:
        with SparqlClient(broker.http) as client:
            site = Site(broker.http, client, site.capsys)
            counts = []
            for file, target in ("a", "graph"), ("a", "dataset"), ("b", "dataset"):
                counts.append(len(client.select("SELECT * { ?s ?p ?o }")))
                site.import_file(file, "utc", *TARGETS[target])
            for id_ in reversed(site.list_ids()):
                assert site.run("undo", id_) == 0
                assert len(client.select("SELECT * { ?s ?p ?o }")) == counts.pop()
    finally:
        broker.kill()


@pytest.mark.slow
def test_import_into_a_stopped_broker_is_undone_after_its_start(site, capsys):
    for mapping in ("rome", "utc"):
        assert cli.run(["import", "a.csv", "--mapping", f"{mapping}.toml", "--no-spark", "--data", "data"]) == 0
    warned_ids = re.findall(r"doubt:.*triplewire import undo (\w+)", capsys.readouterr().err)
    first_id, second_id = site.list_ids()
    assert warned_ids == [first_id]

    broker = RunningBroker.start("--data=data", memory=False)
    try:
        assert cli.run(["import", "undo", second_id, "--data", "data"]) == 0
        with SparqlClient(broker.http) as client:
            count = len(client.select("SELECT * { ?s ?p ?o }"))
            assert cli.run(["import", "undo", first_id, "--url", broker.http]) == 0
            assert (count, client.ask("ASK { ?s ?p ?o }")) == (9 * len(HOURS_BY_FILE["a"]), False)
    finally:
        broker.kill()


def test_unrelated_folders_of_parts_do_not_wait_for_each_other(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    for number in range(50):
        with lock_parts(f"/parts/{number}"):
            pass
    assert len(list(tmp_path.glob("triplewire/locks/*"))) == 50


@pytest.mark.parametrize("stored_type", ["int", "integer"])  # a broker up to 1.2.0 stored the second
def test_undo_removes_values_of_a_derived_datatype(site, stored_type):
    xsd = "http://www.w3.org/2001/XMLSchema#"
    Path("rml.yml").write_text(RML_MAPPING.replace("xsd:double", "xsd:int"))
    Path("counts.csv").write_text("room,time,t\nlab,2024-07-01T00:00:00Z,20\n")
    empty = site.read_all()
    assert site.run("counts.csv", "--mapping", "rml.yml", "--no-spark") == 0
    site.client.update(
        f'DELETE {{ ?s ?p "20"^^<{xsd}int> }} INSERT {{ ?s ?p "20"^^<{xsd}{stored_type}> }} '
        f'WHERE {{ ?s ?p "20"^^<{xsd}int> }}'
    )
    assert site.run("undo", *site.list_ids()) == 0
    assert site.read_all() == empty
