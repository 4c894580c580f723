"""Helpers for testing a core with an in-memory store and scripted processing units."""

from __future__ import annotations

from collections import Counter

from pyoxigraph import Literal

from triplewire.broker.model import Bindings, BindingsDelta, Query, SubscribeRequest, Update

from .stores import PROLOGUE

ALL = Query(f"{PROLOGUE}SELECT ?o {{ ?s :p ?o }}")
NEVER = Query(f"{PROLOGUE}SELECT ?o {{ ?s :never ?o }}")


class ScriptedUnit:
    """Fake processing unit that fails on demand and records its calls."""

    def __init__(self, query):
        self.query = query
        self.calls = []
        self.fails = {}

    def _call(self, name):
        self.calls.append(name)
        if name in self.fails:
            raise self.fails[name]

    def first(self, _):
        self._call("first")
        return Bindings(("o",), ())

    def before(self, *_):
        self._call("before")

    def after(self, *_):
        self._call("after")
        return BindingsDelta(("o",), Counter([(Literal(len(self.calls)),)]), Counter())


def insert(*values):
    """Build an update that inserts values of the property :p."""
    return Update(f"{PROLOGUE} INSERT DATA {{ :s :p {', '.join(map(str, values))} }}")


def subscribe(core, query=ALL, subscriber=1, alias=None):
    """Subscribe to a query on a core, and return the first notification."""
    outcome = core.execute_request(SubscribeRequest(query, subscriber, alias))
    assert outcome.update_result is None
    ((recipient, message),) = outcome.subscriber_messages
    assert recipient == subscriber
    return message


def values(bag):
    """Return the numbers in a bag of result rows."""
    return sorted(int(term.value) for (term,) in bag.elements())
