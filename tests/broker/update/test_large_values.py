"""An update whose VALUES block is so large that it is evaluated in batches."""

from __future__ import annotations

from contextlib import closing

from support.stores import embedded

from triplewire.broker.model import Query, Update


def test_store_without_reader_processes_applies_every_row():
    rows = " ".join(f"<urn:{'long' * 100}:{index}>" for index in range(700))
    where = f"VALUES ?v {{ {rows} }} FILTER NOT EXISTS {{ ?x ?y ?v }}"
    with closing(embedded(isolation="thread")) as store:
        store.apply_update(Update(f"INSERT {{ ?v <urn:p> 1 }} WHERE {{ {where} }}"))
        assert len(store.evaluate(Query("SELECT * { ?v <urn:p> 1 }")).rows) == 700
