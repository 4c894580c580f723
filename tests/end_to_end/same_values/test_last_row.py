"""Within one import, the last row gives an observation its whole result: in both engines, and on the page."""

from itertools import product
from random import Random

from pyoxigraph import RdfFormat, Store

from triplewire.clients.historic.loading.corrections import build_removal, select_replaced
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.part_files import NQuadsPartFiles
from triplewire.clients.historic.plain.preview import map_all_rows
from triplewire.clients.historic.short_mapping.corrections import DraftCorrections
from triplewire.clients.historic.upload import preview_upload
from triplewire.clients.historic.upload_updates import build_insertion

MAPPING = """
base = "http://e/"
sensor = { column = "id" }
graph = { template = "http://e/{site}" }
source = { path = "in", format = "csv" }
time = { column = "at" }
observation = [
  { property = "state", value = "v", datatype = "mixed", unit = { column = "unit" } },
  { property = "count", value = "n" },
]
description = [{ sensor = { column = "id" }, label = "n" }]
"""
RESULTS_QUERY = """
PREFIX s: <http://www.w3.org/ns/sosa/> PREFIX q: <http://qudt.org/schema/qudt/>
SELECT ?g ?sensor ?time ?value ?number ?unit { GRAPH ?g {
  ?o s:observedProperty <http://e/state> ; s:madeBySensor ?sensor ; s:resultTime ?time ; s:hasSimpleResult ?value
  OPTIONAL { ?o s:hasResult [ q:numericValue ?number ; q:unit ?unit ] }
} }
"""


def read_lines(folder):
    return b"".join(NQuadsPartFiles(str(folder)).read_lines()).decode().splitlines()


def write_folder(folder, rng):
    """Write files whose rows overlap, and return the last result of each observation in each graph."""
    (folder / "in").mkdir()
    last_results = {}
    for name in ("1.csv", "10.csv", "2.csv"):
        lines = ["site,id,at,v,unit,n"]
        for _ in range(40):
            key = (rng.choice("xy"), rng.choice("abc"), f"2024-01-0{rng.randint(1, 6)}T00:00:00Z")
            value, unit = rng.choice([("", "V"), ("idle", ""), ("3", ""), ("3", "V"), ("3", "W"), ("7", "V")])
            lines.append(",".join((*key, value, unit, str(rng.randrange(3)))))
            if value:
                last_results[key] = (value, value if unit else "", unit)
        (folder / "in" / name).write_text("\n".join(lines))
    return last_results


def test_last_row_gives_the_whole_result_in_each_graph(engine, tmp_path, monkeypatch):
    # On Spark, the labels of a sensor are too many to merge in memory.
    if hasattr(engine, "func"):
        monkeypatch.setattr("triplewire.clients.historic.mapping_run.choose_sample_fraction", lambda _: 1.0)
        monkeypatch.setattr("triplewire.clients.historic.parts.sorting._OVERSIZED_SUBJECT_MIN_RECORDS", 2)
    last_results = write_folder(tmp_path, Random(1))
    (tmp_path / "m.toml").write_text(MAPPING)
    mapping = read_mapping(tmp_path / "m.toml")

    engine(mapping, {}, str(tmp_path / "out"))

    lines = read_lines(tmp_path / "out")
    store = Store()
    store.load("\n".join(lines), RdfFormat.N_QUADS)
    rows = [tuple(term.value.rpartition("/")[2] if term else "" for term in row) for row in store.query(RESULTS_QUERY)]
    assert sorted(rows) == sorted((*key, *result) for key, result in last_results.items())
    assert sum("numericValue" in line for line in lines) == sum(bool(unit) for _, _, unit in last_results.values())
    assert sum("#label" in line for line in lines) == 3 * 3
    assert lines == sorted(f"{' '.join(quad)} ." for quad in map_all_rows(mapping).quads)


def test_descriptions_neither_replace_a_reading_nor_each_other(engine, tmp_path):
    (tmp_path / "a.csv").write_text("at,t,by\n2024-01-01T00:00:00Z,115,Ann\n2024-01-01T00:00:00Z,11.5,Bob\n")
    (tmp_path / "z.csv").write_text("at,flag\n2024-01-01T00:00:00Z,late\n2024-01-01T00:00:00Z,odd\n")
    (tmp_path / "m.toml").write_text("""
        base = "http://e/"
        sensor = "s"
        source = { path = "a.csv" }
        time = { column = "at" }
        observation = [{ property = "t", value = "t", unit = "K" }]
        description = [
          { thing = { template = "observation/s/t/{at}" }, label = "by" },
          { thing = { template = "observation/s/t/{at}" }, source = { path = "z.csv" }, comment = "flag" },
          { thing = { template = "result/s/t/{at}" }, source = { path = "z.csv" }, comment = "flag" },
        ]""")

    engine(read_mapping(tmp_path / "m.toml"), {}, str(tmp_path / "out"))

    lines = read_lines(tmp_path / "out")
    assert len({line.split()[0] for line in lines}) == 2
    texts = [line.split('"')[1] for line in lines if '"' in line and "resultTime" not in line]
    assert sorted(texts) == ["1.15E1", "1.15E1", "Ann", "Bob", "late", "late", "odd", "odd"]
    assert lines == sorted(lines)


def write_versions(folder, mapping_name, mapping):
    (folder / "in").mkdir()
    for name, value in (("2 validated.csv", 11.5), ("1 provisional.csv", 115)):
        (folder / "in" / name).write_text(f"at,t\n2024-01-01T00:00Z,1\n2024-01-02T00:00Z,{value}\n")
    (folder / mapping_name).write_text(mapping)
    return read_mapping(folder / mapping_name)


def test_warning_names_both_files(engine, tmp_path):
    text = 'base = "http://e/"\nsensor = "s"\nsource = { path = "in", format = "csv" }\ntime = { column = "at" }\n'
    mapping = write_versions(tmp_path, "m.toml", text + 'observation = [{ property = "t", value = "t" }]')

    report = engine(mapping, {}, str(tmp_path / "out"))

    files = (str(tmp_path / "in/1 provisional.csv"), str(tmp_path / "in/2 validated.csv"))
    assert (report.conflicts.observations, report.conflicts.files) == (1, files)
    assert all(file in report.to_text() for file in files)
    assert (report.properties[0].minimum, report.properties[0].maximum) == (1, 11.5)
    preview = map_all_rows(mapping)
    assert (preview.total_readings, preview.conflicts.files) == (2, ("1 provisional.csv", "2 validated.csv"))


def test_rml_keeps_the_values_of_all_rows(engine, tmp_path):
    rule = "s: 'http://localhost/observation/$(at)', po: [['http://www.w3.org/ns/sosa/hasSimpleResult', '$(t)']]"
    mapping = write_versions(tmp_path, "m.yml", f"mappings: {{m: {{sources: in~csv, {rule}}}}}")

    report = engine(mapping, {}, str(tmp_path / "out"))

    assert (report.quads, report.conflicts.observations, report.conflicts.files) == (3, 1, ())


def test_page_imports_the_last_row(tmp_path):
    (tmp_path / "a.csv").write_text("time,Temp (K)\n2024-01-01T00:00Z,115.5\n2024-01-01T00:00Z,11.5\n")
    preview = preview_upload(tmp_path / "a.csv", DraftCorrections(sensor_name="a"), with_updates=True)
    store = Store()
    store.update(" ;\n".join(preview["updates"]))
    assert [row[0].value for row in store.query("SELECT ?v { ?s ?p ?v FILTER isNumeric(?v) }")] == ["11.5"] * 2
    assert preview["warning"]


def list_triples(value, unit, quantity="<http://e/result/1>"):
    observation, sosa, qudt = "<http://e/observation/1>", "http://www.w3.org/ns/sosa/", "http://qudt.org/schema/qudt/"
    triples = [
        (observation, f"<{sosa}hasSimpleResult>", value),
        (observation, f"<{sosa}hasResult>", quantity),
        (quantity, "<http://www.w3.org/1999/02/22-rdf-syntax-ns#type>", f"<{qudt}QuantityValue>"),
        (quantity, f"<{qudt}numericValue>", value),
        (quantity, f"<{qudt}unit>", unit),
    ]
    return triples if unit else triples[:1]


def test_page_and_command_correct_a_stored_result_alike():
    def create_store(triples):
        store = Store()
        store.update(build_insertion(triples))
        return store

    results = [list_triples(*result) for result in product(("1", "2"), ("", "<urn:V>", "<urn:W>"))]
    other_quantity = list_triples("68", "<urn:F>", "<urn:other>")[1:]
    for old, others, new in product(results, ([], other_quantity, list_triples("3", "")), results):
        store = create_store(old + others)
        stored, imported = frozenset(store), frozenset(create_store(new))
        expected = stored - select_replaced(stored, imported, ()) | imported
        store.update(f"{build_removal(new)} ;\n{build_insertion(new)}")
        assert set(store) == expected


def test_simple_result_leaves_a_stored_quantity_without_a_unit_alone():
    stored, imported = Store(), Store()
    stored.update(build_insertion(list_triples("1", "<urn:V>")[:-1]))
    imported.update(build_insertion(list_triples("1", "")))
    assert not select_replaced(frozenset(stored), frozenset(imported), ())
