"""The analysis is sound for random data, queries and deltas, as checked against Oxigraph.

Each example is a query, a few datasets, and many small exact deltas for each. `COVERAGE_COUNTS` records how many
examples of each kind were seen.
"""

from __future__ import annotations

import random
import re
from collections import Counter
from dataclasses import dataclass, field, replace

import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st
from pyoxigraph import (
    BlankNode,
    DefaultGraph,
    Literal,
    NamedNode,
    Quad,
    QueryBoolean,
    QuerySolutions,
    RdfFormat,
    Store,
    Triple,
    parse,
)
from support.examples import examples
from support.join_plans import invent
from support.plans import find_key_values, is_affected_by
from support.sparql_strategies import (
    PROLOGUE,
    groups,
    iris,
    literals,
    objects,
    one_of_weighted,
    predicates,
    projections,
    queries,
    variables,
)
from w3c.manifests import cases, path_of

from triplewire.broker.model import Bindings, QuadDelta, Query, QueryForm
from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.spu.analysis import analyze_query
from triplewire.spu.units.construct_template import StableBlankNodeConstruct

pytestmark = pytest.mark.slow

EX = "http://example.org/"
XSD = "http://www.w3.org/2001/XMLSchema#"
SUBJECTS = [*(NamedNode(EX + name) for name in "abc"), BlankNode("m"), BlankNode("n")]
PREDICATES = [NamedNode(EX + name) for name in "pqr"]
OBJECTS = [
    *SUBJECTS,
    Literal("1", datatype=NamedNode(XSD + "integer")),
    Literal("2", datatype=NamedNode(XSD + "integer")),
    Literal("1.5", datatype=NamedNode(XSD + "decimal")),
    Literal("x"),
    Literal("y", language="en"),
    Triple(SUBJECTS[0], PREDICATES[0], SUBJECTS[1]),
]
GRAPHS = [NamedNode(EX + "g"), NamedNode(EX + "h")]
ALL_QUADS = [
    Quad(s, p, o, g)
    for s in SUBJECTS
    for p in PREDICATES
    for o in OBJECTS
    for g in (DefaultGraph(), DefaultGraph(), *GRAPHS)
]
# A subset of the quads in which nearly all of them join with each other.
DENSE_QUADS = [
    quad
    for quad in dict.fromkeys(ALL_QUADS)
    if quad.subject in {SUBJECTS[0], SUBJECTS[1], SUBJECTS[3]}
    and quad.object in {SUBJECTS[0], SUBJECTS[1], SUBJECTS[3], OBJECTS[5], OBJECTS[8], OBJECTS[10]}
    and quad.graph_name != GRAPHS[1]
]
COVERAGE_COUNTS: Counter[str] = Counter()


class OxigraphFailure(Exception):
    """Oxigraph cannot evaluate the unmodified query on this data."""


@dataclass
class SmallDataset:
    """A small dataset in a plain Oxigraph store, with the options for querying it."""

    quads: set[Quad]
    graphs: set[NamedNode]
    base_iri: str = EX
    union: bool = False
    store: Store = field(init=False)
    stable: dict = field(default_factory=dict)

    def __post_init__(self):
        self.store = Store()
        self.store.extend(self.quads)
        for graph in self.graphs:
            self.store.add_graph(graph)
        self.graphs = set(self.store.named_graphs())
        self.quads = set(self.store)  # in the store's canonical form

    def write(self, delta: QuadDelta):
        for quad in delta.deleted:
            self.store.remove(quad)
        for graph in delta.dropped_graphs:
            self.store.remove_graph(graph)
        for graph in delta.created_graphs:
            self.store.add_graph(graph)
        self.store.extend(delta.inserted)

    def options(self, query: Query):
        options = {"base_iri": self.base_iri}
        if query.default_graphs or query.named_graphs:
            options["default_graph"] = [NamedNode(graph) for graph in query.default_graphs]
            options["named_graphs"] = [NamedNode(graph) for graph in query.named_graphs]
        elif self.union and " FROM " not in query.sparql:  # as in the store, FROM takes precedence
            options["use_default_graph_as_union"] = True
        return options

    def evaluate(self, query: Query, values: str = "", **options) -> Bindings:
        try:
            return self.restricted(query, values, **options)
        except RuntimeError as error:
            if "not a valid RDF 1.2 term" in str(error):
                raise OxigraphFailure from error
            raise

    def translate(self, query: Query, **options):
        return translate_query_for_oxigraph(query.sparql, Prologue.get_cached(self.base_iri), **options)

    def restricted(self, query: Query, values: str = "", translated=None, **more) -> Bindings:
        text = (translated or self.translate(query)).build_text(values=values)
        answer = run_translated_query(self.store, text, self.options(query) | more)
        if isinstance(answer, QueryBoolean):
            return Bindings(("boolean",), ((Literal(bool(answer)),),))
        if isinstance(answer, QuerySolutions):
            names = tuple(variable.value for variable in answer.variables)
            return Bindings(names, tuple(tuple(row) for row in answer))
        return Bindings(("s", "p", "o"), tuple({(t.subject, t.predicate, t.object) for t in answer}))

    def bag(self, query: Query):
        if query not in self.stable:
            self.stable[query] = StableBlankNodeConstruct.from_query(query)
        stable = self.stable[query]
        return (stable.evaluate(self) if stable else self.evaluate(query)).bag()

    def random_delta(self, rng: random.Random, pool) -> QuadDelta:
        """Return a small random delta that is exact for the current data."""
        kind = rng.random()
        if kind < 0.06 and self.graphs:
            graph = rng.choice(sorted(self.graphs, key=str))
            deleted_quads = frozenset(quad for quad in self.store if quad.graph_name == graph)
            return QuadDelta(frozenset(), deleted_quads, frozenset(), frozenset({graph}))
        if kind < 0.1:
            return QuadDelta(frozenset(), frozenset(), frozenset(GRAPHS) - self.graphs)
        stored = sorted(self.store, key=str)
        deleted = set(rng.sample(stored, min(len(stored), rng.choice([0, 1, 1, 2]))))
        inserted = set(rng.sample(pool, min(len(pool), rng.choice([0, 1, 1, 2])))) - set(stored)
        return QuadDelta(frozenset(inserted), frozenset(deleted))

    def undo(self, delta: QuadDelta):
        for quad in delta.inserted:
            self.store.remove(quad)
        for graph in set(self.store.named_graphs()) - self.graphs:
            self.store.remove_graph(graph)
        for graph in delta.dropped_graphs:
            self.store.add_graph(graph)
        self.store.extend(delta.deleted)


def add_key_columns(analysis, keys) -> Query:
    """Return a SELECT query with those of `keys` as further columns that it does not have yet."""
    missing = " ".join(str(key) for key in keys if key not in analysis.projected_variables)
    start = re.compile(r"\bSELECT\s+(DISTINCT\s+)?", re.IGNORECASE)
    return replace(analysis.query, sparql=start.sub(rf"\g<0>{missing} ", analysis.query.sparql, count=1))


def check_query(dataset: SmallDataset, query: Query, rng: random.Random, deltas: int, pool=ALL_QUADS):
    """Check all guarantees of the analysis for one query, applying and undoing random deltas."""
    analysis = analyze_query(query, dataset.base_iri, {}, union_default_graph=dataset.union)
    COVERAGE_COUNTS["queries"] += 1
    COVERAGE_COUNTS["queries not understood"] += analysis._shape_analysis is None
    COVERAGE_COUNTS["queries full"] += bool(analysis.full_evaluation_reasons)
    try:
        before = dataset.bag(query)
    except RuntimeError:
        return  # the query uses a function that the store lacks
    select = not analysis.full_evaluation_reasons and analysis.form is QueryForm.SELECT
    for _ in range(deltas):
        delta = dataset.random_delta(rng, pool)
        key_values = list(find_key_values(analysis, delta))
        keyed = select and key_values and all(key_values)
        names = tuple(dict.fromkeys(name for keys in key_values for name in keys)) if keyed else ()
        wide = add_key_columns(analysis, names)
        wide_before = dataset.evaluate(wide) if keyed else None
        dataset.write(delta)
        try:
            after = dataset.bag(query)
            wide_after = dataset.evaluate(wide) if keyed else None
            COVERAGE_COUNTS["pairs"] += 1
            COVERAGE_COUNTS["pairs changed"] += before != after
            COVERAGE_COUNTS["pairs touched"] += is_affected_by(analysis, delta)
            COVERAGE_COUNTS["pairs keyed"] += bool(keyed)
            if before != after:
                assert is_affected_by(analysis, delta), f"untouched, and changed: {query}\n{delta}\n{analysis}"
            if keyed:
                check_keys(analysis, key_values, wide_before, wide_after, query, delta)
                check_keyed_evaluation(dataset, analysis, key_values, rng, query)
        finally:
            dataset.undo(delta)


def check_keys(analysis, key_values, before: Bindings, after: Bindings, query, delta):  # noqa: PLR0917 - the comparison needs all six
    """Check that every changed row agrees with the key values of some changed quad."""
    assert before.vars == after.vars
    column_indexes = {name: index for index, name in enumerate(before.vars)}
    was, now = before.bag(), after.bag()
    wanted = [{column_indexes[key.value]: term for key, term in keys.items()} for keys in key_values]
    for row in (was - now) + (now - was):
        agrees = any(all(row[index] == term for index, term in keys.items()) for keys in wanted)
        assert agrees, f"{row} changed: {query}\n{delta}\n{key_values}"


def count_rows(results: Bindings, names) -> Counter:
    """Count rows with their columns in the order of `names`. Reordered joins change the order of `SELECT *`."""
    positions = list(map(results.vars.index, names))
    return Counter(tuple(row[position] for position in positions) for row in results.rows)


def check_keyed_evaluation(dataset: SmallDataset, analysis, key_values, rng, query):
    """Check that substituting key values returns exactly the rows that have those values."""
    keys = rng.choice(key_values)
    wide = add_key_columns(analysis, tuple(keys))
    full, some = dataset.evaluate(wide), dataset.restricted(wide, substitutions=keys)
    column_indexes = [(full.vars.index(key.value), term) for key, term in keys.items()]
    expected = Counter(row for row in full.rows if all(row[index] == term for index, term in column_indexes))
    COVERAGE_COUNTS["restricted evaluations"] += 1
    COVERAGE_COUNTS["restricted evaluations with rows"] += bool(expected)
    assert some.vars == full.vars
    assert some.bag() == expected, f"{keys}: {wide.sparql}"
    given = frozenset(key.value for key in keys)
    planned = dataset.translate(wide, given=given, find_figures=rng.choice([None, invent(rng)]))
    substituted = dataset.restricted(wide, translated=planned, substitutions=keys)
    assert count_rows(substituted, full.vars) == expected, planned
    if (
        planned.accepts_values_block
        and keys
        and not any(isinstance(term, BlankNode | Triple) for term in keys.values())
    ):
        values = f" VALUES ({' '.join(map(str, keys))}) {{ ({' '.join(map(str, keys.values()))}) }} "
        COVERAGE_COUNTS["said as VALUES"] += 1
        assert count_rows(dataset.evaluate(wide, values, translated=planned), full.vars) == expected, (values, planned)


# --- queries beyond those of support.sparql_strategies -----------------------------------------------------------

small = groups(1)
deep = groups(2)
full_iris = iris.map(lambda name: f"<{EX}{name[1:]}>")
terms = st.one_of(full_iris, literals)
ends = st.one_of(variables, variables, full_iris)
closures = st.sampled_from(
    [":p*", ":p+", ":p?", "(:p/:q)*", "(:p|^:q)+", "!(:p|^:q)", "!^:p", "^(:p/:q)", ":p*/:q", "(:p?)+"]
)
comparisons = st.sampled_from(["<", "<=", ">", ">=", "=", "!="])
parts = st.one_of(
    st.builds("{} {} {} .".format, ends, predicates, terms),
    st.builds("{} {} {} .".format, full_iris, predicates, variables),
    st.builds("{} {} {} .".format, ends, closures, ends),
    st.builds("{} {} [ {} {} ; {} {} ] .".format, variables, predicates, predicates, variables, predicates, terms),
    st.builds("_:b {} {} ; {} {} .".format, predicates, variables, predicates, variables),
    st.builds("[] {} {} , {} .".format, predicates, variables, terms),
    st.builds("{} {} <<( {} {} {} )>> .".format, variables, predicates, variables, predicates, variables),
    st.just("?s :p <<( :a :p :b )>> ."),
    st.builds("GRAPH {} {{ {} }}".format, st.sampled_from(["?g", "?s", ":g", f"<{EX}h>"]), small),
    st.builds("GRAPH {} {{ }}".format, st.sampled_from(["?g", "?s", ":g", f"<{EX}h>"])),
    st.builds("GRAPH ?g {{ {} OPTIONAL {{ {} }} }}".format, small, small),
    st.builds("GRAPH ?g {{ {} MINUS {{ {} }} }}".format, small, small),
    st.builds("GRAPH ?s {{ {} GRAPH :h {{ {} }} }}".format, small, small),
    st.builds("OPTIONAL {{ {} OPTIONAL {{ {} }} }}".format, small, small),
    st.builds("OPTIONAL {{ {} FILTER({} = {}) }}".format, small, variables, variables),
    st.builds("OPTIONAL {{ {} FILTER NOT EXISTS {{ {} }} }}".format, small, small),
    st.builds("MINUS {{ {} OPTIONAL {{ {} }} }}".format, small, small),
    st.builds("MINUS {{ {{ {} }} UNION {{ {} }} }}".format, small, small),
    st.builds("FILTER(EXISTS {{ {} }} || {} = {})".format, small, variables, terms),
    st.builds("FILTER NOT EXISTS {{ {} MINUS {{ {} }} }}".format, small, small),
    st.builds("FILTER EXISTS {{ {} FILTER({} != {}) }}".format, small, variables, variables),
    st.builds("BIND(EXISTS {{ {} }} AS ?e{})".format, small, st.integers(1, 999)),
    st.builds("BIND({} AS ?e{})".format, terms, st.integers(1, 999)),
    st.builds("FILTER({} {} {})".format, variables, comparisons, st.sampled_from(["1", "1.5", "-2", "1e0"])),
    st.builds("FILTER(({}) && 2 {} {}) .".format, st.just("?o >= 1"), comparisons, variables),
    st.builds("VALUES ({} ?w) {{ (UNDEF {}) ({} UNDEF) }}".format, variables, terms, terms),
    st.builds("{{ SELECT {} {{ {} }} LIMIT 1 }}".format, variables, small),
    st.builds("{{ SELECT ?s (COUNT(*) AS ?n{}) {{ {} }} GROUP BY ?s }}".format, st.integers(1, 999), small),
    st.builds("{{ SELECT (COUNT(*) AS ?n{}) {{ {} }} }}".format, st.integers(1, 999), small),
    st.builds("{{ SELECT DISTINCT ?s ?o {{ {} }} }}".format, deep),
    st.builds("{{ SELECT (?s AS ?x) ?o {{ {} }} }}".format, small),
    st.builds("{{ {{ {} }} UNION {{ {} }} UNION {{ {} }} }}".format, small, small, small),
    small,
    deep,
)
bodies = st.lists(parts, min_size=1, max_size=4).map(" ".join)
simple = st.one_of(
    st.builds("{} {} {} .".format, ends, predicates, st.one_of(variables, objects, full_iris)),
    st.builds("OPTIONAL {{ {} {} {} }}".format, variables, predicates, variables),
    st.builds("MINUS {{ {} {} {} }}".format, variables, predicates, st.one_of(variables, terms)),
    st.builds("FILTER NOT EXISTS {{ {} {} {} }}".format, variables, predicates, st.one_of(variables, terms)),
    st.builds("{{ {} {} {} }}".format, variables, predicates, terms),
    st.builds("GRAPH ?g {{ {} {} {} }}".format, variables, predicates, terms),
    st.builds("{} {}/{} {} .".format, ends, predicates, predicates, ends),
    st.builds(
        "{{ {} {} {} }} UNION {{ {} {} {} }}".format,
        variables,
        predicates,
        terms,
        variables,
        predicates,
        variables,
    ),
)
plain = st.lists(simple, min_size=1, max_size=4).map(" ".join)
first = st.sampled_from(["?s :p ?o .", "?s :q ?o .", "?s ?p ?o .", "GRAPH ?g { ?s :p ?o }", "?s :p ?o ; :q ?x ."])
easy = st.builds("{} {}".format, first, st.lists(st.one_of(simple, parts), max_size=1).map(" ".join))
wheres = st.one_of(bodies, plain, easy, easy, easy)
more = st.one_of(
    st.builds("SELECT * {{ {} }}".format, wheres),
    st.builds("SELECT {} {{ {} }}".format, projections, wheres),
    st.builds("SELECT DISTINCT {} {{ {} }}".format, projections, wheres),
    st.builds("SELECT REDUCED {} {{ {} }}".format, projections, wheres),
    st.builds("SELECT {} ({} AS ?column) {{ {} }} ORDER BY ?column".format, projections, terms, wheres),
    st.builds("SELECT {} (EXISTS {{ {} }} AS ?column) {{ {} }}".format, projections, small, wheres),
    st.builds("SELECT ?s (COUNT(?o) AS ?n) {{ {} }} GROUP BY ?s ORDER BY DESC(?n)".format, wheres),
    st.builds("SELECT ?s ?x (COUNT(*) AS ?n) {{ {} }} GROUP BY ?s ?x".format, wheres),
    st.builds("SELECT (COUNT(*) AS ?n) {{ {} }} GROUP BY ?s (STR(?o) AS ?t)".format, wheres),
    st.builds("SELECT ?s {{ {} }} GROUP BY ?s HAVING EXISTS {{ {} }}".format, wheres, small),
    st.builds("SELECT ?s {{ {} }} GROUP BY ?s HAVING (COUNT(*) > 1)".format, wheres),
    st.builds(
        "SELECT * {{ {} }} VALUES ({} ?o) {{ ({} UNDEF) (UNDEF {}) }}".format,
        wheres,
        st.sampled_from(["?s", "?x"]),
        terms,
        terms,
    ),
    st.builds("SELECT {} FROM :g FROM :h FROM NAMED :h {{ {} }}".format, projections, wheres),
    st.builds("SELECT {} FROM NAMED :g {{ {} }}".format, projections, wheres),
    st.builds(
        "SELECT {} {{ {} FILTER(?o {} {}) {} }}".format,
        st.one_of(projections, st.just("DISTINCT ?s ?o"), st.just("DISTINCT ?s")),
        first,
        comparisons,
        st.sampled_from(["1", "1.5", "-2", "1e0"]),
        st.one_of(simple, st.just("")),
    ),
    st.builds("ASK {{ {} FILTER(1.5 {} ?o && ?o < 2) }}".format, first, comparisons),
    st.builds("ASK {{ {} }}".format, wheres),
    st.builds("ASK {{ {} {} {} }}".format, full_iris, predicates, terms),
    st.builds("CONSTRUCT {{ ?s :made ?o . ?o :of :a }} {{ {} }}".format, wheres),
    st.builds("CONSTRUCT WHERE {{ ?s {} ?o . ?o ?p {} }}".format, predicates, terms),
    st.builds("DESCRIBE {} {}".format, iris, iris),
    st.builds("DESCRIBE ?s {} {{ {} }}".format, iris, wheres),
    st.builds("DESCRIBE * {{ {} }}".format, wheres),
).map(PROLOGUE.__add__)
datasets = one_of_weighted(
    (8, st.just(((), ()))),
    (1, st.sampled_from([((EX + "g",), ()), ((EX + "g", EX + "h"), (EX + "g",)), ((), (EX + "h",))])),
)
RELAXED = settings(
    deadline=None,
    max_examples=examples(1500),
    suppress_health_check=list(HealthCheck),
)


@RELAXED
@given(st.one_of(queries, more, more, more), datasets, st.booleans(), st.integers(0, 2**32))
@example("SELECT ?s FROM :g FROM :h FROM NAMED :h { ?s :p ?o . ?s :p <<( ?o :p ?s )>> . }", ((), ()), False, 1)
@example(
    PROLOGUE
    + (
        "SELECT * { ?s :q ?o . { SELECT ?s (COUNT(*) AS ?n1) { ?o :p ?o . { ?s :p ?s . } UNION { ?o :p ?o . } } "
        "GROUP BY ?s } }"
    ),
    ((), ()),
    False,
    0,
)
@example(PROLOGUE + "SELECT ?s { ?s :p ?o FILTER(?o >= 1.5) }", ((), ()), False, 0)
@example(PROLOGUE + "ASK { ?s :q ?o FILTER(1 < ?o && ?o <= 2) }", ((), ()), False, 0)
def check_random_queries(text, dataset, union, seed):
    """Check patterns, keys and evaluation by key on random data."""
    rng = random.Random(seed)
    query = Query(text, *dataset)
    union = union and rng.random() < 0.3
    try:
        Store().query(text)
    except SyntaxError:
        COVERAGE_COUNTS["refused"] += 1
        return
    for pool, sizes in ((ALL_QUADS, [2, 8, 16, 40]), (DENSE_QUADS, [10, 20]), (DENSE_QUADS, [30, 50])):
        quads = set(rng.sample(pool, rng.choice(sizes)))
        world = SmallDataset(quads, {graph for graph in GRAPHS if rng.random() < 0.3}, union=union)
        try:
            check_query(world, query, rng, 7, pool)
        except OxigraphFailure:
            # A bug in Oxigraph: a join puts a literal in the subject position of a triple term.
            COVERAGE_COUNTS["unanswerable"] += 1


@pytest.mark.hypothesis
@pytest.mark.timeout(600)
def test_analysis_of_random_queries_never_misses_a_result_row_that_an_update_changes():
    COVERAGE_COUNTS.clear()
    check_random_queries()
    print(dict(COVERAGE_COUNTS))
    assert COVERAGE_COUNTS["pairs"] >= examples(20_000)
    assert COVERAGE_COUNTS["pairs changed"] >= examples(1_000)
    assert COVERAGE_COUNTS["pairs keyed"] >= examples(1_000)
    assert COVERAGE_COUNTS["restricted evaluations with rows"] >= examples(300)
    assert COVERAGE_COUNTS["said as VALUES"] >= examples(300)


# --- the W3C's queries --------------------------------------------------------------------------------------------

CASES = [case for case in cases("QueryEvaluationTest", "CSVResultFormatTest") if "/service/" not in case.name]


def load_case_dataset(case) -> SmallDataset:
    quads = set()
    for file in case.data.default:
        quads |= _read_quads(file, DefaultGraph())
    for name, file in case.data.named:
        quads |= _read_quads(file, NamedNode(name))
    return SmallDataset(quads, {NamedNode(name) for name, _ in case.data.named}, base_iri=case.sparql)


def _read_quads(file, graph):
    formats = {
        ".ttl": RdfFormat.TURTLE,
        ".nt": RdfFormat.N_TRIPLES,
        ".rdf": RdfFormat.RDF_XML,
        ".n3": RdfFormat.N3,
    }
    path = path_of(file)
    return {
        Quad(quad.subject, quad.predicate, quad.object, graph)
        for quad in parse(path=path, format=formats.get(path.suffix, RdfFormat.TURTLE), base_iri=file)
    }


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
@pytest.mark.needs_data("w3c")
def test_analysis_of_w3c_queries_never_misses_a_result_row_that_an_update_changes(case):
    dataset = load_case_dataset(case)
    query = Query(case.text)
    dataset.bag(query)  # fail here, because `check_query` skips a query that the store cannot evaluate
    rng = random.Random(case.name)
    stored = sorted(dataset.quads, key=str) or ALL_QUADS
    mixed = [rng.choices(stored, k=4) for _ in range(60)]
    pool = sorted({Quad(a.subject, b.predicate, c.object, d.graph_name) for a, b, c, d in mixed}, key=str)
    check_query(dataset, query, rng, 12, pool)


@pytest.mark.needs_data("w3c")
def test_analysis_can_parse_and_analyze_every_w3c_evaluation_query():
    assert CASES
    assert [
        case.name for case in CASES if analyze_query(Query(case.text), case.sparql, {})._shape_analysis is None
    ] == []
