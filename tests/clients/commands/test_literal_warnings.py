"""The warnings of `triplewire load` agree with what the store does to a literal."""

from __future__ import annotations

import gzip

import pytest
from pyoxigraph import Literal, NamedNode, Quad, Store, serialize

from triplewire.broker.rdf_files import RDF_FORMATS, RdfFile
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import XSD_DATATYPE_NAMES
from triplewire.clients import cli
from triplewire.clients.commands.literal_warnings import find_literal_warnings

NODE = NamedNode("http://example.org/a")
LONG = "0.0030000000000000005"
EXAMPLES = [
    *((name, "2026-01-01T00:00:00Z" if "dateTime" in name else "1") for name in sorted(XSD_DATATYPE_NAMES)),
    *(("decimal", text) for text in (LONG, "0." + "1" * 18, "0.5" + "0" * 30, "1." + "0" * 30 + "1")),
    ("double", LONG),
    ("string", f"{LONG} '1'^^xsd:int"),
]


@pytest.mark.slow
@pytest.mark.parametrize("format_name", RDF_FORMATS)
def test_warning_is_given_if_the_store_changes_or_cannot_compare_a_literal(tmp_path, format_name):
    file = tmp_path / "data"
    format_ = RDF_FORMATS[format_name]
    for name, text in EXAMPLES:
        quad = Quad(NODE, NODE, Literal(text, datatype=NamedNode(XSD + name)))
        file.write_bytes(serialize([quad], format=format_, prefixes={"xs": XSD}))
        store = Store()
        store.add(quad)
        condition = "?o > 0" if name == "decimal" else f"DATATYPE(?o) = <{XSD}{name}>"
        is_intact = bool(store.query(f"ASK {{ ?s ?p ?o FILTER({condition}) }}"))
        assert len(list(find_literal_warnings({RdfFile.from_path(file): format_}))) == (0 if is_intact else 1), quad


@pytest.mark.parametrize("option", ["--url", "--data"])
def test_load_warns_once_of_each_kind(fake, tmp_path, capsys, option):
    files = [tmp_path / "a.ttl.gz", tmp_path / "b.ttl.gz"]
    for file in files:
        file.write_bytes(gzip.compress(f"<a:s> <a:p> {LONG}, {LONG}1, '1'^^<{XSD}int>, '2'^^<{XSD}int> .".encode()))
    target = fake.http if option == "--url" else str(tmp_path / "data")
    assert cli.run(["load", option, target, *map(str, files)]) == 0
    errors = capsys.readouterr().err
    assert (errors.count("warning:"), errors.count(LONG), errors.count("xsd:int,")) == (2, 1, 1)
