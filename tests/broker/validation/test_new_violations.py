"""`refuse` accepts a document whose violations differ from the stored ones only in the labels of blank nodes."""

from __future__ import annotations

import contextlib

import pytest
from pyoxigraph import RdfFormat, serialize
from support.stores import EX
from support.validation import ValidatingBroker, parse_turtle

from triplewire.broker.errors import ValidationFailed
from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite

SHAPES = """:Address sh:targetObjectsOf :address ;
        sh:property [ sh:path :zip ; sh:minCount 1 ; sh:maxCount 1 ] ;
        sh:property [ sh:path ( :city :name ) ; sh:datatype xsd:string ] .
    :Owner sh:targetSubjectsOf :owner ; sh:property [ sh:path :owner ; sh:nodeKind sh:IRI ] .
    :Note sh:targetClass :Note ; sh:property [ sh:path :text ; sh:minCount 1 ] ."""
DOCUMENT = """:s :address [ :street "x" ] ; :owner [], <<( [] :is 1 )>> . :t :address [ :zip 1 ; :city [ :name 5 ] ] .
    :u :site [ :address [] ] . [] a :Note ."""


def put(broker, graph, turtle):
    triples = serialize(parse_turtle(turtle), format=RdfFormat.N_TRIPLES).decode()
    broker.execute(GraphStoreWrite(GraphStoreOperation.REPLACE, graph, triples))


@contextlib.contextmanager
def start_refusing(directory, graph, document):
    store = {"data": str(directory / "data")}
    with ValidatingBroker(directory, SHAPES, store=store) as broker:
        put(broker, graph, document)
    with ValidatingBroker(directory, SHAPES, {"graphs": ["*"], "refuse": True}, store=store) as broker:
        yield broker


@pytest.mark.parametrize("graph", [None, f"{EX}g"])
def test_old_violations_on_blank_nodes_do_not_block_a_put_but_new_ones_do(tmp_path, graph):
    with start_refusing(tmp_path, graph, DOCUMENT) as broker:
        for document in DOCUMENT, DOCUMENT.replace('"x"', '"y"'):
            put(broker, graph, document)
            assert broker.health["violations"] == 6
        for document in (
            DOCUMENT + ":s :address [] .",
            DOCUMENT + "[] a :Note .",
            DOCUMENT.replace(":name 5", ":name 6"),
            DOCUMENT.replace(':street "x"', ":zip 1, 2"),
            DOCUMENT.replace(':street "x"', ":zip 1").replace(":zip 1 ; :city", ":city"),
            DOCUMENT.replace(":u :site", ":v :site"),
        ):
            with pytest.raises(ValidationFailed) as refusal:
                put(broker, graph, document)
            assert len(refusal.value.results) == 1, document


def test_violation_cannot_move_between_stored_blank_nodes(tmp_path):
    document = ":s :address [ :street 'x' ; :zip 1, 2 ], [ :street 'y' ; :zip 3 ] ."
    with start_refusing(tmp_path, None, document) as broker, pytest.raises(ValidationFailed):
        broker.update("DELETE { ?x :zip 2 } INSERT { ?y :zip 4 } WHERE { ?x :street 'x' . ?y :street 'y' }")
