"""On the queries and data of the W3C test suites, every subscription gets exactly the changes that `NaiveSpu` computes.

Each dataset is loaded into a core. The test subscribes to the dataset's queries, to others from the same folder, and to
variants with other constants. It then applies random updates that are built from their terms.

    TRIPLEWIRE_PAIRS=1000000 pytest -s tests/spu/test_w3c_equivalence.py    compare this many pairs of query
        and update
    TRIPLEWIRE_SEED=7                                                       use other updates; the default is 0
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import count
from random import Random

import pytest
from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad, RdfFormat, parse
from support.choice_oracles import has_choice_without_oracle
from support.equivalence import (
    CheckedCore,
    CoverageCounts,
    NotificationMismatch,
    Step,
    UnsubscribeStep,
    format_reproduction,
    shrink_steps,
)
from support.examples import examples
from support.random_updates import UpdateGenerator, block, find_wanted_patterns
from w3c.manifests import DatasetFiles, W3cCase, cases, path_of

from triplewire.broker.model import Query, Update
from triplewire.broker.sparql.lexer import replace_text_spans, tokens
from triplewire.spu.dataflow.unit import DataflowSpu

CASES = [case for case in cases("QueryEvaluationTest", "CSVResultFormatTest") if "/service/" not in case.name]
SHARD_COUNT = 4
SEED = int(os.environ.get("TRIPLEWIRE_SEED", "0"))
PAIRS = int(os.environ.get("TRIPLEWIRE_PAIRS", examples(60_000)))
UPDATES_PER_DATASET = 14
_PROGRESS_INTERVAL = 50_000
_MAX_QUADS = 120
_MAX_FAILURES = 3  # the test stops after collecting this many
_FORMATS = {".ttl": RdfFormat.TURTLE, ".rdf": RdfFormat.RDF_XML, ".nt": RdfFormat.N_TRIPLES}

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs_data("w3c"),
    pytest.mark.timeout(0 if "TRIPLEWIRE_PAIRS" in os.environ else 600),
]


@pytest.mark.parametrize("share", range(SHARD_COUNT))
@pytest.mark.hypothesis
def test_notifications_agree_with_full_reevaluation_on_w3c_queries_and_data(share):
    tally, failures = CoverageCounts(), []
    datasets = _group_cases_by_dataset()[share::SHARD_COUNT]
    next_report = _PROGRESS_INTERVAL
    for turn in count():
        for number, (data, dataset_cases) in enumerate(datasets):
            rng = Random(f"{SEED} {share} {turn} {number}")
            judged = CheckedCore(tally, union=rng.random() < 0.2)
            try:
                _run_dataset(judged, rng, data, dataset_cases)
            except NotificationMismatch:
                smaller = shrink_steps(judged.steps, union=judged.union)
                failures.append(format_reproduction(smaller, union=judged.union))
            finally:
                judged.store.close()
            if len(failures) == _MAX_FAILURES:
                break
            if tally.pairs.total() >= next_report:
                next_report += _PROGRESS_INTERVAL
                print(f"share {share}, seed {SEED}, turn {turn}: {tally.pairs.total()} pairs", flush=True)
        if failures or tally.pairs.total() >= PAIRS / SHARD_COUNT:
            break
    print(f"\nshare {share}, seed {SEED}, {turn + 1} turns\n{tally.table()}", flush=True)
    assert not failures, "\n\n".join(failures)
    assert tally.pairs.total() >= PAIRS / SHARD_COUNT
    assert tally.changed.total() > tally.pairs.total() / 20
    assert {kind.unit for kind, changed in tally.changed.items() if changed} >= {"joined", "keyed", "whole"}


def _group_cases_by_dataset() -> list[tuple[DatasetFiles, list[W3cCase]]]:
    """Return each dataset with its test cases."""
    items: dict[DatasetFiles, list[W3cCase]] = {}
    for case in CASES:
        items.setdefault(case.data, []).append(case)
    return list(items.items())


def _run_dataset(judged: CheckedCore, rng: Random, data: DatasetFiles, dataset_cases: Sequence[W3cCase]) -> None:
    quads = list(_read_quads(data))
    if len(quads) > _MAX_QUADS:
        quads = rng.sample(quads, _MAX_QUADS)
    judged.take(_build_insert(quads))
    folder = dataset_cases[0].name.rpartition("/")[0]
    others = [case for case in CASES if case.name.startswith(f"{folder}/") and case not in dataset_cases]
    chosen = rng.sample(dataset_cases, min(len(dataset_cases), 8)) + rng.sample(others, min(len(others), 4))
    queries = [query for case in chosen for query in _query_variants(case, rng, quads)]
    nodes = [quad.subject for quad in quads if isinstance(quad.subject, NamedNode)]
    if nodes:
        queries.append(Query(f"DESCRIBE {rng.choice(nodes)}"))
    named = sorted({quad.graph_name for quad in quads} - {DefaultGraph()}, key=str)
    wanted, subscribed = [], []
    for query in queries:
        analysis = judged.analyse(query)
        if analysis.nondeterminism_reasons or has_choice_without_oracle(analysis):
            continue  # its results can differ at each evaluation
        if rng.random() < 0.8 and not judged.take(query):
            continue  # the replaced constant made the query invalid
        subscribed.append(query)
        wanted += find_wanted_patterns(analysis, named)
    if not subscribed:
        return
    updates = UpdateGenerator(rng, quads, wanted)
    for _ in range(UPDATES_PER_DATASET):
        present = sorted(judged.store.dataset.store, key=str)
        judged.take(updates.any(present) if len(present) < 3 * _MAX_QUADS else Update("CLEAR ALL"))
        if rng.random() < 0.4:
            judged.take(rng.choice(subscribed))  # a late or a duplicate subscriber
        if rng.random() < 0.2 and judged.queries:
            judged.take(UnsubscribeStep(rng.choice(judged.queries)))


def _query_variants(case: W3cCase, rng: Random, quads: Sequence[Quad]) -> Iterator[Query]:
    """Yield a case's query, and variants of it with other constants."""
    text = case.based_text
    yield Query(text)
    items = list(tokens(text))
    # Replace only constants after the prologue. Some replacements still make the query invalid.
    start = next(
        (token.start_offset for token in items if token.is_keyword("SELECT", "ASK", "CONSTRUCT", "DESCRIBE")),
        len(text),
    )
    candidates = [token for token in items if token.start_offset > start and token.kind in {"iri", "pname", "number"}]
    for _ in range(2 if candidates else 0):
        changed = sorted(
            rng.sample(candidates, rng.choice([1, 1, min(2, len(candidates))])), key=lambda t: t.start_offset
        )
        yield Query(
            replace_text_spans(
                text,
                [(token.start_offset, token.end_offset, _random_constant(token.kind, rng, quads)) for token in changed],
            )
        )


def _random_constant(kind: str, rng: Random, quads: Sequence[Quad]) -> str:
    if kind == "number":
        return rng.choice(["1", "2", "01", "1.0", "2.5", "1e0", "0"])
    terms = [term for quad in quads for term in quad if isinstance(term, NamedNode)]
    return str(rng.choice([*terms, NamedNode("http://example.org/missing")]))


def _read_quads(data: DatasetFiles) -> Iterator[Quad]:
    for iri, graph in [*((iri, None) for iri in data.default), *((file, name) for name, file in data.named)]:
        path = path_of(iri)
        name = DefaultGraph() if graph is None else NamedNode(graph)
        for quad in parse(path=path, format=_FORMATS[path.suffix], base_iri=iri, rename_blank_nodes=True):
            yield Quad(quad.subject, quad.predicate, quad.object, name)


def _build_insert(quads: Sequence[Quad]) -> Update:
    """Return one update that inserts the quads, one operation per line.

    Quads with blank nodes must share an operation.
    """
    blank = [quad for quad in quads if any(isinstance(term, BlankNode) for term in quad)]
    ground = [quad for quad in quads if quad not in blank]
    lines = [f"INSERT DATA {{ {block(quad)} }} ;" for quad in ground]
    lines += [f"INSERT DATA {{ {' '.join(map(block, blank))} }} ;"] if blank else []
    return Update("\n".join(["# data", *lines]))


def test_injected_evaluation_bug_is_detected_and_shrunk_to_at_most_four_steps(monkeypatch):
    after_write = DataflowSpu.after_write

    def forgetful(self, delta, dataset):
        changes = after_write(self, delta, dataset).items()
        return {key: replace(change, removed=Counter()) for key, change in changes if change.added}

    monkeypatch.setattr(DataflowSpu, "after_write", forgetful)
    steps = _find_first_failure()
    assert len(steps) <= 4
    assert "must be" in format_reproduction(steps)


def _find_first_failure() -> list[Step]:
    """Return the shrunk steps of the first disagreement."""
    for number, (data, dataset_cases) in enumerate(_group_cases_by_dataset()):
        judged = CheckedCore()
        try:
            _run_dataset(judged, Random(number), data, dataset_cases)
        except NotificationMismatch:
            return shrink_steps(judged.steps)
    raise AssertionError("nothing disagrees")
