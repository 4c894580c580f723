"""The W3C's tests of SHACL Core and SHACL-SPARQL. The data arrives by the Graph Store Protocol."""

from __future__ import annotations

from pathlib import Path
from urllib.parse import urlparse
from urllib.request import url2pathname

import pytest
from pyoxigraph import NamedNode, RdfFormat, parse, serialize
from support.requirements import SHACL_DATA
from support.validation import ValidatingBroker, summarize_results

from triplewire.broker.errors import InvalidSetting
from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite
from triplewire.broker.model.derived_graphs import REPORT_GRAPH
from triplewire.broker.update.canonical import canonicalize_quads
from triplewire.broker.values.namespaces import SHACL

pytestmark = pytest.mark.needs_data("shacl")

TEST_VOCABULARY = "http://www.w3.org/ns/shacl-test#"
# Custom constraint components are not supported, and the other two cases name outside hosts.
EXCLUDED_FILES = ("sparql/component/*", "sparql/node/prefixes-001.ttl", "sparql/pre-binding/unsupported-sparql-003.ttl")
CASES = sorted(
    path.relative_to(SHACL_DATA).with_suffix("").as_posix()
    for path in SHACL_DATA.glob("*/*/*.ttl")
    if "sht:Validate" in path.read_text(encoding="utf-8") and not any(map(path.match, EXCLUDED_FILES))
)
# docs/reference/shacl.md explains these.
KNOWN_FAILURES = {
    "sparql/pre-binding/shapesGraph-001": "$shapesGraph and $currentShape are optional, and not supported",
}


def read(path):
    return list(parse(path=path, format=RdfFormat.TURTLE, base_iri=path.as_uri(), rename_blank_nodes=True))


def find_values(quads, predicate):
    return [quad.object for quad in quads if quad.predicate.value == predicate]


def read_as_ntriples(manifest, name):
    (url,) = find_values(manifest, TEST_VOCABULARY + name)
    return serialize(read(Path(url2pathname(urlparse(url.value).path))), format=RdfFormat.N_QUADS).decode()


def test_suite_is_complete():
    assert len(CASES) >= 98 + 17


@pytest.mark.slow
@pytest.mark.parametrize(
    "case",
    [
        pytest.param(case, marks=[pytest.mark.xfail(reason=KNOWN_FAILURES[case])] if case in KNOWN_FAILURES else [])
        for case in CASES
    ],
)
def test_report_has_the_expected_results(tmp_path, case):
    """Literals are compared by the canonical form that the store gives them."""
    manifest = read(SHACL_DATA / f"{case}.ttl")
    if any(quad.object == NamedNode(f"{TEST_VOCABULARY}Failure") for quad in manifest):
        with pytest.raises(InvalidSetting):
            ValidatingBroker(tmp_path, read_as_ntriples(manifest, "shapesGraph"))
        return
    with ValidatingBroker(tmp_path, read_as_ntriples(manifest, "shapesGraph")) as broker:
        broker.execute(GraphStoreWrite(GraphStoreOperation.MERGE, None, read_as_ntriples(manifest, "dataGraph")))
        broker.settle()
        report = broker.read_graph(REPORT_GRAPH)
        assert not broker.store.derivers.validator.recompute()
    expected = [quad.triple for quad in canonicalize_quads(manifest)]
    assert summarize_results(report) == summarize_results(expected)
    assert find_values(report, f"{SHACL}conforms") == find_values(expected, f"{SHACL}conforms")
    assert set(find_values(report, f"{SHACL}sourceConstraint")) == set(
        find_values(expected, f"{SHACL}sourceConstraint")
    )
    assert set(find_values(expected, f"{SHACL}resultMessage")) <= set(find_values(report, f"{SHACL}resultMessage"))
