"""General-purpose SPARQL clients work with the broker as with any SPARQL 1.1 endpoint."""

from __future__ import annotations

import json
import subprocess
import threading
from typing import TYPE_CHECKING, Any, Self

import httpx
import pytest
from foreign.driver_process import DriverProcess
from foreign.installs import HERE, environment, node_packages
from foreign.sparql_stores import FUSEKI, from_maven
from rdflib import RDF, Dataset, Graph, Literal, Namespace, URIRef
from rdflib.plugins.stores.sparqlstore import SPARQLStore, SPARQLUpdateStore
from SPARQLWrapper import (
    CSV,
    GET,
    JSON,
    JSONLD,
    N3,
    POST,
    POSTDIRECTLY,
    RDFXML,
    TSV,
    TURTLE,
    URLENCODED,
    XML,
    SPARQLWrapper,
)
from SPARQLWrapper.SPARQLExceptions import QueryBadFormed
from sseclient import SSEClient
from support.requirements import program

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from support.running import RunningBroker

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]

EX = Namespace("http://example.org/")
INSERT_PERSONS = """PREFIX ex: <http://example.org/>
INSERT DATA {
  ex:anna a ex:Person ; ex:name "Anna"@en ; ex:age 42 ; ex:knows ex:ben .
  ex:ben a ex:Person ; ex:name "Ben" ; ex:age 7 .
  GRAPH ex:other { ex:carla a ex:Person ; ex:name "Carla" }
}"""
NAMES_QUERY = "PREFIX ex: <http://example.org/> SELECT ?who ?name WHERE { ?who ex:name ?name } ORDER BY ?name"
XSD_INTEGER = "http://www.w3.org/2001/XMLSchema#integer"


@pytest.fixture(autouse=True)
def dataset(broker: RunningBroker) -> None:
    """Load three persons, one of them in a named graph."""
    for sparql in ("CLEAR ALL", INSERT_PERSONS):
        response = httpx.post(
            f"{broker.http}/update", content=sparql, headers={"Content-Type": "application/sparql-update"}
        )
        assert response.status_code == 200


@pytest.fixture(params=["/query", "/sparql"])
def endpoint(request: pytest.FixtureRequest, broker: RunningBroker) -> str:
    """URL of each query endpoint."""
    return f"{broker.http}{request.param}"


# SPARQLWrapper.


def wrapper(url: str, sparql: str, *, update: bool = False, method: str = GET, how: str = URLENCODED) -> SPARQLWrapper:
    client = SPARQLWrapper(url, updateEndpoint=url) if update else SPARQLWrapper(url)
    client.setQuery(sparql)
    client.setMethod(method)
    client.setRequestMethod(how)
    client.setReturnFormat(JSON)
    return client


REQUEST_METHODS = [
    pytest.param(GET, URLENCODED, id="get"),
    pytest.param(POST, URLENCODED, id="form"),
    pytest.param(POST, POSTDIRECTLY, id="direct"),
]


@pytest.mark.parametrize(("method", "how"), REQUEST_METHODS)
def test_sparqlwrapper_select_returns_the_rows_with_each_request_method(endpoint: str, method: str, how: str) -> None:
    response = wrapper(endpoint, NAMES_QUERY, method=method, how=how).query().convert()
    assert response["head"]["vars"] == ["who", "name"]
    assert [row["name"]["value"] for row in response["results"]["bindings"]] == ["Anna", "Ben"]
    assert response["results"]["bindings"][0]["name"]["xml:lang"] == "en"


@pytest.mark.parametrize(("method", "how"), REQUEST_METHODS)
def test_sparqlwrapper_ask_returns_a_boolean_with_each_request_method(endpoint: str, method: str, how: str) -> None:
    client = wrapper(endpoint, "ASK { ?s <http://example.org/age> 42 }", method=method, how=how)
    assert client.query().convert()["boolean"] is True


@pytest.mark.parametrize("how", [URLENCODED, POSTDIRECTLY])
@pytest.mark.parametrize("path", ["/update", "/sparql"])
def test_sparqlwrapper_update_gets_200_and_is_applied(broker: RunningBroker, path: str, how: str) -> None:
    """An update as a form and as the body is answered with 200, and done."""
    update = "INSERT DATA { <http://example.org/dora> <http://example.org/name> 'Dora' }"
    result = wrapper(f"{broker.http}{path}", update, update=True, method=POST, how=how).query()
    assert result.response.status == 200
    result.response.close()
    ask = wrapper(f"{broker.http}/query", "ASK { <http://example.org/dora> ?p 'Dora' }")
    assert ask.query().convert()["boolean"] is True


def test_sparqlwrapper_parses_select_results_in_xml(endpoint: str) -> None:
    """XML results are a DOM with a result for each row."""
    client = wrapper(endpoint, NAMES_QUERY)
    client.setReturnFormat(XML)
    document = client.query().convert()
    assert [node.firstChild.data for node in document.getElementsByTagName("literal")] == ["Anna", "Ben"]


@pytest.mark.parametrize(
    ("wanted", "expected"),
    [
        (CSV, b"who,name\r\nhttp://example.org/anna,Anna\r\nhttp://example.org/ben,Ben\r\n"),
        (TSV, b'?who\t?name\n<http://example.org/anna>\t"Anna"@en\n<http://example.org/ben>\t"Ben"\n'),
    ],
)
def test_sparqlwrapper_receives_select_results_as_csv_and_tsv(endpoint: str, wanted: str, expected: bytes) -> None:
    client = wrapper(endpoint, NAMES_QUERY)
    client.setReturnFormat(wanted)
    assert client.query().convert() == expected


@pytest.mark.filterwarnings("ignore:ConjunctiveGraph is deprecated:DeprecationWarning")
@pytest.mark.filterwarnings("ignore:Dataset.default_context is deprecated:DeprecationWarning")  # rdflib's N3 parser
@pytest.mark.parametrize("wanted", [RDFXML, XML, TURTLE, N3, JSONLD])
def test_sparqlwrapper_reads_construct_results_in_each_format(endpoint: str, wanted: str) -> None:
    client = wrapper(
        endpoint, "CONSTRUCT { ?s a <http://example.org/Human> } WHERE { ?s a <http://example.org/Person> }"
    )
    client.setReturnFormat(wanted)
    response = client.query()
    media_type = response.info()["content-type"].partition(";")[0]
    converted = response.convert()
    graph = converted if isinstance(converted, Graph) else Graph().parse(data=converted, format=media_type)
    assert set(graph) == {(EX.anna, RDF.type, EX.Human), (EX.ben, RDF.type, EX.Human)}


def test_sparqlwrapper_query_with_a_default_graph_returns_only_rows_of_that_graph(endpoint: str) -> None:
    client = wrapper(endpoint, NAMES_QUERY)
    client.addDefaultGraph(str(EX.other))
    assert [row["name"]["value"] for row in client.query().convert()["results"]["bindings"]] == ["Carla"]


@pytest.mark.parametrize(("method", "how"), REQUEST_METHODS)
def test_sparqlwrapper_raises_query_bad_formed_on_syntax_error(endpoint: str, method: str, how: str) -> None:
    with pytest.raises(QueryBadFormed) as refused:
        wrapper(endpoint, "SELECT ?x WHERE { ?x }", method=method, how=how).query()
    refused.value.__context__.close()  # it leaves urllib's response open


# rdflib.


@pytest.fixture(params=["GET", "POST", "POST_FORM"])
def store(request: pytest.FixtureRequest, broker: RunningBroker) -> Iterator[SPARQLUpdateStore]:
    """rdflib's store over the broker, by each of its methods."""
    opened = SPARQLUpdateStore(
        query_endpoint=f"{broker.http}/query",
        update_endpoint=f"{broker.http}/update",
        method=request.param,
        returnFormat="json",
        autocommit=True,
    )
    yield opened
    opened.close()


def test_rdflib_graph_contains_exactly_the_triples_of_its_named_graph(store: SPARQLUpdateStore) -> None:
    graph = Graph(store, identifier=EX.other)
    assert set(graph) == {(EX.carla, RDF.type, EX.Person), (EX.carla, EX.name, Literal("Carla"))}
    assert graph.value(EX.carla, EX.name) == Literal("Carla")
    assert len(graph) == 2
    assert (EX.carla, RDF.type, EX.Person) in graph
    assert (EX.anna, RDF.type, EX.Person) not in graph


def test_rdflib_adds_and_removes_triples_in_one_graph(store: SPARQLUpdateStore) -> None:
    graph = Graph(store, identifier=EX.mine)
    graph.add((EX.dora, EX.age, Literal(5)))
    graph.add((EX.dora, EX.name, Literal("Dora", lang="en")))
    graph.add((EX.dora, EX.says, Literal("'\"\\\n\tგამარჯობა")))
    assert set(graph) == {
        (EX.dora, EX.age, Literal(5)),
        (EX.dora, EX.name, Literal("Dora", lang="en")),
        (EX.dora, EX.says, Literal("'\"\\\n\tგამარჯობა")),
    }
    graph.remove((EX.dora, None, None))
    assert len(graph) == 0
    assert len(Graph(store, identifier=EX.other)) == 2


def test_rdflib_init_bindings_restrict_the_query_results(store: SPARQLUpdateStore) -> None:
    """`initBindings`, which rdflib sends as VALUES, restrict the rows."""
    rows = Graph(store, identifier=EX.other).query(
        "SELECT ?name WHERE { ?who ex:name ?name }", initNs={"ex": EX}, initBindings={"who": EX.carla}
    )
    assert [row.name for row in rows] == [Literal("Carla")]


def test_rdflib_update_on_a_named_graph_changes_only_that_graph(store: SPARQLUpdateStore) -> None:
    """An update of a bound graph touches that graph only."""
    graph = Graph(store, identifier=EX.other)
    graph.update("DELETE { ?s ex:name ?n } INSERT { ?s ex:named ?n } WHERE { ?s ex:name ?n }", initNs={"ex": EX})
    assert set(graph.predicates()) == {RDF.type, EX.named}
    assert store.query("ASK { ?s ex:name 'Ben' }", initNs={"ex": EX}).askAnswer is True


def test_rdflib_lists_adds_and_drops_graphs(store: SPARQLUpdateStore) -> None:
    dataset = Dataset(store)
    new = dataset.graph(EX.new)
    new.add((EX.a, EX.b, EX.c))
    assert {graph.identifier for graph in dataset.graphs()} >= {EX.other, EX.new}
    dataset.remove_graph(new)
    assert EX.new not in {graph.identifier for graph in dataset.graphs()}


def test_rdflib_transaction_is_sent_only_on_commit(broker: RunningBroker) -> None:
    store = SPARQLUpdateStore(f"{broker.http}/query", f"{broker.http}/update", autocommit=False, dirty_reads=True)
    graph = Graph(store, identifier=EX.mine)
    committed = Graph(SPARQLStore(f"{broker.http}/query", returnFormat="json"), identifier=EX.mine)
    graph.add((EX.a, EX.b, EX.c))
    graph.add((EX.a, EX.b, EX.d))
    assert len(committed) == 0
    store.commit()
    assert len(committed) == 2
    graph.remove((None, None, None))
    store.rollback()
    assert len(committed) == 2


@pytest.mark.parametrize("wanted", ["xml", "json", "csv", "tsv"])
def test_rdflib_reads_each_results_format(broker: RunningBroker, wanted: str) -> None:
    """rdflib reads our XML, JSON, CSV and TSV results with its own parsers."""
    store = SPARQLStore(f"{broker.http}/sparql", returnFormat=wanted)
    rows = list(store.query(NAMES_QUERY))
    assert [str(row[1]) for row in rows] == ["Anna", "Ben"]
    if wanted != "csv":  # CSV has no types
        assert rows[0][1] == Literal("Anna", lang="en")
        assert rows[0][0] == URIRef(EX.anna)


def test_rdflib_construct_query_returns_a_graph_of_the_matching_triples(broker: RunningBroker) -> None:
    """A CONSTRUCT through the read-only store becomes a graph."""
    store = SPARQLStore(f"{broker.http}/sparql", returnFormat="xml")
    result = store.query("CONSTRUCT WHERE { ?s <http://example.org/age> ?age }")
    assert set(result.graph) == {(EX.anna, EX.age, Literal(42)), (EX.ben, EX.age, Literal(7))}


# curl.


def curl(*arguments: str) -> str:
    result = subprocess.run(
        [program("curl"), "--silent", "--show-error", "--max-time", "30", *arguments],
        capture_output=True,
        text=True,
        check=True,
    )
    return result.stdout


def test_curl_get_returns_json_by_default(endpoint: str) -> None:
    response = json.loads(curl("-G", endpoint, "--data-urlencode", f"query={NAMES_QUERY}"))
    assert [row["name"]["value"] for row in response["results"]["bindings"]] == ["Anna", "Ben"]


def test_curl_query_posted_as_a_form_returns_csv_when_accept_asks_for_it(endpoint: str) -> None:
    """`--data-urlencode` posts a form; Accept chooses CSV."""
    assert (
        curl(endpoint, "-H", "Accept: text/csv", "--data-urlencode", f"query={NAMES_QUERY}").splitlines()[0]
        == "who,name"
    )


def test_curl_update_and_query_posted_as_raw_sparql_bodies_are_executed(broker: RunningBroker) -> None:
    """A body with a charset parameter is SPARQL: query and update."""
    update = "INSERT DATA { <http://example.org/x> <http://example.org/name> 'Xaver' }"
    kind = "Content-Type: application/sparql-update; charset=utf-8"
    output = curl(f"{broker.http}/update", "-H", kind, "--data-binary", update, "-w", "\n%{http_code}")
    assert output.splitlines()[-1] == "200"
    json.loads(output.rpartition("\n")[0])
    kind = "Content-Type: application/sparql-query"
    assert "Xaver" in curl(f"{broker.http}/query", "-H", kind, "--data-binary", NAMES_QUERY)


def test_curl_gets_large_results_compressed(broker: RunningBroker) -> None:
    rows = " ".join(f"<http://example.org/many> <http://example.org/n> {n} ." for n in range(1000))
    curl(f"{broker.http}/update", "--data-urlencode", f"update=INSERT DATA {{ {rows} }}")
    arguments = [
        "-G",
        f"{broker.http}/query",
        "--data-urlencode",
        "query=SELECT ?n { ?s <http://example.org/n> ?n } ORDER BY ?n",
    ]
    head = curl(*arguments, "--compressed", "-D", "-", "-o", "/dev/null").lower()
    assert "content-encoding: gzip" in head
    assert "vary:" in head
    assert "accept-encoding" in head.partition("vary:")[2].partition("\r\n")[0]
    plain, unpacked = curl(*arguments), curl(*arguments, "--compressed")
    assert plain == unpacked
    sizes = [
        int(curl(*arguments, *more, "-o", "/dev/null", "-w", "%{size_download}")) for more in ([], ["--compressed"])
    ]
    assert len(json.loads(plain)["results"]["bindings"]) == 1000
    assert sizes[1] < sizes[0] / 4


class CurlEventStream:
    """`curl -N` process that reads server-sent events."""

    def __init__(self, url: str, sparql: str, *more: str) -> None:
        command = [
            program("curl"),
            "-sSN",
            "--max-time",
            "30",
            "-G",
            url,
            "--data-urlencode",
            f"query={sparql}",
        ]
        self.process = subprocess.Popen(
            [*command, "-H", "Accept: text/event-stream", *more], stdout=subprocess.PIPE, text=True
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.terminate()
        self.process.wait(30)
        assert self.process.stdout is not None
        self.process.stdout.close()

    def event(self) -> dict[str, str]:
        """Return the fields of the next event, skipping comments."""
        fields: dict[str, str] = {}
        assert self.process.stdout is not None
        for line in self.process.stdout:
            name, _, value = line.rstrip("\n").partition(":")
            if not line.strip():
                if "data" in fields:
                    return fields
            elif name:
                fields[name] = fields.get(name, "") + value.removeprefix(" ")
        raise AssertionError("the stream of events ended")


def insert(broker: RunningBroker, triple: str) -> None:
    curl(f"{broker.http}/update", "--data-urlencode", f"update=INSERT DATA {{ {triple} }}")


@pytest.mark.parametrize("more", [[], ["--compressed"]], ids=["plain", "compressed"])
def test_curl_receives_notifications_without_delay(broker: RunningBroker, more: list[str]) -> None:
    query = "SELECT ?n WHERE { <http://example.org/curl> <http://example.org/n> ?n }"
    with CurlEventStream(f"{broker.http}/subscribe", query, *more) as stream:
        first = json.loads(stream.event()["data"])["notification"]
        assert (first["sequence"], first["addedResults"]["results"]["bindings"]) == (0, [])
        for n in (1, 2):
            insert(broker, f"<http://example.org/curl> <http://example.org/n> {n}")
            notification = json.loads(stream.event()["data"])["notification"]
            assert notification["sequence"] == n
            assert notification["addedResults"]["results"]["bindings"] == [
                {"n": {"type": "literal", "value": str(n), "datatype": XSD_INTEGER}}
            ]


def test_curl_gets_400_for_a_malformed_subscription(broker: RunningBroker) -> None:
    output = curl(
        "-G",
        f"{broker.http}/subscribe",
        "-H",
        "Accept: text/event-stream",
        "--data-urlencode",
        "query=SELECT {",
        "-w",
        "\n%{http_code}",
    )
    body, _, status = output.rpartition("\n")
    assert status == "400"
    assert json.loads(body)["status_code"] == 400


def test_sseclient_receives_notifications(broker: RunningBroker) -> None:
    query = "SELECT ?n WHERE { <http://example.org/sse> <http://example.org/n> ?n }"
    arguments = {"query": query}
    with httpx.stream(
        "GET",
        f"{broker.http}/subscribe",
        params=arguments,
        headers={"Accept": "text/event-stream"},
        timeout=30,
    ) as response:
        assert response.headers["content-type"].partition(";")[0] == "text/event-stream"
        assert "no-cache" in response.headers["cache-control"] or "no-store" in response.headers["cache-control"]
        events = SSEClient(response.iter_bytes()).events()  # type: ignore[arg-type]  # any iterable of bytes will do
        assert json.loads(next(events).data)["notification"]["sequence"] == 0
        for n in (1, 2, 3):
            adding = threading.Thread(
                target=insert, args=(broker, f"<http://example.org/sse> <http://example.org/n> {n}")
            )
            adding.start()
            notification = json.loads(next(events).data)["notification"]
            adding.join()
            assert notification["sequence"] == n
            assert [row["n"]["value"] for row in notification["addedResults"]["results"]["bindings"]] == [str(n)]


# JavaScript.


@pytest.fixture(scope="module")
def modules() -> Path:
    """The folder with Comunica and fetch-sparql-endpoint."""
    return node_packages("comunica")


@pytest.fixture(scope="module")
def comunica(modules: Path) -> Iterator[DriverProcess]:
    """A Comunica engine."""
    yield from _run_js_driver(modules, "comunica_driver.cjs")


@pytest.fixture(scope="module")
def fetcher(modules: Path) -> Iterator[DriverProcess]:
    """A fetcher of fetch-sparql-endpoint."""
    yield from _run_js_driver(modules, "fetcher_driver.cjs")


def _run_js_driver(modules: Path, driver: str) -> Iterator[DriverProcess]:
    command = [program("node"), "--no-warnings", str(HERE / "js" / driver)]
    client = DriverProcess(command, environment(NODE_PATH=str(modules)))
    yield client
    client.close()


@pytest.fixture(params=["explicit type", "discovered type"])
def source(request: pytest.FixtureRequest, broker: RunningBroker) -> Any:
    """Comunica source for the broker, with its type given or discovered from the service description."""
    url = f"{broker.http}/sparql"
    return {"type": "sparql", "value": url} if request.param == "explicit type" else url


def term_values(terms: list[dict[str, Any]]) -> list[str]:
    return [term["value"] for term in terms]


def test_comunica_select_returns_typed_terms(comunica: DriverProcess, source: Any) -> None:
    rows = comunica.do("select", sparql=NAMES_QUERY, sources=[source])
    assert term_values([row["name"] for row in rows]) == ["Anna", "Ben"]
    assert rows[0]["name"]["language"] == "en"
    assert rows[0]["who"] == {"termType": "NamedNode", "value": str(EX.anna)}


def test_comunica_evaluates_join_optional_and_filter(comunica: DriverProcess, source: Any) -> None:
    sparql = """PREFIX ex: <http://example.org/>
        SELECT ?name ?friend ?age WHERE {
          ?who ex:knows ?other ; ex:name ?name . ?other ex:name ?friend ; ex:age ?age
          OPTIONAL { ?other ex:knows ?nobody } FILTER(?age < 10)
        }"""
    rows = comunica.do("select", sparql=sparql, sources=[source])
    assert [term_values([row["name"], row["friend"], row["age"]]) for row in rows] == [["Anna", "Ben", "7"]]
    assert rows[0]["age"]["datatype"] == XSD_INTEGER


def test_comunica_query_over_two_brokers_returns_their_joined_rows(
    comunica: DriverProcess, broker: RunningBroker, fresh_broker: RunningBroker
) -> None:
    """A query over two brokers joins rows of the one with rows of the other."""
    insert(fresh_broker, "<http://example.org/ben> <http://example.org/city> 'Brno'")
    sources = [{"type": "sparql", "value": f"{server.http}/sparql"} for server in (broker, fresh_broker)]
    sparql = "PREFIX ex: <http://example.org/> SELECT ?name ?city WHERE { ?who ex:name ?name ; ex:city ?city }"
    rows = comunica.do("select", sparql=sparql, sources=sources)
    assert [term_values([row["name"], row["city"]]) for row in rows] == [["Ben", "Brno"]]


def test_comunica_ask_returns_a_boolean(comunica: DriverProcess, source: Any) -> None:
    truths = [comunica.do("ask", sparql=f"ASK {{ ?s <{EX.age}> {age} }}", sources=[source]) for age in (42, 43)]
    assert truths == [True, False]


def test_comunica_construct_returns_quads(comunica: DriverProcess, source: Any) -> None:
    sparql = "PREFIX ex: <http://example.org/> CONSTRUCT { ?b ex:knownBy ?a } WHERE { ?a ex:knows ?b }"
    quads = comunica.do("construct", sparql=sparql, sources=[source])
    assert [term_values(quad) for quad in quads] == [[str(EX.ben), str(EX.knownBy), str(EX.anna)]]


def test_comunica_update_is_applied(comunica: DriverProcess, broker: RunningBroker) -> None:
    endpoint = {"type": "sparql", "value": f"{broker.http}/sparql"}
    comunica.do(
        "update",
        sparql="INSERT DATA { <http://example.org/eva> <http://example.org/name> 'Eva' }",
        endpoint=endpoint,
    )
    assert comunica.do("ask", sparql="ASK { ?s ?p 'Eva' }", sources=[endpoint]) is True


@pytest.mark.parametrize("post", [False, True])
def test_fetch_sparql_endpoint_select_returns_the_rows_by_get_and_by_post(
    fetcher: DriverProcess, endpoint: str, post: bool
) -> None:
    rows = fetcher.do("select", sparql=NAMES_QUERY, endpoint=endpoint, post=post)
    assert rows == [{"who": str(EX.anna), "name": "Anna"}, {"who": str(EX.ben), "name": "Ben"}]


def test_fetch_sparql_endpoint_gets_a_boolean_for_ask_and_triples_for_construct(
    fetcher: DriverProcess, endpoint: str
) -> None:
    """Booleans and triples are parsed."""
    assert fetcher.do("ask", sparql="ASK { ?s ?p 42 }", endpoint=endpoint) is True
    triples = fetcher.do("construct", sparql=f"CONSTRUCT WHERE {{ ?s <{EX.knows}> ?o }}", endpoint=endpoint)
    assert triples == [[str(EX.anna), str(EX.knows), str(EX.ben)]]


def test_fetch_sparql_endpoint_update_is_applied(fetcher: DriverProcess, broker: RunningBroker) -> None:
    fetcher.do("update", sparql="DELETE WHERE { ?s ?p 'Ben' }", endpoint=f"{broker.http}/update")
    assert fetcher.do("ask", sparql="ASK { ?s ?p 'Ben' }", endpoint=f"{broker.http}/query") is False


def test_jena_works_with_separate_paths_and_with_one_url(broker: RunningBroker) -> None:
    """The data has blank nodes that two graphs share."""
    (jena,) = from_maven("fuseki", FUSEKI)
    command = [program("java"), "-cp", str(jena), str(HERE / "java" / "Datasets.java"), f"{broker.http}/"]
    result = subprocess.run(command, env=environment(), capture_output=True, text=True, timeout=120, check=False)
    through_one_url = ["dataset true", "graphs 2 1", "ask false", "construct 2", "select 7"]
    assert result.stdout.splitlines() == ["put true", "loaded true", *through_one_url], result.stderr
