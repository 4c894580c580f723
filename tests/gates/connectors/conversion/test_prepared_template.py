"""A prepared template builds the text that its profile builds, and operations that mean the same as that text."""

from __future__ import annotations

from datetime import UTC, datetime
from decimal import Decimal
from random import Random

import pytest

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.dataset.writes.delta_writer import write_delta
from triplewire.broker.errors import BrokerError
from triplewire.broker.model import Update
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.update.combined import combine_updates
from triplewire.broker.update.planners import build_update_planners
from triplewire.broker.update.prepared import PreparedUpdatePlanner
from triplewire.broker.update.split import SplitUpdateText
from triplewire.broker.values.namespaces import XSD
from triplewire.gates.connectors.conversion.prepared_template import PreparedTemplate
from triplewire.jsap.profile import Profile

BINDINGS = {"s": {"type": "uri"}, "v": {}, "n": {"datatype": "xsd:decimal", "value": "07.50"}}
# For each variable, its usual values, and rare ones that are invalid or are no plain term.
VALUES = {
    "s": (
        ["urn:a", "e:b", "<urn:c>"],
        ["a", "urn:a b", "urn:x/../a", "UNDEF", None, 1, {"value": 1, "type": "literal"}],
    ),
    "v": (
        ["a", '" } ; #\n', 1, True, Decimal("1.50"), datetime(2026, 1, 1, tzinfo=UTC), {"type": "uri", "value": "e:a"}],
        ["\x01", "\ud800", [1, 2], {"type": "bnode", "value": "b"}, None],
    ),
    "n": ([Decimal("1.0"), Decimal("1.00"), 2, "2.5", None, Decimal("1e30")], ["warm", True]),
}
UPDATES = [
    "DELETE { ?s e:v ?old } INSERT { ?s e:v ?v;e:n ?n } WHERE { OPTIONAL { ?s e:v ?old } }",
    "# ?s\nWITH e:g DELETE WHERE { ?s e:n ?old } ; INSERT DATA { GRAPH ?s { ?s e:n ?n , '?v'@en ; e:v ?v } } ;",
    "PREFIX f: <urn:f:> INSERT { ?s ?p ?n , ?v } WHERE { VALUES ?p { f:a f:b } ?s e:v ?v }",
]


def create_profile(sparql, **members):
    entry = {"sparql": sparql, "forcedBindings": BINDINGS, **members}
    return Profile.of({"namespaces": {"e": "urn:", "xsd": XSD}, "updates": {"u": entry}})


@pytest.mark.slow
@pytest.mark.parametrize("sparql", UPDATES)
def test_filled_template_equals_the_update_of_the_profile(sparql):
    rng, profile, store = Random(1), create_profile(sparql), OxigraphStore()
    store.update("INSERT DATA { <urn:a> <urn:v> 1 , 'a' }")
    template = PreparedTemplate(profile, "u")
    prepared = PreparedUpdatePlanner(SparqlConfig(), LimitsConfig())
    general = build_update_planners(SparqlConfig(), LimitsConfig())[-1]
    accepted_count = 0
    for _ in range(60):
        updates = []
        for _ in range(rng.randint(1, 4)):
            values = {name: rng.choice(choices[rng.random() < 0.1]) for name, choices in VALUES.items()}
            if (text := template.fill(values)) is not None:
                assert text == profile.update("u", values).sparql
                updates.append(Update(text))
        if not updates:
            continue
        update = combine_updates(updates)
        assert isinstance(update.sparql, SplitUpdateText)
        delta = prepared.compute_delta(store, update)
        try:
            expected = general.compute_delta(store, Update(str(update.sparql)))
        except BrokerError:
            assert delta is None
            continue
        assert delta in (None, expected)
        accepted_count += delta is not None
        write_delta(store, expected)
    assert accepted_count > 45


def test_each_combined_update_has_its_own_blank_nodes_and_keeps_its_strings():
    template = PreparedTemplate(create_profile("INSERT DATA { _:b e:of ?s . _:b e:v ?v ; e:n ?n }"), "u")
    update = combine_updates([Update(template.fill({"s": "e:a", "v": value, "n": 1})) for value in ("a", "_:b", "a")])
    *_, prepared, general = build_update_planners(SparqlConfig(), LimitsConfig())
    for planner in (prepared, general):
        quads = planner.compute_delta(OxigraphStore(), update).inserted
        assert len({quad.subject for quad in quads}) == 3
        assert sorted(quad.object.value for quad in quads if quad.predicate.value == "urn:v") == ["_:b", "a", "a"]


def test_combination_with_a_plain_text_is_a_plain_text():
    profile = create_profile(UPDATES[0])
    split = Update(PreparedTemplate(profile, "u").fill({"s": "urn:a", "v": "a", "n": 1}))
    update = combine_updates([split, profile.update("u", s="urn:b", v="b")])
    delta = PreparedUpdatePlanner(SparqlConfig(), LimitsConfig()).compute_delta(OxigraphStore(), update)
    assert {quad.subject.value for quad in delta.inserted} == {"urn:a", "urn:b"}


@pytest.mark.parametrize(
    "profile",
    [
        create_profile("INSERT { ?s e:v ?n } WHERE { FILTER(BOUND(?v)) }"),
        create_profile("INSERT { ?s e:v ?x } WHERE { VALUES ?x { ?v ?n } }"),
        create_profile("INSERT DATA { e:a e:v ?v , ?n , '1'^^?s }"),
        create_profile(UPDATES[0], graphs={"using-graph-uri": "urn:g"}),
    ],
)
def test_update_whose_variables_are_not_plain_terms_is_not_prepared(profile):
    with pytest.raises(ValueError, match=r"variable|dataset|term"):
        PreparedTemplate(profile, "u")
