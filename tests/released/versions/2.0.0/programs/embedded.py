"""Testing with an application's own settings, which infer triples. Plain strings name subjects and graphs."""

from pathlib import Path
from urllib.request import Request, urlopen

from triplewire.clients import Iri, Profile, ProfileError, Text
from triplewire.clients.testing import embedded_broker

Path("site.toml").write_text("""
[inference]
rules = ["rdfs-plus"]

[outputs.pager]
url = "http://localhost:21699/alarms"
query = "SELECT * { ?alarm tw:about ?sensor }"
""")
Path("site.jsap").write_text('{"host": "localhost", "queries": {"TYPES": {"sparql": "SELECT * { ?s a ?type }"}}}')

with embedded_broker("site.toml") as broker, broker.connect("site.jsap") as app:
    print(isinstance(broker.profile("site.jsap"), Profile))
    app.update("INSERT DATA { <urn:Thermometer> <http://www.w3.org/2000/01/rdf-schema#subClassOf> <urn:Sensor> }")
    app.update("INSERT DATA { ?s a ?type }", s="urn:t1", type=Iri("urn:Thermometer"))
    app.update("INSERT DATA { GRAPH ?g { ?s <urn:name> ?name } }", g="urn:names", s="urn:t1", name=Text("Küche", "de"))
    print(sorted(str(row.type) for row in app.query("TYPES")))
    print([(str(row.g), str(row.o), row.o.language) for row in app.query("SELECT * { GRAPH ?g { ?s ?p ?o } }")])

    request = Request(f"{broker.url}/rdf-graph-store?default", headers={"Accept": "application/n-triples"})
    with urlopen(request) as response:
        print(*sorted(response.read().decode().splitlines()), sep="\n")

    try:
        app.query("SELECT * { ?sensor a ?type }", sensor="no IRI")
    except ProfileError as error:
        print("refused", "sensor" in str(error))
