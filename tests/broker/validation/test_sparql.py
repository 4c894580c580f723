"""SPARQL constraints and targets: their results, what is refused, and the reports after restarts and failures."""

from __future__ import annotations

import logging

import pytest
from pyoxigraph import Literal, NamedNode, RdfFormat, serialize
from support.automation import READER_PROCESSES, retention, triggers
from support.clocked import time_literal
from support.geometries import GEO, INSIDE, OUTSIDE, PROJECTED, YARD
from support.stores import EX
from support.validation import ValidatingBroker, parse_turtle

from triplewire.broker.errors import InvalidSetting, RequestTooLarge, ValidationFailed
from triplewire.broker.model import ClockTick, GraphStoreOperation, GraphStoreWrite, Update
from triplewire.broker.model.derived_graphs import FAILURE, PENDING, REPORT_GRAPH, DerivedKind

DECLARATION = f': sh:declare [ sh:prefix "" ; sh:namespace "{EX}" ] .\n'
NORTH, SOUTH = (DerivedKind.REPORT.name_graph(NamedNode(EX + name)) for name in ("north", "south"))
ALL_GRAPHS = {"graphs": ["*"]}


def select(query, more=""):
    return f'[ sh:prefixes : ; sh:select """{query}""" ; {more} ]'


TOO_HOT = select("SELECT $this ?value { $this :temperature ?value ; :in/:max ?max FILTER(?value > ?max) }")
HOT_SHAPE = f":Shape sh:targetClass :Sensor ; sh:sparql {TOO_HOT} ."
HOT_SENSOR = ":s a :Sensor ; :in :room ; :temperature 30 . :room :max 25"
SELECTED_SHAPE = f""":Shape sh:target {select("SELECT ?this { ?this :watt ?watt FILTER(?watt > 100) }")} ;
    sh:property [ sh:path :fuse ; sh:minCount 1 ; sh:class :Fuse ] ."""


class Broker(ValidatingBroker):
    def __init__(self, directory, shapes, validation=None, **sections):
        super().__init__(directory, DECLARATION + shapes, validation, **sections)
        self.settle()

    def send(self, text):
        """Apply an update, without any of the work that waits for a tick or for the background."""
        self.execute(Update(text))

    def change(self, text):
        self.send(text)
        self.settle()

    def read_values(self, predicate, report=REPORT_GRAPH):
        return [triple.object for triple in self.read_graph(report) if triple.predicate == predicate]

    def conforms(self, report=REPORT_GRAPH):
        (value,) = self.select(f"SELECT ?value {{ GRAPH {report} {{ {report} sh:conforms ?value }} }}")
        return value == "true"

    def list_messages(self):
        return self.select(f"SELECT ?text {{ GRAPH {REPORT_GRAPH} {{ ?result sh:resultMessage ?text }} }}")

    @property
    def problem(self):
        return self.core.status().problems["validation"]


def test_results_are_written_before_the_update_is_answered(tmp_path):
    with Broker(tmp_path, HOT_SHAPE) as broker:
        empty = broker.quads
        broker.send(f"INSERT DATA {{ {HOT_SENSOR} }}")
        assert broker.select("SELECT ?s ?t { GRAPH ?report { [] sh:focusNode ?s ; sh:value ?t } }") == ["s 30"]
        assert not broker.conforms()
        assert (broker.health["violations"], broker.read_values(PENDING)) == (1, [])
        broker.send("DELETE WHERE { ?s ?p ?o }")
        assert broker.quads == empty


@pytest.mark.slow
@pytest.mark.parametrize(
    ("query", "focus_nodes"),
    [
        ("SELECT $this { $this :p ?x }", "a a b"),
        ("SELECT DISTINCT $this { $this :p ?x }", "a b"),
        ("SELECT * { $this :q ?x }", "b"),
        ("SELECT $this { FILTER NOT EXISTS { $this :p [] } }", "c"),
        ("SELECT $this { { FILTER NOT EXISTS { $this :p [] } } UNION { $this :q [] } }", "b c"),
        ("SELECT $this { { :b :q ?x OPTIONAL { $this :p ?x BIND(1 AS ?y) } } FILTER(!BOUND(?y)) }", "b c"),
        ("SELECT $this { OPTIONAL { ?other :q ?x FILTER(?other != $this) } FILTER(!BOUND(?x)) }", "b"),
        ("SELECT $this { :b :q ?x OPTIONAL { BIND($this AS ?y) ?y :q ?x } FILTER(!BOUND(?y)) }", "a c"),
        ("SELECT $this { $this :p ?x } GROUP BY $this HAVING(COUNT(*) = 2)", "a"),
        (
            """SELECT $this { { SELECT $this (COUNT(?x) AS ?n) { OPTIONAL { $this :p ?x } } GROUP BY $this }
                FILTER(?n = 0) }""",
            "c",
        ),
        ("SELECT $this { SELECT $this { FILTER($this = :c) } }", "c"),
        ("SELECT DISTINCT $this { $this :p ?x } LIMIT 1", "a b"),
        ("SELECT $this { $this :p ?x } LIMIT 0", ""),
        ("SELECT $this { FILTER NOT EXISTS { $this :p/^:q [] FILTER(true) $this a/:sub* :A } }", "b c"),
    ],
)
def test_this_is_prebound_to_each_focus_node_once(tmp_path, query, focus_nodes):
    shapes = f":Shape sh:targetClass :A ; sh:targetNode :a, :c ; sh:sparql {select(query)} ."
    with Broker(tmp_path, shapes) as broker:
        broker.change("""INSERT DATA { :B rdfs:subClassOf :A . :a a :A, :B ; :p 1, 2 . :b a :B ; :p 1 ; :q 2 .
            :untargeted :p 1, 2 }""")
        assert [result.split()[0] for result in broker.list_results()] == focus_nodes.split()


def test_nested_property_shape_gets_its_path_and_the_values_of_its_parent(tmp_path):
    constraint = select("SELECT $this ?value { $this $PATH ?value FILTER(?value != :ok && STR(?value) != '$PATH') }")
    shapes = f""":Shape sh:targetSubjectsOf :in ;
        sh:property [ sh:path :in ;
            sh:property [ sh:path ( :on [ sh:inversePath :has ] ) ; sh:sparql {constraint} ] ] ."""
    with Broker(tmp_path, shapes) as broker:
        empty = broker.read_graph(REPORT_GRAPH)
        broker.change(
            "INSERT DATA { :s :in :room . :room :on :floor . :hall :on :floor . :ok :has :floor . :x :has :floor }"
        )
        assert broker.list_results() == ["room SPARQL x"]
        assert broker.read_values(NamedNode("urn:triplewire:pathText")) == [Literal(":on/(^:has)")]
        broker.change("DELETE DATA { :s :in :room }")
        assert set(broker.read_graph(REPORT_GRAPH)) == set(empty)


@pytest.mark.parametrize(
    ("column", "of_constraint", "of_shape", "message"),
    [
        ("", 'sh:message "{$this} has {?n}, {?other}"', 'sh:message "shape"', "s has 2, {?other}"),
        ("", "", 'sh:message "shape {?n}"', "shape 2"),
        ("('{?n}' AS ?message)", 'sh:message "constraint"', "", "{?n}"),
    ],
)
def test_message_comes_from_the_solution_the_constraint_or_the_shape(
    tmp_path, column, of_constraint, of_shape, message
):
    constraint = select(f"SELECT $this ?n {column} {{ $this :n ?n }}", of_constraint)
    with Broker(tmp_path, f":Shape sh:targetNode :s ; sh:sparql {constraint} ; {of_shape} .") as broker:
        broker.change("INSERT DATA { :s :n 2 }")
        assert broker.list_messages() == [message]


def test_severity_and_deactivation(tmp_path):
    query = "SELECT $this { FILTER BOUND($this) }"
    shapes = f"""
        :A sh:targetNode :a ; sh:severity sh:Warning ; sh:sparql {select(query)} .
        :B sh:targetNode :b ; sh:sparql {select(query, "sh:severity sh:Warning")} .
        :C sh:targetNode :c ; sh:sparql {select(query, "sh:deactivated true")} .
        :D sh:targetNode :d ; sh:deactivated true ; sh:sparql {select(query)} ;
            sh:property [ sh:path :p ; sh:sparql {select(query)} ] ."""
    with Broker(tmp_path, shapes) as broker:
        assert broker.list_results() == ["a SPARQL a", "b SPARQL b"]
        assert (broker.health["warnings"], broker.health["violations"]) == (2, 0)


@pytest.mark.slow
@pytest.mark.parametrize(
    "part",
    [
        *(
            f"sh:sparql {select(query)}"
            for query in (
                "SELECT $this { $this :p }",
                "SELECT ?x { ?x :p ?y }",
                "ASK { $this :p ?y }",
                "SELECT $this { $this undeclared:p ?y }",
                "SELECT $this { $this :p ?y FILTER(:unknown(?y)) }",
                "SELECT $this { $this :p ?y SERVICE <urn:example:service> { ?y :p ?z } }",
                "SELECT $this { GRAPH ?g { $this :p ?y } }",
                "SELECT $this FROM :secret { $this :p ?y }",
                "SELECT $this { $this :p $currentShape }",
                "SELECT $this { $this :p ?y } VALUES ?y { 1 }",
                "SELECT $this { $this :p ?y FILTER EXISTS { ?y :p ?z MINUS { ?z :p ?y } } }",
                "SELECT (?y AS $this) { ?x :p ?y }",
                "SELECT $this { { SELECT $this { $this :p ?y } LIMIT 1 } }",
                "SELECT $this { $this :p ?y } OFFSET 1",
            )
        ),
        "sh:sparql [ sh:message 'no query' ]",
        "sh:sparql 1",
        f"sh:node [ sh:sparql {TOO_HOT} ]",
        f"sh:not [ sh:property [ sh:path :p ; sh:sparql {TOO_HOT} ] ]",
        "sh:target [ a :CustomTarget ]",
        f"sh:target {select('SELECT ?this { GRAPH ?g { ?this ?p ?o } }')}",
    ],
)
def test_invalid_or_unsupported_query_stops_the_start_unless_it_may_be_skipped(tmp_path, part):
    shapes = f"{HOT_SHAPE} :Faulty sh:targetClass :Sensor ; {part} ."
    with pytest.raises(InvalidSetting, match=r"shapes\.ttl, .*:Faulty"):
        Broker(tmp_path, shapes)
    with Broker(tmp_path, shapes, {"skip_unsupported": True}) as broker:
        broker.change(f"INSERT DATA {{ {HOT_SENSOR} . :s :p 1 }}")
        assert (broker.health["results"], broker.health["queries"], broker.problem) == (1, 1, "")
        assert broker.health["skipped"] >= 1


def test_prefixes_follow_imports(tmp_path):
    shapes = """:Shape sh:targetNode :s ;
        sh:sparql [ sh:prefixes :importer ; sh:select "SELECT $this { $this :p 1 }" ] .
        :importer owl:imports : ."""
    with Broker(tmp_path, shapes) as broker:
        broker.change("INSERT DATA { :s :p 1 }")
        assert broker.list_results() == ["s SPARQL s"]
    with pytest.raises(InvalidSetting):
        Broker(tmp_path, shapes + ':importer sh:declare [ sh:prefix "" ; sh:namespace "urn:other:" ] .')


def test_start_warns_that_refuse_does_not_cover_queries(tmp_path, caplog):
    with Broker(tmp_path, HOT_SHAPE, {"refuse": True}):
        assert [r for r in caplog.records if r.levelno == logging.WARNING and "validation.refuse" in r.getMessage()]


def test_refusal_covers_only_core_constraints_of_core_targets(tmp_path):
    shapes = HOT_SHAPE + SELECTED_SHAPE.replace(":Shape", ":Fused sh:targetClass :Oven ;")
    with Broker(tmp_path, shapes, {"refuse": True}) as broker:
        broker.change(f"INSERT DATA {{ {HOT_SENSOR} . :heater :watt 500 }}")
        broker.change("INSERT DATA { :heater :fuse :wire }")
        assert broker.health["violations"] == 2
        with pytest.raises(ValidationFailed):
            broker.send("INSERT DATA { :oven a :Oven }")


def test_core_constraints_follow_a_sparql_target(tmp_path):
    with Broker(tmp_path, SELECTED_SHAPE.replace(":Shape", ":Shape sh:targetClass :Oven ;")) as broker:
        for update, expected in [
            ("INSERT DATA { :heater :watt 500, 600 . :lamp :watt 5 }", ["heater MinCount"]),
            ("INSERT DATA { :heater a :Oven }", ["heater MinCount"]),
            ("DELETE DATA { :heater a :Oven }", ["heater MinCount"]),
            ("INSERT DATA { :heater :fuse :f . :f a :Breaker }", ["heater Class f"]),
            ("INSERT DATA { :Breaker rdfs:subClassOf :Fuse }", []),
            ("DELETE DATA { :f a :Breaker }", ["heater Class f"]),
            ("DELETE WHERE { :heater :watt ?watt }", []),
        ]:
            broker.send(update)
            assert (broker.list_results(), broker.conforms()) == (expected, not expected), update


@pytest.mark.slow
def test_large_change_checks_all_selected_nodes_again(tmp_path):
    with Broker(tmp_path, SELECTED_SHAPE) as broker:
        broker.change("INSERT DATA { " + " ".join(f":h{n} :watt 500 ; :fuse :f{n} ." for n in range(2100)) + " }")
        assert (broker.health["results"], broker.read_values(PENDING)) == (2100, [])
        broker.change("INSERT { ?fuse a :Fuse } WHERE { ?heater :fuse ?fuse FILTER(?heater != :h7) }")
        assert broker.list_results() == ["h7 Class f7"]


def test_named_graph_sees_the_default_graph_and_no_other(tmp_path):
    with Broker(tmp_path, HOT_SHAPE, ALL_GRAPHS) as broker:
        broker.change("""INSERT DATA { :Probe rdfs:subClassOf :Sensor .
            GRAPH :north { :s a :Probe ; :in :room ; :temperature 30 } GRAPH :south { :room :max 20 } }""")
        assert broker.health["results"] == 0
        broker.send("INSERT DATA { :room :max 25 . GRAPH :north { :room :max 25 } }")
        assert [len(broker.list_results(report)) for report in (REPORT_GRAPH, NORTH, SOUTH)] == [0, 1, 0]
        broker.change("MOVE :north TO :south")
        assert (broker.read_graph(NORTH), len(broker.list_results(SOUTH)), broker.conforms(SOUTH)) == ([], 1, False)
        broker.change("DROP GRAPH :south")
        assert (broker.health["results"], len(broker.subscriptions)) == (0, 1)


@pytest.mark.parametrize("graphs", [["*"], [f"{EX}north"]])
@pytest.mark.parametrize(("shapes", "fault"), [(HOT_SHAPE, HOT_SENSOR), (SELECTED_SHAPE, ":s :watt 500")])
def test_fault_of_the_default_graph_is_repeated_only_where_its_node_is_described(tmp_path, graphs, shapes, fault):
    with Broker(tmp_path, shapes, {"graphs": graphs}) as broker:
        broker.change(f"INSERT DATA {{ {fault} . GRAPH :north {{ :other :near :s }} }}")
        assert broker.conforms(NORTH)
        broker.send("INSERT DATA { GRAPH :north { :s :label 1 } }")
        assert len(broker.list_results(NORTH)) == 1
        broker.send("DELETE DATA { GRAPH :north { :s :label 1 } }")
        assert broker.conforms(NORTH)


def test_queries_do_not_see_reports_in_a_union_default_graph(tmp_path):
    shapes = f":Shape sh:targetNode :s ; sh:sparql {select('SELECT $this ?value { ?value ?p $this }')} ."
    with Broker(tmp_path, shapes, ALL_GRAPHS, sparql={"union_default_graph": True}) as broker:
        broker.change("INSERT DATA { :a :p :s . GRAPH :north { :b :p :s } }")
        assert broker.list_results() == ["s SPARQL a"]
        assert broker.list_results(NORTH) == ["s SPARQL a", "s SPARQL b"]


def test_results_survive_restarts_and_replacements_of_their_graph(tmp_path):
    store = {"data": str(tmp_path / "data")}
    data = f"{HOT_SENSOR} . [] :watt 500"
    shapes = HOT_SHAPE + SELECTED_SHAPE.replace(":Shape", ":Fused")
    with Broker(tmp_path, shapes, store=store) as broker:
        broker.change(f"INSERT DATA {{ {data} }}")
        quads = broker.quads
        assert broker.health["results"] == 2
    with Broker(tmp_path, shapes, store=store) as broker:
        assert broker.quads == quads
        broker.change("DELETE WHERE { ?heater :watt ?watt }")
        quads = broker.quads
        document = serialize(parse_turtle(f"{HOT_SENSOR} . :x :y :z ."), format=RdfFormat.N_TRIPLES).decode()
        broker.execute(GraphStoreWrite(GraphStoreOperation.REPLACE, None, document))
        assert quads < broker.quads
        assert not broker.conforms()


@pytest.mark.parametrize(
    "shapes", [HOT_SHAPE.replace(">", "<"), HOT_SHAPE.replace(":Sensor", ":Other"), ":Shape sh:targetNode :s ."]
)
def test_start_removes_the_results_of_changed_shapes(tmp_path, shapes):
    store = {"data": str(tmp_path / "data")}
    with Broker(tmp_path, HOT_SHAPE, store=store) as broker:
        broker.change(f"INSERT DATA {{ {HOT_SENSOR} }}")
    with Broker(tmp_path, shapes, store=store) as broker:
        assert (broker.list_results(), broker.conforms(), broker.read_values(PENDING)) == ([], True, [])


def test_new_writer_corrects_what_was_written_without_results(tmp_path):
    with Broker(tmp_path, HOT_SHAPE) as broker:
        broker.change(f"INSERT DATA {{ {HOT_SENSOR} }}")
        broker.core.end_term()
        broker.send("DELETE DATA { :s a :Sensor } ; INSERT DATA { :t a :Sensor ; :in :room ; :temperature 40 }")
        assert len(broker.subscriptions) == 0
        broker.core.start_term()
        broker.execute(ClockTick())
        assert [result.split()[0] for result in broker.list_results()] == ["t"]


def test_failed_write_of_results_is_a_problem_until_its_retry(tmp_path):
    with Broker(tmp_path, HOT_SHAPE) as broker:
        broker.core.end_term()
        broker.send(f"INSERT DATA {{ {HOT_SENSOR} }}")
        broker.core.start_term()
        with broker.failing_writes():
            broker.execute(ClockTick())
        assert broker.problem
        broker.advance(1)
        assert (broker.health["results"], broker.problem, len(broker.subscriptions)) == (1, "", 1)


def test_results_beyond_the_limit_wait_and_hold_up_nothing(tmp_path):
    store, settings = {"data": str(tmp_path / "data")}, {"max_results": 2}
    shapes = HOT_SHAPE + ":Core sh:targetSubjectsOf :bad ; sh:class :Good ."
    with Broker(tmp_path, shapes, settings, store=store) as broker:
        broker.change(f"INSERT DATA {{ {HOT_SENSOR} . :s :temperature 31, 32, 33 }}")
        assert (broker.health["results"], len(broker.read_values(FAILURE))) == (2, 1)
        broker.change("INSERT DATA { :a :bad 1 . :b :bad 1 }")
        with pytest.raises(RequestTooLarge):
            broker.send("INSERT DATA { :c :bad 1 }")
        quads = broker.quads
    with Broker(tmp_path, shapes, settings, store=store) as broker:
        assert broker.quads == quads
        assert "max_results" in broker.problem
        broker.change("INSERT DATA { :t a :Sensor ; :in :room ; :temperature 40 }")
        broker.change("DELETE DATA { :s a :Sensor }")
        assert [result.split()[0] for result in broker.list_results()] == ["a", "b", "t"]
        assert (broker.problem, broker.read_values(FAILURE)) == ("", [])


def test_results_of_a_dropped_graph_no_longer_count_toward_the_limit(tmp_path):
    with Broker(tmp_path, HOT_SHAPE, ALL_GRAPHS | {"max_results": 1}) as broker:
        broker.change(f"INSERT DATA {{ GRAPH :north {{ {HOT_SENSOR} }} }}")
        broker.change("DROP GRAPH :north")
        broker.change(f"INSERT DATA {{ GRAPH :south {{ {HOT_SENSOR} }} }}")
        assert (len(broker.list_results(SOUTH)), broker.problem) == (1, "")


def test_solution_can_signal_a_failure(tmp_path):
    with Broker(
        tmp_path, f":Shape sh:targetNode :s ; sh:sparql {select('SELECT * { $this :p ?failure }')} ."
    ) as broker:
        broker.change("INSERT DATA { :s :p true }")
        assert (broker.list_results(), len(broker.read_values(FAILURE)), bool(broker.problem)) == ([], 1, True)
        broker.change("DELETE DATA { :s :p true }")
        assert (broker.read_values(FAILURE), broker.problem) == ([], "")


def test_failed_query_is_reported_and_retried(tmp_path):
    with Broker(tmp_path, HOT_SHAPE, limits={"result_rows": 2}) as broker:
        broker.change(f"INSERT DATA {{ {HOT_SENSOR} }}")
        broker.change("INSERT DATA { :s :temperature 31, 32, 33 }")
        assert ":Shape" in broker.problem
        assert (len(broker.read_values(FAILURE)), len(broker.core.status().report["validation"]["queries_failed"])) == (
            1,
            1,
        )
        broker.change("DELETE DATA { :s :temperature 30, 32, 33 }")
        broker.advance(60)
        assert (broker.problem, broker.read_values(FAILURE)) == ("", [])
        assert broker.select(f"SELECT ?value {{ GRAPH {REPORT_GRAPH} {{ ?result sh:value ?value }} }}") == ["31"]


@pytest.mark.slow
def test_report_is_pending_while_a_background_evaluation_is_outstanding(tmp_path):
    with Broker(tmp_path, HOT_SHAPE, scheduler=READER_PROCESSES) as broker:
        broker.move_subscriptions_to_background()
        assert (len(broker.core.status().report["validation"]["queries_background"]), broker.read_values(PENDING)) == (
            1,
            [],
        )
        broker.send(f"INSERT DATA {{ {HOT_SENSOR} }}")
        assert (broker.health["results"], broker.read_values(PENDING)) == (0, [Literal(True)])
        broker.settle()
        assert (broker.health["results"], broker.read_values(PENDING)) == (1, [])


def test_results_follow_inference_retention_and_the_clock(tmp_path):
    late = select("SELECT $this { $this :due ?due FILTER(?due < NOW()) }")
    sections = {"inference": {"rules": ["rdfs-plus"]}, "retention": retention()}
    with Broker(tmp_path, f":Shape sh:targetClass :Task ; sh:sparql {late} .", **sections) as broker:
        now, due = time_literal(0), time_literal(5)
        broker.change(f"INSERT DATA {{ :due rdfs:domain :Task . :t :at {now} ; :due {due} }}")
        counts = []
        for seconds in 0, 6, 6:
            broker.advance(seconds)
            counts.append(broker.health["results"])
        assert counts == [0, 1, 0]


@pytest.mark.slow
def test_trigger_reacts_to_a_result_and_a_loop_through_the_report_is_stopped(tmp_path):
    in_report = f"GRAPH {REPORT_GRAPH} {{ ?result sh:focusNode ?s ; sh:value ?t }}"
    update = f"""DELETE {{ ?s :temperature ?t }} INSERT {{ ?s :temperature ?new }}
        WHERE {{ {in_report} BIND(?t + STEP AS ?new) }}"""
    with Broker(tmp_path, HOT_SHAPE, triggers=triggers(cool=update.replace("STEP", "-3"))) as broker:
        broker.change(f"INSERT DATA {{ {HOT_SENSOR} }}")
        assert (broker.select("SELECT ?t { :s :temperature ?t }"), broker.conforms()) == (["24"], True)
    with Broker(tmp_path, HOT_SHAPE, triggers=triggers(heat=update.replace("STEP", "1"))) as broker:
        broker.change(f"INSERT DATA {{ {HOT_SENSOR} }}")
        assert broker.core.status().report["triggers"]["stopped"] == 1


OUTSIDE_YARD = select(f"{GEO} SELECT $this {{ $this a :Van ; :at ?p FILTER(!geof:sfWithin(?p, {YARD})) }}")


@pytest.mark.parametrize(
    "shape",
    [
        f":Shape sh:targetClass :Van ; sh:sparql {OUTSIDE_YARD} .",
        f":Shape sh:target {OUTSIDE_YARD} ; sh:property [ sh:path :permit ; sh:minCount 1 ] .",
    ],
    ids=["constraint", "target"],
)
def test_unsupported_geometry_is_a_failure_and_other_nodes_are_checked(tmp_path, shape):
    with Broker(tmp_path, shape) as broker:
        broker.change(f"{GEO} INSERT DATA {{ :oak :at {PROJECTED} . :a a :Van ; :at {INSIDE} }}")
        assert not broker.read_values(FAILURE)
        broker.change(f"{GEO} INSERT DATA {{ :b a :Van ; :at {PROJECTED} . :c a :Van ; :at {OUTSIDE} }}")
        (failure,) = broker.read_values(FAILURE)
        assert "25832" in failure.value and "25832" in broker.problem
        assert broker.health["violations"] == 1
        broker.change("DELETE WHERE { :b :at ?p }")
        assert not broker.read_values(FAILURE) and not broker.problem
