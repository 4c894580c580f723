"""Tests that a corrected file corrects the observations, and that an undo restores them."""

import re
import shlex
import shutil
from pathlib import Path

import pytest
from support.import_site import MAPPING, RML_MAPPING, SOSA, TARGETS
from support.running import RunningBroker
from support.subscriber import Subscriber, bag, fold, values

from triplewire.broker.model.dataset_facts import DatasetFacts
from triplewire.clients import SparqlClient, cli
from triplewire.clients.commands.historic import dataset_load
from triplewire.clients.historic.loading import corrections

pytestmark = pytest.mark.usefixtures("consenting_user")

QUDT = "http://qudt.org/schema/qudt/"
RESULTS = f"{SOSA} SELECT * {{ ?o sosa:hasSimpleResult ?value ; sosa:hasResult/<{QUDT}numericValue> ?number }}"
PROVISIONAL = {("lab", 8): 115, ("lab", 9): 12, ("hall", 8): 20, ("hall", 9): -999}
VALIDATED = {("lab", 8): 11.5, ("lab", 9): 12, ("hall", 8): 20, ("hall", 9): 21, ("hall", 10): 22}
LAB_OBSERVATIONS = "WHERE { ?o sosa:madeBySensor <http://example.org/sensor/lab> }"
AXIS_MAPPING = f"""
prefixes: {{ sosa: "http://www.w3.org/ns/sosa/", qudt: "{QUDT}" }}
mappings:
  observation:
    sources: [[FILE~csv]]
    s: http://example.org/$(room)
    po: [[a, sosa:Observation], [sosa:hasResult, http://example.org/$(room)/AXIS~iri]]
  quantity:
    sources: [[FILE~csv]]
    s: http://example.org/$(room)/AXIS
    po: [[a, qudt:QuantityValue], [qudt:numericValue, $(t), xsd:integer]]
"""


def write_readings(name, readings):
    rows = "".join(f"{room},2024-07-01 {hour:02}:00,{value}\n" for (room, hour), value in readings.items())
    Path(f"{name}.csv").write_text(f"room,time,t\n{rows}")


@pytest.fixture(autouse=True)
def files(site):
    write_readings("provisional", PROVISIONAL)
    write_readings("validated", VALIDATED)
    Path("celsius.toml").write_text(MAPPING.format(zone="UTC", unit=', unit = "°C"'), encoding="utf-8")
    Path("plain.toml").write_text(MAPPING.format(zone="UTC", unit=""))


def count_replaced(output):
    return sum(map(int, re.findall(r"replaced? the result of (\d+)", output)))


@pytest.mark.slow
@pytest.mark.parametrize("engine", ["plain", pytest.param("spark", marks=pytest.mark.slow)])
def test_validated_file_replaces_the_provisional_one_until_it_is_undone(
    site, site_broker, engine, tmp_path_factory, monkeypatch
):
    expected = site.compute_result([("validated", "utc")])
    site.clear()
    if engine == "spark":
        site.use_spark(tmp_path_factory, monkeypatch)
    site.import_file("provisional", "utc")
    provisional = site.read_all()
    site.import_file("validated", "utc", "--dry-run")
    assert (count_replaced(site.output), site.read_all()) == (2, provisional)

    with Subscriber(site_broker.ws) as subscriber, Subscriber(site_broker.ws) as fresh:
        first = subscriber.subscribe(RESULTS)
        site.import_file("validated", "utc")
        changes = [message["notification"] for message in subscriber.all_so_far()]
        assert fold([first, *changes]) == bag(fresh.subscribe(RESULTS)["addedResults"])
    assert (count_replaced(site.output), site.read_all()) == (2, expected)
    correction = [
        sorted(float(row["number"]) for row in values(changes[0][key])) for key in ("removedResults", "addedResults")
    ]
    assert correction == [[-999, 115], [11.5, 21]]

    assert site.run("undo", site.list_ids()[-1]) == 0
    assert site.read_all() == provisional


@pytest.mark.slow
@pytest.mark.parametrize("mapping", ["celsius", "plain"])
def test_earlier_import_with_another_mapping_is_named_only_if_its_readings_stay(site, mapping):
    Path("scaled.toml").write_text(MAPPING.format(zone="UTC", unit=', unit = "K", factor = 0.1'))
    site.import_file("provisional", "scaled")
    assert site.import_file("provisional", mapping) == []
    assert set(site.import_file("provisional", "rome")) == set(site.list_ids()[:2])


@pytest.mark.slow
def test_triples_of_others_and_of_other_graphs_stay(site):
    site.import_file("provisional", "utc", *TARGETS["graph"])
    site.import_file("provisional", "utc")
    before = site.read_all()
    remarks = f'{SOSA} INSERT {{ ?o <urn:flag> "odd" ; sosa:hasResult <urn:photo>, [] . ?r <urn:error> 1 }}'
    site.client.update(f"{remarks} WHERE {{ ?o sosa:hasSimpleResult 115e0 ; sosa:hasResult ?r }}")
    others = site.read_all() - before | {quad for quad in before if quad[3] == "<urn:g>"}
    site.import_file("validated", "utc")
    assert count_replaced(site.output) == 2
    assert others <= site.read_all()


def link_second_quantity(site):
    before = site.read_all()
    quantity = f"<urn:kelvin> a <{QUDT}QuantityValue> ; <{QUDT}numericValue> 293"
    site.client.update(f"{SOSA} INSERT {{ ?o sosa:hasResult <urn:kelvin> . {quantity} }} {LAB_OBSERVATIONS}")
    return site.read_all() - before


@pytest.mark.parametrize("mapping", ["celsius", "plain"])
@pytest.mark.parametrize("file", ["provisional", "validated"])
def test_link_to_another_quantity_stays_through_imports_and_undos(site, mapping, file):
    expected = site.compute_result([("provisional", mapping), (file, mapping)])
    empty = site.compute_result([])
    site.import_file("provisional", mapping)
    links = link_second_quantity(site)
    site.import_file(file, mapping)
    assert site.read_all() == expected | links
    for id_ in site.list_ids():
        assert site.run("undo", id_) == 0
    assert site.read_all() == empty | links


@pytest.mark.parametrize("is_linked_first", [False, True])
def test_undo_of_a_correction_ignores_what_happened_to_other_links(site, is_linked_first):
    site.import_file("provisional", "celsius")
    expected = site.read_all()
    if is_linked_first:
        link_second_quantity(site)
    site.import_file("validated", "celsius")
    if is_linked_first:
        site.client.update("DELETE WHERE { ?s ?p <urn:kelvin> . <urn:kelvin> ?q ?o }")
    else:
        expected |= link_second_quantity(site)
    assert site.run("undo", site.list_ids()[-1]) == 0
    assert site.read_all() == expected


def test_two_mappings_give_one_observation_a_quantity_each(site):
    def read_numbers():
        query = f"{SOSA} SELECT ?n {{ ?o sosa:hasResult/<{QUDT}numericValue> ?n }} ORDER BY ?n"
        return [row["n"] for row in site.client.rows(query)]

    for number, axis in enumerate("xyx", 1):
        write_readings(f"step{number}", {("lab", 8): number})
        Path("axis.yml").write_text(AXIS_MAPPING.replace("AXIS", axis).replace("FILE", f"step{number}.csv"))
        assert site.run("--mapping", "axis.yml", "--no-spark") == 0
    assert read_numbers() == [2, 3]
    first, second, third = site.list_ids()
    for id_, numbers in (third, [1, 2]), (first, [2]), (second, []):
        assert site.run("undo", id_) == 0
        assert read_numbers() == numbers


@pytest.mark.parametrize("way", ["directly", "as parts", "without a log"])
def test_corrected_rml_import_replaces_the_quantity_that_the_log_attributes_to_it(site, way):
    def read_numbers():
        return sorted(
            row["n"] for row in site.client.rows(f"{SOSA} SELECT ?n {{ ?o sosa:hasResult/<{QUDT}numericValue> ?n }}")
        )

    Path("rml.yml").write_text(RML_MAPPING)
    for value in 215, 21:
        Path(f"{value}.csv").write_text(f"room,time,t\nlab,2024-07-01T08:00:00Z,{value}\nhall,2024-07-01T08:00:00Z,215")
        command = f"{value}.csv", "--mapping", "rml.yml", "--no-spark"
        if way == "as parts":
            assert cli.run(["import", *command, "--out", f"parts{value}"]) == 0
            command = "parts", f"parts{value}"
        elif way == "without a log":
            shutil.rmtree("state", ignore_errors=True)
        site.capsys.readouterr()
        assert site.run(*command) == 0
    assert ("WARNING" in site.capsys.readouterr().err) == (way == "without a log")
    assert read_numbers() == ([21, 215, 215] if way == "without a log" else [21, 215])
    assert site.run("undo", site.list_ids()[-1]) == 0
    assert read_numbers() == [215, 215]


@pytest.mark.parametrize("name", ["$(axis)", "$(axis)/$(t)"])
def test_rml_import_keeps_the_other_axes_of_an_observation(site, name):
    Path("rml.yml").write_text(RML_MAPPING.replace("celsius/$(t)", f"position/{name}"))
    for number, axes in enumerate([{"x": 10}, {"y": 20, "z": -30}, {"z": 31.5}]):
        rows = "".join(f"lab,2024-07-01T08:00:00Z,{axis},{value}\n" for axis, value in axes.items())
        Path(f"{number}.csv").write_text(f"room,time,axis,t\n{rows}")
        assert site.run(f"{number}.csv", "--mapping", "rml.yml", "--no-spark") == 0
    rows = site.client.rows(f"{SOSA} SELECT ?n {{ ?o sosa:hasResult/<{QUDT}numericValue> ?n }}")
    assert sorted(row["n"] for row in rows) == [10, 20, 31.5]


@pytest.mark.parametrize("has_facts", [True, False], ids=["current broker", "older broker"])
def test_value_is_corrected_although_a_named_graph_repeats_it(site, monkeypatch, has_facts):
    if not has_facts:
        monkeypatch.setattr(SparqlClient, "dataset_facts", lambda _: DatasetFacts())
    site.import_file("provisional", "plain")
    pattern = "?o sosa:hasSimpleResult ?v"
    site.client.update(f"{SOSA} INSERT {{ GRAPH <urn:copies> {{ {pattern} }} }} WHERE {{ {pattern} }}")
    site.import_file("validated", "plain")
    assert ("WARNING" in site.output) != has_facts
    for graph, readings in ("", VALIDATED), ("FROM <urn:copies>", PROVISIONAL):
        rows = site.client.rows(f"{SOSA} SELECT ?v {graph} {{ {pattern} }}")
        assert sorted(row["v"] for row in rows) == sorted(readings.values())


def test_correction_replaces_the_quantity_that_a_deleted_observation_has_left(site):
    expected = site.compute_result([("validated", "celsius")])
    site.clear()
    site.import_file("provisional", "celsius")
    site.client.update(f"{SOSA} DELETE WHERE {{ ?o sosa:hasSimpleResult 115e0 ; ?p ?x }}")
    site.import_file("validated", "celsius")
    assert site.read_all() == expected


@pytest.mark.parametrize("earlier", [[], ["provisional"]])
def test_undo_of_a_repeated_import_restores_only_the_values_of_others(site, earlier):
    add_value = f"{SOSA} INSERT {{ ?o sosa:hasSimpleResult 68 }} {LAB_OBSERVATIONS}"
    for name in (*earlier, "validated"):
        site.import_file(name, "celsius")
    site.client.update(add_value)
    site.import_file("validated", "celsius")
    assert count_replaced(site.output) == 2
    assert site.run("undo", site.list_ids()[-1]) == 0
    rows = site.client.rows(f"{SOSA} SELECT ?v {{ ?o sosa:hasSimpleResult ?v }}")
    assert sorted(row["v"] for row in rows) == sorted([68, 68, *(PROVISIONAL.values() if earlier else ())])


def test_file_that_a_new_version_maps_differently_gets_a_record_of_its_own(site, monkeypatch):
    Path("scaled.toml").write_text(MAPPING.format(zone="UTC", unit=", factor = 0.1"))
    empty = site.read_all()
    with monkeypatch.context() as patch:
        patch.setattr("triplewire.clients.historic.plain.terms._apply_scale", lambda text, *_: text)
        site.import_file("provisional", "scaled")
    earlier = site.read_all()
    for _ in range(2):
        site.import_file("provisional", "scaled")
    assert site.read_all() != earlier
    for id_, expected in zip(reversed(site.list_ids()), (earlier, empty), strict=True):
        assert site.run("undo", id_) == 0
        assert site.read_all() == expected


def test_undo_keeps_a_value_that_someone_else_has_set_since(site):
    site.import_file("provisional", "plain")
    site.import_file("validated", "plain")
    result = "?o sosa:hasSimpleResult"
    site.client.update(f"{SOSA} DELETE {{ {result} 21e0 }} INSERT {{ {result} 7e0 }} WHERE {{ {result} 21e0 }}")
    assert site.run("undo", site.list_ids()[-1]) == 0
    assert sorted(row["v"] for row in site.client.rows(f"{SOSA} SELECT ?v {{ {result} ?v }}")) == [7, 12, 20, 115]


@pytest.mark.slow
def test_parts_that_are_loaded_later_and_again_replace_the_results(site):
    results = {name: site.compute_result([(name, "utc")]) for name in ("provisional", "validated")}
    site.clear()
    for name in results:
        assert cli.run(["import", f"{name}.csv", "--mapping", "utc.toml", "--no-spark", "--out", name]) == 0
    for name in ("validated", "provisional", "validated"):  # The last load finds that all its lines were sent.
        assert site.run("parts", name) == 0
    assert site.read_all() == results["validated"]


@pytest.mark.slow
@pytest.mark.parametrize("command", ["import", "undo"])
@pytest.mark.parametrize("last_update", [1, 2, 3])
def test_interrupted_command_leaves_one_result_and_can_be_repeated(site, monkeypatch, command, last_update):
    expected = site.compute_result([("validated", "utc")])
    site.clear()
    site.import_file("provisional", "utc")
    provisional = site.read_all()
    arguments = ["validated.csv", "--mapping", "utc.toml", "--no-spark"]
    if command == "undo":
        site.import_file("validated", "utc")
        arguments = ["undo", site.list_ids()[-1]]
    update, sent = SparqlClient.update, []

    def update_and_stop(client, text):
        sent.append(update(client, text))
        if len(sent) == last_update:
            raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(corrections, "_CORRECTIONS_PER_UPDATE", 1)
        patch.setattr(SparqlClient, "update", update_and_stop)
        assert site.run(*arguments) == cli.EXIT_INTERRUPTED
    rows = site.client.rows(RESULTS)
    assert len({row["o"] for row in rows}) == len(rows) >= len(PROVISIONAL)
    assert all(row["value"] == row["number"] for row in rows)

    assert site.run(*arguments) == 0
    if command == "import":
        assert site.read_all() == expected
        assert site.run("undo", site.list_ids()[-1]) == 0
    assert site.read_all() == provisional


@pytest.mark.slow
def test_import_into_a_stopped_broker_replaces_the_results(site):
    expected = site.compute_result([("validated", "utc")])
    provisional = site.compute_result([("provisional", "utc")])
    for name in ("provisional", "validated"):
        assert cli.run(["import", f"{name}.csv", "--mapping", "utc.toml", "--no-spark", "--data", "data"]) == 0
    assert count_replaced(site.capsys.readouterr().err) == 2
    broker = RunningBroker.start("--data=data", memory=False)
    try:
        with SparqlClient(broker.http) as client:

            def read_quads():
                return {tuple(str(row.get(name)) for name in "spog") for row in client.select("SELECT * { ?s ?p ?o }")}

            assert read_quads() == {quad for quad in expected if isinstance(quad, tuple)}
            assert cli.run(["import", "undo", site.list_ids()[-1], "--url", broker.http]) == 0
            assert read_quads() == {quad for quad in provisional if isinstance(quad, tuple)}
    finally:
        broker.kill()


@pytest.mark.parametrize("target", ["dataset", "history"])
def test_replacement_is_counted_by_a_dry_run_and_names_its_undo(site, target):
    site.import_file("provisional", "plain", *TARGETS[target])
    before = site.read_all()
    site.import_file("validated", "plain", "--dry-run", *TARGETS[target])
    assert re.findall(r"would replace \D*(\d+)", site.output) == ["2"]
    site.import_file("validated", "plain", *TARGETS[target])
    assert cli.run(shlex.split(site.output.rpartition(": triplewire ")[2])) == 0
    assert site.read_all() == before


@pytest.mark.parametrize("key", ["procedure", "feature"])
def test_replacing_the_readings_of_another_series_gives_a_warning(site, key):
    for name in ("min", "max"):
        Path(f"{name}.toml").write_text(MAPPING.format(zone="UTC", unit=f', {key} = "{name}"'))
    site.import_file("provisional", "min")
    site.import_file("validated", "min")
    assert "WARNING" not in site.output
    for options in ["--dry-run"], []:
        site.import_file("provisional", "max", *options)
        assert re.search(rf"WARNING.*{key}.*min>", site.output)


@pytest.mark.slow
@pytest.mark.parametrize("undone", [("provisional", "validated"), ("validated", "provisional")])
def test_file_that_is_imported_again_counts_as_the_latest(site, undone):
    def read_values():
        rows = site.client.rows(RESULTS.replace("?o ", "?o sosa:madeBySensor ?room ; sosa:resultTime ?time ; "))
        assert len(rows) == len({row["o"] for row in rows})
        return {(row["room"].rpartition("/")[2], row["time"].hour): row["number"] for row in rows}

    readings = {"base": {("lab", 8): 1, ("hall", 9): 2}, "provisional": PROVISIONAL, "validated": VALIDATED}
    write_readings("base", readings["base"])
    ids = {}
    for name in (*readings, "provisional"):
        site.import_file(name, "celsius")
        ids.setdefault(name, site.list_ids()[-1])
    remaining = ["base", "validated", "provisional"]
    for name in undone:
        assert read_values() == {key: value for other in remaining for key, value in readings[other].items()}
        assert site.run("undo", ids[name]) == 0
        remaining.remove(name)
    assert read_values() == readings["base"]


@pytest.mark.slow
def test_import_that_would_not_fit_into_memory_warns_before_it_loads(site, monkeypatch):
    monkeypatch.setattr(dataset_load, "_MIN_CHECKED_MEMORY_BYTES", 0)
    site.import_file("provisional", "utc")
    assert "memory" not in site.output
    monkeypatch.setattr(dataset_load, "_MEMORY_BYTES_PER_QUAD", 10**14)
    site.import_file("provisional", "utc")
    assert "memory" not in site.output  # The broker has these quads already.
    site.import_file("validated", "utc")
    assert re.search(r"WARNING.*memory.*--history.*quads loaded", site.output, re.DOTALL)
    assert cli.run(["import", "validated.csv", "--mapping", "utc.toml", "--no-spark", "--data", "data"]) == 0
    assert "memory" in site.capsys.readouterr().err
