"""A comparison with LANG finds the tag as it was inserted, although the store keeps it in lowercase."""

from __future__ import annotations

import pytest
from support.clocked import ManualClockCore

VALUES_BY_CONDITION = {
    'LANG(?label) = "en-GB"': ["Lift"],
    "('en-US') = lang(?label)": ["Elevator"],
    'LANG(?label) NOT IN ("en-GB", "DE")': ["Elevator"],
    'LANG(?label) = "de" || STR(?label) = "Lift"': ["Aufzug", "Lift"],
    'STR(LANG(?label)) = "en-GB"': ["Lift"],
    'STR(LANG(?label)) != "en-GB"': ["Aufzug", "Elevator"],
    'UCASE(LANG(?label)) = "DE"': ["Aufzug"],
}


@pytest.mark.parametrize("padding", ["", " " * 5000], ids=["with a shape", "without a shape"])
@pytest.mark.parametrize(("condition", "values"), VALUES_BY_CONDITION.items())
def test_compared_tag_counts_in_any_case(condition, values, padding):
    core = ManualClockCore()
    where = f"{{ :a :label ?label {padding} FILTER({condition}) }}"
    subscription = core.subscribe(f"SELECT ?label {where}")
    copies = core.subscribe("SELECT ?label { :b :label ?label }")
    core.update('INSERT DATA { :a :label "Lift"@en-GB, "Elevator"@en-US, "Aufzug"@de }')
    core.update(f"INSERT {{ :b :label ?label }} WHERE {where}")
    assert sorted(label.value for (label,) in subscription.bag.elements()) == values
    assert subscription.bag == core.fresh(subscription.query) == copies.bag
