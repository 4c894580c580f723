"""Data and templates mean what they mean in SPARQL, although Oxigraph reads them as TriG."""

from __future__ import annotations

import pytest
from pyoxigraph import CanonicalizationAlgorithm, Dataset, Store
from support.stores import PROLOGUE, embedded

from triplewire.broker.errors import SparqlSyntaxError
from triplewire.broker.model import Update

BLOCKS = [
    ":x :p 1 ~ :r {| :q 2 |} {| :q 4 |}",
    ":x :p 1 ~ :r {| :q 2 ~ :t {| :z 1 |} {| :z 2 |} |} {| :q 4 |} ~ :s {| :q 5 |}",
    ":x :p 1 ~ []",
    ":x :p 1 ~ [] {| :q 2 |} {| :q 4 |}",
    "<< :x :p 1 ~ [] >> :q 2",
    "(1 2)",
    "GRAPH :g { (1 (2)) . (3) :p 4 }",
]


def canonicalize(quads):
    dataset = Dataset(quads)
    dataset.canonicalize(CanonicalizationAlgorithm.UNSTABLE)
    return set(dataset)


@pytest.mark.parametrize("before", ["", "INSERT DATA { :a :m 1 } ; "], ids=["alone", "second operation"])
@pytest.mark.parametrize(
    "update",
    [
        *(f"INSERT DATA {{ {block} }}" for block in BLOCKS),
        *(f"INSERT {{ {block} }} WHERE {{ VALUES ?n {{ 1 }} }}" for block in BLOCKS),
        "INSERT { 'lit'@en :p ?s . ?s :y 1 } WHERE { VALUES ?s { :s } }",
        "INSERT { -1 :p [ :q ?s ] } WHERE { VALUES ?s { :s } }",
        "INSERT { <<( ?s :p 1 )>> :p ?s . ?s :y 1 } WHERE { VALUES ?s { :s } }",
        "DELETE { 'lit' :p ?s } INSERT { ?s :y 1 } WHERE { VALUES ?s { :s } }",
    ],
)
def test_update_stores_what_the_sparql_parser_of_oxigraph_stores(update, before):
    text = f"{PROLOGUE} {before} {update}"
    store, reference = embedded(), Store()
    store.apply_update(Update(text))
    reference.update(text)
    assert canonicalize(store.dataset.store) == canonicalize(reference) != set()


@pytest.mark.slow
def test_annotation_blocks_are_right_throughout_a_long_block():
    store = embedded()
    triples = " . ".join(f":x :p {number} ~ :r{number} {{| :q 2 |}} {{| :q 4 |}} ~ []" for number in range(1500))
    store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ {triples} }}"))
    assert len(store.dataset.store) == 6 * 1500


@pytest.mark.parametrize("block", ["'lit' :p 1", "<<( :x :p 1 )>> :p 1", "()"])
def test_illegal_triple_in_data_is_refused(block):
    with pytest.raises(SparqlSyntaxError):
        embedded().apply_update(Update(f"{PROLOGUE} INSERT DATA {{ {block} }}"))
