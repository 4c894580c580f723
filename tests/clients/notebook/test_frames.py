"""Tests of `frame` and `query`."""

import pandas as pd
import pytest
from pyoxigraph import Literal, NamedNode, Triple

from triplewire.broker.errors import BrokerRefused, ConnectionLost
from triplewire.broker.model import Bindings
from triplewire.clients import SparqlClient
from triplewire.clients.notebook import frame, query

ONE, TWO = Literal(1), Literal(2)


def test_frame_of_bindings_keeps_order_and_duplicates():
    result = frame(Bindings(("b", "a"), ((TWO, None), (ONE, NamedNode("urn:x")), (ONE, NamedNode("urn:x")))))

    assert list(result.columns) == ["b", "a"]
    assert result["b"].tolist() == [2, 1, 1]
    assert result["a"].tolist() == [pd.NA, "urn:x", "urn:x"]
    assert result.index.tolist() == [0, 1, 2]


def test_dataframe_columns_default_to_the_bound_variables_unless_columns_are_given():
    rows = [{"a": ONE}, {"b": TWO, "a": ONE}]

    assert list(frame(rows).columns) == ["a", "b"]
    given = frame(iter(rows), ["c", "b"])
    assert given["b"].tolist() == [pd.NA, 2]
    assert given["c"].isna().all()


def test_frame_of_triples_has_subject_predicate_and_object():
    result = frame([Triple(NamedNode("urn:s"), NamedNode("urn:p"), ONE)])

    assert result.to_dict("records") == [{"subject": "urn:s", "predicate": "urn:p", "object": 1}]


def test_dataframe_keeps_columns_without_rows_and_row_count_without_variables():
    assert frame(Bindings(("a",), ())).shape == (0, 1)
    assert frame(Bindings((), ((), ()))).shape == (2, 0)
    assert frame([]).shape == (0, 0)


@pytest.mark.parametrize("nonsense", [1, "SELECT", [1], [{"a": ONE}, 2]])
def test_converting_something_other_than_query_results_to_a_dataframe_raises_type_error(nonsense):
    with pytest.raises(TypeError, match=type(nonsense).__name__):
        frame(nonsense)


def test_query_returns_frame_for_each_query_form(broker):
    with SparqlClient(broker.http) as client:
        client.update("INSERT DATA { <urn:s> <urn:p> 1, 2.5 }")

    assert query(broker.http, "SELECT ?o { <urn:s> <urn:p> ?o } ORDER BY ?o")["o"].tolist() == [1.0, 2.5]
    assert query(broker.http, "ASK { <urn:s> <urn:p> 1 }")["boolean"].tolist() == [True]
    assert len(query(broker.http, "CONSTRUCT WHERE { ?s ?p ?o }")) == 2
    assert list(query(broker.http, "CONSTRUCT WHERE { ?s <urn:q> ?o }").columns) == [
        "subject",
        "predicate",
        "object",
    ]


def test_query_raises_for_refusal_and_unreachable_broker(broker):
    with pytest.raises(BrokerRefused, match="line 1"):
        query(broker.http, "SELECT nonsense")
    with pytest.raises(ConnectionLost):
        query("http://127.0.0.1:1", "ASK {}")
