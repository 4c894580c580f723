"""Helpers for testing stores with reader processes."""

from __future__ import annotations

import threading
import time
from io import BytesIO

import psutil
import pyoxigraph
from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Quad

from triplewire.broker.dataset.writes.delta_writer import write_delta
from triplewire.broker.errors import DeadlineExceeded
from triplewire.broker.model import QuadDelta
from triplewire.broker.readers.launchers import DiskStoreReaderProcessLauncher, ForkedReaderProcessLauncher
from triplewire.broker.readers.pool import ReaderProcessPool
from triplewire.broker.readers.query import ValidatedQuery
from triplewire.broker.readers.store_copies import StoreCopier
from triplewire.broker.runtime.threads import FairLock
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.wire.media import CSV_RESULTS_FORMAT, JSON_RESULTS_FORMAT, N_TRIPLES

EX = "http://example.org/"
PREFIXES = {"": EX}
GRAPH = NamedNode(f"{EX}g")


def quad(subject, value, graph=None, predicate="p"):
    """Build a quad whose object is a number, a string or a term."""
    term = value if isinstance(value, BlankNode | NamedNode | Literal) else Literal(value)
    return Quad(subject_of(subject), NamedNode(EX + predicate), term, graph or DefaultGraph())


def odd_iri():
    """Return an IRI that SPARQL syntax cannot express, but that a lenient parser accepts."""
    text = rb"<http://x/s> <http://x/p> <http://x/a\u003E b> ."
    (triple,) = pyoxigraph.parse(text, format=pyoxigraph.RdfFormat.N_TRIPLES, lenient=True)
    return triple.object


def subject_of(name):
    return BlankNode(name[2:]) if str(name).startswith("_:") else NamedNode(f"{EX}{name}")


def question(text, **options):
    """Build a query request with the prefix `:` declared."""
    return ValidatedQuery(text, EX, PREFIXES, **options)


def wanted():
    """Act as a cancellation check that never cancels."""


def deadline(seconds):
    """Return a cancellation check that counts its calls and raises after `seconds`."""
    until = time.monotonic() + seconds

    def check():
        check.calls += 1
        if time.monotonic() > until:
            raise DeadlineExceeded("too late")

    check.calls = 0
    return check


class File(BytesIO):
    """In-memory sink for query results."""

    form = None
    format = None

    def start(self, form, format_):
        self.form, self.format = form, format_


class World:
    """Store with its lock and its reader processes."""

    def __init__(self, path, quads, *, count=2, memory_bytes=0, idle_s=60.0, pending_quads=10_000):
        self.quiet = FairLock()
        self.write_lock = threading.Lock()
        self.store = OxigraphStore(str(path)) if path else OxigraphStore()
        self.store.extend(quads)
        self.source = (
            DiskStoreReaderProcessLauncher(StoreCopier(path, self.write_lock, lambda: self.store))
            if path
            else ForkedReaderProcessLauncher(self.quiet, lambda: self.store)
        )
        self.pool = ReaderProcessPool(self.source, count, memory_bytes, idle_s, pending_quads)

    def write(self, inserted=(), deleted=(), created=(), dropped=()):
        """Apply a change to the store as the core thread does."""
        self.write_delta(QuadDelta(frozenset(inserted), frozenset(deleted), frozenset(created), frozenset(dropped)))

    def write_delta(self, delta):
        with self.quiet, self.write_lock:
            write_delta(self.store, delta)
            self.pool.add_delta_to_backlogs(delta)

    def answer(self, text, format_=None, check=wanted, **options):
        """Run a query in a reader process, and return the serialized results."""
        sink = File()
        self.pool.run_query(
            question(text, **options),
            lambda form: format_ or (N_TRIPLES if form.returns_triples else JSON_RESULTS_FORMAT),
            sink,
            check,
        )
        return sink.getvalue()

    def values(self, text):
        """Run a query, and return its rows as sorted CSV lines."""
        return sorted(self.answer(text, CSV_RESULTS_FORMAT).decode().split("\r\n")[1:-1])

    def processes(self):
        """Return the IDs of the live reader processes."""
        return {process.pid for process in self.pool._running_processes.copy()}


DATA = [
    quad("a", "0"),
    quad("_:x", BlankNode("y")),
    quad("a", "1", GRAPH),
    quad("_:x", NamedNode(f"{EX}a"), GRAPH),
    quad("b", Literal("zwei", language="de"), NamedNode(f"{EX}h")),
    quad("c", Literal('"\\\n<&>', datatype=NamedNode(f"{EX}type"))),
]


def children():
    """List the child processes of this process, including zombies."""
    return {child.pid for child in psutil.Process().children()}


def watch_for_work(pid):
    """Return a function that says whether the idle process `pid` has begun to compute since this call."""
    process = psutil.Process(pid)
    idle_s = sum(process.cpu_times()[:2])
    return lambda: sum(process.cpu_times()[:2]) >= idle_s + 0.05


class Answering:
    """Query that is paused on a thread until released. The thread and its reader process live until it is joined."""

    def __init__(self, world):
        self._started, self._go_on, self._done, self._leave = (threading.Event() for _ in range(4))
        self.error = None
        self._world = world
        self._thread = threading.Thread(target=self._run)
        self._thread.start()
        assert self._started.wait(60)

    def start(self, _form, _format):
        self._started.set()
        assert self._go_on.wait(60)

    def write(self, data):
        return len(data)

    def _run(self):
        try:
            self._world.pool.run_query(
                question("SELECT ?s ?o { ?s :p ?o }"), lambda _: CSV_RESULTS_FORMAT, self, wanted
            )
        except Exception as error:  # noqa: BLE001 - checked by the test
            self.error = error
        self._done.set()
        self._leave.wait(60)

    def finish(self):
        self._go_on.set()
        assert self._done.wait(60)

    def join(self):
        self.finish()
        self._leave.set()
        self._thread.join(60)
        assert not self._thread.is_alive()


def ring(size=400):
    """Build a ring of nodes, each with a value and links to other nodes."""
    found = []
    for n in range(size):
        found.append(quad(f"n{n}", f"value {n}"))
        for predicate, step in (("p", 1), ("q", 7), ("r", 31)):
            found.append(quad(f"n{n}", quad(f"n{(n + step) % size}", "").subject, predicate=predicate))
    return found


CROSS = " ".join(f"?s{n} :p ?o{n} ." for n in range(5))
NEVER = f"{CROSS} FILTER(CONCAT(STR(?o0), STR(?o1), STR(?o2), STR(?o3), STR(?o4)) = 'never')"
WORST = {
    "cross join": f"SELECT * {{ {NEVER} }}",
    "ask": f"ASK {{ {NEVER} }}",
    "construct": f"CONSTRUCT {{ ?s0 :q ?o1 }} WHERE {{ {NEVER} }}",
    "count": f"SELECT (COUNT(*) AS ?n) {{ {CROSS} }}",
    "order": f"SELECT * {{ {CROSS} }} ORDER BY ?o0 DESC(?o4) ?o2",
    "distinct": f"SELECT (COUNT(*) AS ?n) {{ {{ SELECT DISTINCT ?o0 ?o1 ?o2 ?o3 {{ {CROSS} }} }} }}",
    "paths": "SELECT (COUNT(*) AS ?n) { ?a (:p|:q|:r)* ?b . ?b (:p|:q|:r)* ?c . ?c (:q|:r)* ?d }",
    "group": f"SELECT ?o0 ?o1 (COUNT(DISTINCT ?o2) AS ?n) {{ {CROSS} }} GROUP BY ?o0 ?o1",
    "not exists": f"SELECT * {{ ?x :p ?y FILTER NOT EXISTS {{ {NEVER} FILTER(?s0 != ?x) }} }}",
    "optional": f"SELECT (MAX(?o4) AS ?m) {{ ?x :q ?y OPTIONAL {{ {CROSS} FILTER(?o0 != ?x) }} }}",
    "concat": "SELECT (GROUP_CONCAT(CONCAT(STR(?o0), STR(?o1), STR(?o2))) AS ?x) { " + CROSS + " }",
}
