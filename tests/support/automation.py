"""A core with inference, triggers and retention and a manual clock, and a naive reasoner to compare it with."""

from __future__ import annotations

import contextlib
import re
from importlib.resources import files
from unittest import mock

from pyoxigraph import DefaultGraph, NamedNode, Quad, Store

from triplewire.broker.automation.automation import Automation
from triplewire.broker.config import Config, build_section
from triplewire.broker.config.checks import check_config
from triplewire.broker.config.problems import ProblemCollector
from triplewire.broker.engine.background import BackgroundQueryCoordinator
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.engine.timetable import QueryDeadlineSchedule
from triplewire.broker.errors import EvaluationTooSlow, StoreError
from triplewire.broker.model import ClockTick, CoreRequestOutcome, OffloadedTaskDone
from triplewire.broker.model.derived_graphs import INFERRED_GRAPH
from triplewire.broker.runtime.deletion_clock import DeletionClock
from triplewire.broker.server.parts.automation import AutomationPart
from triplewire.broker.server.parts.section_digests import SectionChanges, SectionDigests
from triplewire.broker.server.stores import open_store
from triplewire.broker.values.namespaces import STANDARD_PREFIXES

from .clocked import ANALYSE, SECOND, START, ManualClockCore
from .stores import EX
from .waiting import wait_until

PREFIXES = {**STANDARD_PREFIXES, "": EX}
SENSOR_PREFIXES = """PREFIX sosa: <http://www.w3.org/ns/sosa/> PREFIX qudt: <http://qudt.org/schema/qudt/>
    PREFIX time: <http://www.w3.org/2006/time#> """
RDFS_PLUS = files("triplewire.broker.inference").joinpath("rdfs-plus.rq").read_text(encoding="utf-8")
READER_PROCESSES = {"reader_isolation": "process", "evaluation_s": 100.0}


def retention(**settings):
    return {"old": {"time_property": f"{EX}at", "max_age": "PT10S", **settings}}


def triggers(**updates):
    return {name: {"update": update} for name, update in updates.items()}


class AutomatedBroker(ManualClockCore):
    """The store and the core for some sections of settings. Use it as a context manager.

    Each reading of the clock advances it by `tick_ns`. `clock_error_ns` is the part of `now` that is wrong.
    """

    tick_ns = clock_error_ns = 0

    def __init__(self, now=START, **sections):
        defaults = {"sparql": {"prefixes": PREFIXES}, "scheduler": {"reader_isolation": "thread"}}
        self._settings = defaults | sections
        config = build_section(Config, self._settings)
        check_config(config)
        self.now, self.views_by_spuid, self.tasks = now, {}, []
        self.store = open_store(config, DeletionClock("", self._read_clock, self._read_uptime))
        self.subscriptions = SubscriptionRegistry(
            config.limits, analyze_query=ANALYSE, timetable=QueryDeadlineSchedule(self._read_clock)
        )
        self.background = self.store.query_evaluator and BackgroundQueryCoordinator(
            self.store, self.subscriptions, 60, 2
        )
        self.core = Automation(Core(self.store, self.subscriptions, self.background), self.store)
        self._digests = {}
        self.reload()
        self.core.start_term()
        self.execute(ClockTick())

    def reload(self, **sections):
        """Replace some sections of the settings, as a confirmed reload does."""
        self._settings |= sections
        config = build_section(Config, self._settings)
        problems, digests = ProblemCollector(), SectionDigests(config)
        checked = AutomationPart.check(config, problems, digests)
        problems.raise_if_any()
        unchanged = SectionChanges.between(self._digests, digests.local).unchanged
        self._digests = digests.local
        outcome = self.core.reconfigure(
            config,
            unchanged,
            CoreRequestOutcome(),
            trigger_updates=checked.trigger_updates,
            alarm_rules=checked.alarm_rules,
            expiry_rules=checked.expiry_rules,
        )
        self._hear(outcome)

    def _read_clock(self):
        self.now += self.tick_ns
        return self.now

    def _read_uptime(self):
        return (self.now - self.clock_error_ns) / SECOND

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.store.close()

    def execute(self, request):
        self._hear(self.core.execute_request(request))

    def _hear(self, outcome):
        super()._hear(outcome)
        if outcome.follow_up is not None:
            super()._hear(outcome.follow_up)
            self.tasks += outcome.follow_up.tasks_to_start

    def advance(self, seconds=0):
        """Let time pass, do all work that is due, and return the number of ticks."""
        ticks = self.pass_to(self.now + round(seconds * SECOND))
        while self.is_scanning:
            wait_until(self._take_scan_result)
            ticks += self.pass_to(self.now)
        return ticks

    @property
    def is_scanning(self):
        return any(
            policy["scanning"] for policy in self.core.status().report.get("retention", {"of": {}})["of"].values()
        )

    def _take_scan_result(self):
        self.execute(ClockTick())
        return not self.is_scanning

    def finish_background_tasks(self):
        while self.tasks:
            task = self.tasks.pop(0)
            task.run()
            self.execute(OffloadedTaskDone(task))

    def move_subscriptions_to_background(self):
        self.finish_background_tasks()
        with self.store.store_lock:
            for group in self.subscriptions.find_affected_query_groups(None):
                if group.query_clock is not None:  # as after a failed evaluation of that group
                    self.store.now_ns = group.query_clock.now_ns
                self.background.move_to_background(
                    group, dict.fromkeys(group.subscriptions_by_instance, EvaluationTooSlow("slow"))
                )
        self.execute(ClockTick())
        self.finish_background_tasks()

    def select(self, query):
        """Return the rows of a query as sorted strings, without the namespace of the examples."""
        rows = self.store.dataset.store.query(query, prefixes=PREFIXES)
        return sorted(" ".join(term.value.removeprefix(EX) for term in row) for row in rows)

    @property
    def quads(self):
        return set(self.store.dataset.store)

    @contextlib.contextmanager
    def failing_writes(self):
        with mock.patch.object(self.store.dataset, "write_delta", side_effect=StoreError("the disk is full")):
            yield

    def check_subscriptions(self):
        with self.store.store_lock:
            for subscription in self.views_by_spuid.values():
                assert subscription.bag == self.fresh(subscription.query), subscription.query


def compute_naive_closure(asserted, rules=RDFS_PLUS):
    """Return the dataset that a broker must have, by running all rules in Oxigraph until nothing changes."""
    asserted, store, size = set(asserted), Store(), None
    store.extend(asserted)
    update = " ; ".join(f"INSERT {rule}" for rule in re.findall(r"^CONSTRUCT (.*)", rules, re.MULTILINE))
    while size != (size := len(store)):
        store.update(update, prefixes=PREFIXES)
    inferred = set(store.quads_for_pattern(None, None, None, DefaultGraph())) - asserted
    return asserted | inferred | {Quad(*quad.triple, INFERRED_GRAPH) for quad in inferred}


def compute_naive_closures(asserted, graphs, rules=RDFS_PLUS):
    """Return the dataset that a broker must have if it also infers in the named `graphs`."""
    asserted = set(asserted)
    quads = compute_naive_closure(asserted, rules)
    default = {quad for quad in asserted if quad.graph_name == DefaultGraph()}
    for graph in graphs:
        own = {Quad(*quad.triple) for quad in asserted if quad.graph_name == graph}
        for quad in compute_naive_closure(default | own, rules) - quads - own:
            if quad.graph_name == DefaultGraph():
                quads |= {
                    Quad(*quad.triple, name) for name in (graph, NamedNode(f"{INFERRED_GRAPH.value}:{graph.value}"))
                }
    return quads


def random_rule(rng):
    def patterns(count, variables):
        nodes, predicates = [*variables * 3, ":a"], [":p", ":q", ":r", "a", *variables[-1:]]
        return " . ".join(
            f"{rng.choice(nodes)} {rng.choice(predicates)} {rng.choice([*nodes, '01'])}" for _ in range(count)
        )

    body = patterns(rng.randint(1, 3), ["?x", "?y", "?z"])
    head = patterns(rng.randint(1, 2), [name for name in ("?x", "?y", "?z") if name in body])
    return f"CONSTRUCT {{ {head} }} WHERE {{ {body} }}\n"


def random_triple(rng):
    """Return a triple over so few terms that cycles and several derivations of one triple are common."""
    (x, y), (c, d), (p, q) = (rng.choices(names, k=2) for names in ("abc", "CDE", "pqr"))
    return rng.choice(
        [
            *[f":{x} :{p} :{y}"] * 5,
            *[f":{x} a :{c}", f":{c} rdfs:subClassOf :{d}"] * 2,
            f":{x} :{p} {rng.choice(['1', '01', '2'])}",
            f":{c} owl:equivalentClass :{d}",
            f":{p} {rng.choice(['rdfs:subPropertyOf', 'owl:equivalentProperty'])} :{q}",
            f":{p} owl:inverseOf :{q}",
            f":{p} a owl:{rng.choice(['Symmetric', 'Transitive'])}Property",
            f":{p} rdfs:{rng.choice(['domain', 'range'])} :{c}",
            rng.choice(
                [
                    f":{p} rdfs:subPropertyOf {rng.choice(['rdf:type', 'rdfs:subClassOf', 'rdfs:domain'])}",
                    f":{c} rdfs:subClassOf owl:TransitiveProperty",
                    f":{p} a :{c}",
                    f":{p} :{q} :{c}",
                ]
            ),
        ]
    )


def random_update(rng, asserted):
    """Return an update whose effect on the asserted quads does not depend on the inferred ones."""
    new, other = (" . ".join(random_triple(rng) for _ in range(rng.randint(1, 4))) for _ in range(2))
    stored = sorted(str(quad.triple) for quad in asserted)
    old = " . ".join(rng.sample(stored, min(len(stored), rng.randint(1, 3))))
    subject, predicate, value = (f"<{EX}{rng.choice(names)}>" for names in ("abc", "pqr", "abc"))
    rare = ["DROP ALL", "CLEAR DEFAULT", "DROP NAMED", "DELETE WHERE { GRAPH ?g { ?s ?p ?o } }"]
    rare += [f"DROP ALL ; INSERT DATA {{ {old} }}", f"INSERT DATA {{ GRAPH :g {{ {new} }} }}"]
    return rng.choice(
        [
            *[f"INSERT DATA {{ {new} }}"] * 4,
            *[f"DELETE DATA {{ {old} }}"] * 2,
            f"DELETE DATA {{ {new} }}",
            f"DELETE DATA {{ {old} }} ; INSERT DATA {{ {new} }} ; DELETE DATA {{ {other} }}",
            f"DELETE WHERE {{ ?s {predicate} ?o }}",
            (
                f"DELETE {{ {subject} {predicate} ?old }} INSERT {{ {subject} {predicate} {value} }} "
                f"WHERE {{ OPTIONAL {{ {subject} {predicate} ?old }} }}"
            ),
            rng.choice(rare),
        ]
    )
