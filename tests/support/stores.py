"""Small stores with a few triples in three graphs, and helpers that query them."""

from __future__ import annotations

from io import BytesIO
from itertools import count

from triplewire.broker.config import Config, JournalConfig, LimitsConfig, SchedulerConfig, SparqlConfig, StoreConfig
from triplewire.broker.dataset.opening import open_dataset
from triplewire.broker.engine.small_queries import SmallQueryEvaluator
from triplewire.broker.model import Query, Update
from triplewire.broker.remote_store.store import EndpointStore
from triplewire.broker.server.query_analyzers import choose_query_analyzer
from triplewire.broker.server.stores import open_query_process_pool
from triplewire.broker.store.embedded import EmbeddedStore

EX = "http://example.org/"
PROLOGUE = f"PREFIX : <{EX}> "
DATA = ":a :p 0 GRAPH :g { :a :p 1 . :b :p 1 } GRAPH :h { :a :p 2 }"


def embedded(*, data="", engine="memory", limits=None, journal=None, isolation="thread", **sparql):
    """Create an embedded store with the given settings."""
    limits = limits or LimitsConfig()
    dataset = open_dataset(StoreConfig(data=data, engine=engine), journal or JournalConfig())
    readers = open_query_process_pool(dataset, SchedulerConfig(reader_isolation=isolation), limits)
    return EmbeddedStore(dataset, SparqlConfig(**sparql), limits, readers)


def create_small_query_evaluator(store, limits=None, clock=None):
    """Create the fast path for a store's queries. Unless it gets a `clock`, it always has time to compile."""
    analyze = choose_query_analyzer(Config(sparql=store.sparql_config), store)
    return SmallQueryEvaluator(store, analyze, limits or LimitsConfig(), clock or count(0, 1000).__next__)


def remote(query, update, **settings):
    """Create a store that uses a remote SPARQL endpoint."""
    config = StoreConfig(query_endpoint=query, update_endpoint=update, **settings)
    return EndpointStore(config, SparqlConfig(), LimitsConfig())


def fill(store):
    """Replace a store's contents with the three sample graphs."""
    store.apply_update(Update(f"{PROLOGUE} DROP ALL ; INSERT DATA {{ {DATA} }}"))
    return store


def ask(store, text, **graphs):
    """Run a query, and return its rows as sorted strings."""
    found = store.evaluate(Query(PROLOGUE + text, **graphs)).rows
    return sorted(" ".join(getattr(term, "value", "-") for term in row) for row in found)


class MemoryResultSink(BytesIO):
    """In-memory sink for query results that never cancels the query."""

    def raise_if_canceled(self):
        """Allow the query to continue."""

    form = None
    format = None

    def start(self, form, format_):
        self.form, self.format = form, format_


def serialize_query_results(store, text, format_):
    """Run a query, and return its results in the given format."""
    sink = MemoryResultSink()
    store.write_query_results(Query(PROLOGUE + text), lambda _: format_, sink)
    return sink
