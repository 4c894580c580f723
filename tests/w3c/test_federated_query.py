"""The SPARQL 1.1 Federated Query tests, with local servers in place of the endpoints that they name."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import quote

import pytest
from pyoxigraph import NamedNode
from support.running import RunningBroker

from w3c.endpoints import HttpEndpoint, RequestRefused
from w3c.manifests import DatasetFiles, cases
from w3c.results import MEDIA_TYPES, ResultTable, assert_same_results, read_expected
from w3c.skips import parametrize, parametrize_listed

pytestmark = pytest.mark.needs_data("w3c")

if TYPE_CHECKING:
    from collections.abc import Iterator

    from w3c.endpoints import BareEngine
    from w3c.manifests import W3cCase


CASES = [case for case in cases("QueryEvaluationTest") if "/service/" in case.name]
UNREACHABLE_ENDPOINTS = {"http://invalid.endpoint.org/sparql": "http://127.0.0.1:1/sparql"}


class OxigraphServer(HttpEndpoint):
    """`oxigraph serve`, with one graph for each simulated remote endpoint."""

    def __init__(self, url: str) -> None:
        super().__init__(url)
        self.store_path = "/store"


@pytest.fixture(scope="module")
def remote(oxigraph) -> Iterator[OxigraphServer]:
    """Server that simulates the remote endpoints."""
    server = OxigraphServer(oxigraph.url)
    yield server
    server.close()


@pytest.fixture(scope="module")
def federating_gate() -> Iterator[HttpEndpoint]:
    """A broker that may reach any endpoint."""
    running = RunningBroker.start("--set", "sparql.service_hosts=*")
    gate = HttpEndpoint(running.http)
    yield gate
    gate.close()
    assert running.stop() == 0


@pytest.mark.slow
@parametrize(CASES, raises=RequestRefused)
def test_service_query_gives_the_expected_results(federating_gate, remote, case):
    answer, urls = run_case(federating_gate, remote, case)

    assert_same_results(restore_endpoint_names(answer, urls), read_expected(case.result))


@parametrize_listed(CASES)
def test_w3c_case_listed_as_failing_also_fails_in_oxigraph_without_the_broker(remote, engine, case):
    with pytest.raises(RuntimeError):
        run_case(engine, remote, case)


def run_case(
    endpoint: HttpEndpoint | BareEngine, remote: OxigraphServer, case: W3cCase
) -> tuple[ResultTable, dict[str, str]]:
    """Run a test's query. Return the results, and the local URL of each remote endpoint."""
    remote.load_dataset(DatasetFiles(named=case.services))
    urls = UNREACHABLE_ENDPOINTS | {name: endpoint_url(remote, name) for name, _ in case.services}
    endpoint.load_dataset(case.data)
    rewrite_data(endpoint, urls)
    return endpoint.query(rewrite_text(case.based_text, urls), MEDIA_TYPES[".srx"]), urls


def endpoint_url(remote: OxigraphServer, name: str) -> str:
    """Return the URL that serves the named endpoint's graph as the default graph."""
    return f"{remote.url}{remote.query_path}?default-graph-uri={quote(name, safe='')}"


def rewrite_text(text: str, urls: dict[str, str]) -> str:
    """Replace endpoint names in a text with their local URLs."""
    for name, url in urls.items():
        text = text.replace(f"<{name}>", f"<{url}>")
    return text


def rewrite_data(endpoint: HttpEndpoint | BareEngine, urls: dict[str, str]) -> None:
    """Replace endpoint names in the endpoint's data with their local URLs."""
    pairs = " ".join(f"(<{name}> <{url}>)" for name, url in urls.items())
    endpoint.update(
        f"DELETE {{ ?s ?p ?name }} INSERT {{ ?s ?p ?url }} WHERE {{ VALUES (?name ?url) {{ {pairs} }} ?s ?p ?name }}"
    )


def restore_endpoint_names(answer: ResultTable, urls: dict[str, str]) -> ResultTable:
    """Replace local URLs in results with the original endpoint names."""
    original_names = {NamedNode(url): NamedNode(name) for name, url in urls.items()}
    return ResultTable(
        answer.variables, tuple(tuple(original_names.get(term, term) for term in row) for row in answer.rows)
    )
