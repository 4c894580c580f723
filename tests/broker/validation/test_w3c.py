"""The W3C's tests of SHACL Core. The data arrives by the Graph Store Protocol, and the report is a graph."""

from __future__ import annotations

from pathlib import Path
from urllib.parse import urlparse
from urllib.request import url2pathname

import pytest
from pyoxigraph import RdfFormat, parse, serialize
from support.requirements import SHACL_DATA
from support.validation import ValidatingBroker, summarize_results

from triplewire.broker.derived_graphs import REPORT_GRAPH
from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite
from triplewire.broker.namespaces import SHACL
from triplewire.broker.update.canonical import canonicalize_quads

pytestmark = pytest.mark.needs_data("shacl")

TEST_VOCABULARY = "http://www.w3.org/ns/shacl-test#"
CORE = SHACL_DATA / "core"
CASES = sorted(
    path.relative_to(CORE).with_suffix("").as_posix()
    for path in CORE.glob("*/*.ttl")
    if "sht:Validate" in path.read_text(encoding="utf-8")
)
# docs/use/validation.md explains these.
KNOWN_FAILURES = {"property/datatype-ill-formed": "the store does not tell xsd:byte from xsd:integer"}


def read(path):
    return list(parse(path=path, format=RdfFormat.TURTLE, base_iri=path.as_uri(), rename_blank_nodes=True))


def find_values(quads, predicate):
    return [quad.object for quad in quads if quad.predicate.value == predicate]


def read_as_ntriples(manifest, name):
    (url,) = find_values(manifest, TEST_VOCABULARY + name)
    return serialize(read(Path(url2pathname(urlparse(url.value).path))), format=RdfFormat.N_QUADS).decode()


def test_suite_is_complete():
    assert len(CASES) >= 98


@pytest.mark.parametrize(
    "case",
    [
        pytest.param(case, marks=[pytest.mark.xfail(reason=KNOWN_FAILURES[case])] if case in KNOWN_FAILURES else [])
        for case in CASES
    ],
)
def test_report_has_the_expected_results(tmp_path, case):
    """Literals are compared by the canonical form that the store gives them."""
    manifest = read(CORE / f"{case}.ttl")
    with ValidatingBroker(tmp_path, read_as_ntriples(manifest, "shapesGraph")) as broker:
        broker.execute(GraphStoreWrite(GraphStoreOperation.MERGE, None, read_as_ntriples(manifest, "dataGraph")))
        report = broker.read_graph(REPORT_GRAPH)
        assert not broker.store.validator.recompute()
    expected = [quad.triple for quad in canonicalize_quads(manifest)]
    assert summarize_results(report) == summarize_results(expected)
    assert find_values(report, f"{SHACL}conforms") == find_values(expected, f"{SHACL}conforms")
    assert set(find_values(expected, f"{SHACL}resultMessage")) <= set(find_values(report, f"{SHACL}resultMessage"))
