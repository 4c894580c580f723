"""A broker with a history, and a user who imports small files into it."""

import re
from pathlib import Path

import pytest

from triplewire.clients import cli

from .spark import shared_session

HISTORY = '''
[history.readings]
query = """PREFIX sosa: <http://www.w3.org/ns/sosa/>
SELECT * { GRAPH <urn:live> { ?o sosa:madeBySensor ?sensor ; sosa:resultTime ?time ; sosa:hasSimpleResult ?value } }"""
key = ["sensor"]
value = "value"
time = "time"
'''
MAPPING = """
base = "http://example.org/"
sensor = {{ column = "room" }}
source = {{ path = "a.csv" }}
time = {{ column = "time", zone = "{zone}" }}
observation = [{{ property = "t", value = "t"{unit} }}]
"""
MAPPINGS = {
    "utc": MAPPING.format(zone="UTC", unit=', unit = "°F"'),
    "rome": MAPPING.format(zone="Europe/Rome", unit=', unit = "°C"'),
    "bare": MAPPING.format(zone="+01:00", unit=""),
}
# The quantity is named after its value, and so is shared by all observations with that value.
RML_MAPPING = """
prefixes: { sosa: "http://www.w3.org/ns/sosa/", qudt: "http://qudt.org/schema/qudt/" }
mappings:
  observation:
    sources: [[a.csv~csv]]
    s: http://example.org/reading/$(room)/$(time)
    po:
      - [a, sosa:Observation]
      - [sosa:madeBySensor, http://example.org/rml/$(room)~iri]
      - [sosa:resultTime, $(time), xsd:dateTime]
      - [sosa:hasResult, http://example.org/celsius/$(t)~iri]
  quantity:
    sources: [[a.csv~csv]]
    s: http://example.org/celsius/$(t)
    po:
      - [a, qudt:QuantityValue]
      - [qudt:numericValue, $(t), xsd:double]
      - [qudt:unit, http://qudt.org/vocab/unit/DEG_C~iri]
"""
HOURS_BY_FILE = {"a": range(4, 10), "b": range(8, 14), "c": range(5, 7)}
SOSA = "PREFIX sosa: <http://www.w3.org/ns/sosa/> "
TO_HISTORY = ("--history", "readings")
TARGETS = {"dataset": (), "graph": ("--graph", "urn:g"), "history": TO_HISTORY}


class Site:
    """A broker, and a user who imports into it."""

    def __init__(self, url, client, capsys):
        self.url = url
        self.client = client
        self.capsys = capsys
        self.engine = ("--no-spark",)
        self.output = ""

    def use_spark(self, tmp_path_factory, monkeypatch):
        session = shared_session(tmp_path_factory)
        monkeypatch.setattr("triplewire.clients.historic.spark.session.spark_session", lambda *_, **__: session)
        self.engine = ()

    def clear(self):
        self.client.update("DROP ALL")
        self.client.edit_history("readings").delete(start="2000-01-01")

    def run(self, *arguments):
        return cli.run(["import", *arguments, "--url", self.url])

    def import_file(self, file, mapping, *options):
        """Import a file, and return the IDs of the imports that it asks about."""
        self.capsys.readouterr()
        assert self.run(f"{file}.csv", "--mapping", f"{mapping}.toml", *self.engine, *options) == 0
        self.output = self.capsys.readouterr().err
        return re.findall(r"doubt:.*triplewire import undo (\w+)", self.output)

    def list_ids(self):
        self.capsys.readouterr()
        assert self.run("undo") == 0
        return [line.split()[0] for line in self.capsys.readouterr().out.splitlines()]

    def read_all(self):
        quads = self.client.select("SELECT * { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } }")
        points = b"".join(self.client.download_points("readings", "text/tab-separated-values"))
        return {*(tuple(str(row.get(name)) for name in "spog") for row in quads), *points.splitlines()}

    def compute_result(self, imports, *options):
        """Return what the broker has after only these imports."""
        self.clear()
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("XDG_STATE_HOME", str(Path("elsewhere").absolute()))
            for file, mapping in imports:
                self.import_file(file, mapping, *options)
        return self.read_all()
