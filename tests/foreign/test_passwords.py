"""General-purpose SPARQL clients write to a secure broker with only a name and a password."""

from __future__ import annotations

import subprocess
from contextlib import closing

import pytest
from foreign.driver_process import DriverProcess
from foreign.installs import HERE, environment, node_packages
from foreign.sparql_stores import FUSEKI, from_maven
from rdflib import Graph, Literal, URIRef
from rdflib.plugins.stores.sparqlstore import SPARQLUpdateStore
from SPARQLWrapper import POST, SPARQLWrapper
from support.requirements import program
from support.secured import PERMISSIONS, SecuredBroker

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]

ANONYMOUS = '[anonymous]\nscopes = ["query"]\nread = ["default"]\n'
INSERT = "INSERT DATA {{ GRAPH <urn:private> {{ <urn:s> <urn:p> '{}' }} }}"


@pytest.fixture(scope="module", params=["", ANONYMOUS], ids=["closed", "public"])
def secured(request, tmp_path_factory):
    with SecuredBroker(tmp_path_factory.mktemp("passwords"), permissions=PERMISSIONS + request.param) as broker:
        yield broker


@pytest.fixture
def url(secured):
    """The endpoint of an empty dataset."""
    secured.update("DROP ALL").raise_for_status()
    return f"{secured.running.http}/sparql"


def read_values(secured):
    query = {"query": "SELECT ?o { GRAPH <urn:private> { ?s ?p ?o } }"}
    return secured.http.get("/query", params=query, headers=secured.headers() | {"Accept": "text/csv"}).text.split()[1:]


def test_rdflib_writes_and_reads(secured, url):
    graph = Graph(SPARQLUpdateStore(url, url, auth=("all", secured.secret("all"))), URIRef("urn:private"))
    graph.add((URIRef("urn:s"), URIRef("urn:p"), Literal("rdflib")))
    assert (read_values(secured), len(graph)) == (["rdflib"], 1)


def test_sparqlwrapper_writes(secured, url):
    client = SPARQLWrapper(url)
    client.setCredentials("all", secured.secret("all"))
    client.setMethod(POST)
    client.setQuery(INSERT.format("SPARQLWrapper"))
    client.query().response.close()
    assert read_values(secured) == ["SPARQLWrapper"]


def test_comunica_writes(secured, url):
    command = [program("node"), "--no-warnings", str(HERE / "js" / "comunica_driver.cjs")]
    with closing(DriverProcess(command, environment(NODE_PATH=str(node_packages("comunica"))))) as comunica:
        endpoint = {"type": "sparql", "value": url}
        login = f"all:{secured.secret('all')}"
        comunica.do("update", sparql=INSERT.format("Comunica"), endpoint=endpoint, httpAuth=login)
    assert read_values(secured) == ["Comunica"]


@pytest.mark.parametrize("method", ["registry", "authenticator"])
def test_jena_writes_and_reads_after_a_challenge(secured, url, method):
    (jena,) = from_maven("fuseki", FUSEKI)
    source = HERE / "java" / "Passwords.java"
    command = [program("java"), "-cp", str(jena), str(source), method, url, "all", secured.secret("all")]
    result = subprocess.run(command, env=environment(), capture_output=True, text=True, timeout=120, check=False)
    assert result.stdout.splitlines() == ["fetched 30000", "ask true"], result.stderr
    assert read_values(secured) == ["Jena"]
