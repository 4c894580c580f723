"""Hypothesis strategies for quads and sequences of dataset changes, and a temporary directory per example."""

from __future__ import annotations

import contextlib
import tempfile
from dataclasses import dataclass, field
from pathlib import Path

import pyoxigraph
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from pyoxigraph import BaseDirection, BlankNode, DefaultGraph, Literal, NamedNode, Quad, Triple

from triplewire.broker.dataset.writes.delta_writer import write_delta
from triplewire.broker.model import QuadDelta

from .examples import examples as in_profile

XSD = "http://www.w3.org/2001/XMLSchema#"
EX = "http://example.org/"

texts = st.text(max_size=12) | st.sampled_from(
    ['"', "\\", "\\u0041", "\n", "\r", "\t", "\x00", "\x7f", "_:b", "<<( >>", "é", "\U0010ffff", " .\n"]
)
blanks = st.sampled_from([BlankNode(label) for label in ("a", "b", "0", "a.b", "1f", "f" * 32, "0" * 31 + "1")])
nodes = st.sampled_from([NamedNode(f"{EX}{name}") for name in ("s", "t", "ü", "a_:b", "%41")])
predicates = st.sampled_from([NamedNode(f"{EX}{name}") for name in ("p", "q")])
literals = st.one_of(
    st.builds(Literal, texts),
    st.builds(lambda text: Literal(text, language="en-gb"), texts),
    st.builds(
        lambda text, way: Literal(text, language="he", direction=way),
        texts,
        st.sampled_from([BaseDirection.LTR, BaseDirection.RTL]),
    ),
    st.builds(lambda n: Literal(str(n), datatype=NamedNode(f"{XSD}integer")), st.integers(-3, 3)),
    st.builds(lambda text: Literal(text, datatype=NamedNode(f"{EX}type")), texts),
)
triples = st.recursive(
    st.builds(Triple, nodes | blanks, predicates, nodes | blanks | literals),
    lambda inner: st.builds(Triple, nodes | blanks, predicates, inner),
    max_leaves=3,
)
graphs = st.sampled_from([NamedNode(f"{EX}g1"), NamedNode(f"{EX}g2")])
quads = st.builds(
    Quad,
    nodes | blanks,
    predicates,
    nodes | blanks | literals | triples,
    st.just(DefaultGraph()) | graphs | st.sampled_from([BlankNode("g")]),
)


def examples(count=100):
    """Return Hypothesis settings for `count` examples without a deadline."""
    return settings(max_examples=in_profile(count), deadline=None, suppress_health_check=[HealthCheck.too_slow])


@dataclass
class ModelDataset:
    """Pure Python model of the dataset that Oxigraph must contain after the same changes."""

    quads: frozenset[Quad] = frozenset()
    graphs: frozenset = frozenset()

    def exact(self, deleted, inserted, created, dropped) -> QuadDelta:
        """Reduce the requested changes to their net effect, as an update plan does."""
        dropped = (dropped & self.graphs) - created - {quad.graph_name for quad in inserted}
        gone = deleted | {quad for quad in self.quads if quad.graph_name in dropped}
        new = inserted - self.quads
        implied = {quad.graph_name for quad in new}
        return QuadDelta(
            frozenset(new),
            frozenset((gone & self.quads) - inserted),
            frozenset(created - self.graphs - implied),
            frozenset(dropped),
        )

    def after(self, delta: QuadDelta) -> ModelDataset:
        """Return the dataset that results from applying a delta."""
        implied = {quad.graph_name for quad in delta.inserted if quad.graph_name != DefaultGraph()}
        return ModelDataset(
            (self.quads - delta.deleted) | delta.inserted,
            (self.graphs - delta.dropped_graphs) | delta.created_graphs | implied,
        )

    @classmethod
    def of(cls, store: pyoxigraph.Store) -> ModelDataset:
        """Copy the contents of a store into a model dataset."""
        return cls(frozenset(store), frozenset(store.named_graphs()))


@dataclass
class ChangeHistory:
    """Sequence of deltas with the dataset after each; `worlds[0]` is empty."""

    deltas: list[QuadDelta] = field(default_factory=list)
    worlds: list[ModelDataset] = field(default_factory=lambda: [ModelDataset()])

    def add(self, delta: QuadDelta) -> None:
        """Append a delta and the resulting dataset."""
        self.deltas.append(delta)
        self.worlds.append(self.worlds[-1].after(delta))


@st.composite
def histories(draw, min_size=1, max_size=8):
    """Generate change histories over a few quads, so that changes undo and repeat each other."""
    pool = draw(st.lists(quads, min_size=3, max_size=10, unique=True))
    some = st.frozensets(st.sampled_from(pool), max_size=4)
    history = ChangeHistory()
    for _ in range(draw(st.integers(min_size, max_size))):
        wishes = (
            draw(some),
            draw(some),
            draw(st.frozensets(graphs, max_size=1)),
            draw(st.frozensets(graphs, max_size=1)),
        )
        if delta := history.worlds[-1].exact(*wishes):
            history.add(delta)
    if not history.deltas:
        history.add(QuadDelta(frozenset(pool[:1]), frozenset()))
    return history


def replacement(number: int) -> QuadDelta:
    """Return the delta `number`, counted from 1, which replaces a sensor's previous value."""
    return QuadDelta(
        frozenset({_sensor_quad(number)}),
        frozenset({_sensor_quad(number - 1)} if number > 1 else frozenset()),
    )


def _sensor_quad(number: int) -> Quad:
    return Quad(NamedNode(f"{EX}sensor"), NamedNode(f"{EX}value"), Literal(str(number)), NamedNode(f"{EX}g"))


def replacements(count: int) -> ChangeHistory:
    """Return a history of `count` sensor value replacements."""
    history = ChangeHistory()
    for number in range(1, count + 1):
        history.add(replacement(number))
    return history


def record(journal, deltas, store=None, *, client="tester", now=1000.0):
    """Append deltas one second apart, as the engine does: write the journal, apply to the store, then settle."""
    for number, delta in enumerate(deltas):
        journal.append(delta, client, now + number)
        if store is not None:
            write_delta(store, delta)
        journal.commit_last_record()


@contextlib.contextmanager
def fresh_directory():
    """Create a temporary directory for one example, in memory if possible to make fsync cheap."""
    memory = Path("/dev/shm")
    with tempfile.TemporaryDirectory(prefix="triplewire-", dir=memory if memory.is_dir() else None) as name:
        yield Path(name)
