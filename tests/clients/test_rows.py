"""Tests of `Row`."""

from __future__ import annotations

import copy
import pickle

import pytest
from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Bindings
from triplewire.clients.rows import Row, results_to_rows

ROW = Row(("room", "t", "limit"), (NamedNode("urn:r"), Literal(21), None))


def test_values_are_accessible_by_attribute_and_by_key():
    assert (ROW.room, ROW["t"], ROW.limit) == ("urn:r", 21, None)
    assert dict(ROW) == ROW == {"room": "urn:r", "t": 21, "limit": None}
    assert ROW.terms == {"room": NamedNode("urn:r"), "t": Literal(21)}
    assert repr(ROW) == "Row(room=Iri('urn:r'), t=21, limit=None)"
    assert "limit" in dir(ROW)


def test_misspelled_variable_raises_with_suggestion():
    with pytest.raises(AttributeError, match=r"\?rom .*room"):
        _ = ROW.rom
    with pytest.raises(KeyError):
        _ = ROW["rom"]


def test_rows_can_be_hashed_copied_and_pickled():
    assert copy.deepcopy(ROW) == pickle.loads(pickle.dumps(ROW)) == ROW
    assert len({ROW, copy.copy(ROW), Row(("t",), (Literal(21),)), Row(("t",), (Literal(21.0),))}) == 3


def test_results_convert_to_rows_in_order():
    assert results_to_rows(Bindings(("n",), ((Literal(2),), (Literal(1),)))) == [{"n": 2}, {"n": 1}]
