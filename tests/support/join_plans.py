"""Sources of figures for the planner of joins, and translations without a plan."""

from functools import partial
from unittest import mock

from triplewire.broker.dataset.costs.churn import DeletedQuadTracker
from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.sparql import translation
from triplewire.broker.sparql.joins.figures import Figures
from triplewire.broker.sparql.joins.query import QueryJoins
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.store.figure_supply import FigureReader, FigureSupply


def create_supply(store):
    """Return a supply of figures that probes an Oxigraph store on the calling thread."""
    return FigureSupply(Dataset(store, DeletedQuadTracker(len(store))), None)


def measure(supply, options=None):
    """Return a source of the true figures, for a query that Oxigraph evaluates with these options."""
    return partial(FigureReader(supply).read, options or {})


def invent(rng):
    """Return a source of random figures, so that a query gets a different plan each time."""

    def draw():
        return 10 ** rng.uniform(0, rng.choice([1, 5]))

    return lambda request: tuple(Figures(draw(), draw(), draw(), draw()) for _ in request.patterns)


def withhold_figures():
    """Return a context in which no store has figures, like a core whose probes have not yet finished."""
    return mock.patch.object(FigureReader, "read", return_value=None)


def translate(sparql, find_figures=None, **options):
    return translation.translate_query_for_oxigraph(
        sparql, Prologue.get_cached(), find_figures=find_figures, **options
    ).build_text()


def translate_without_plan(sparql, **options):
    """Apply only the workarounds to a query, also inside EXISTS."""
    with (
        mock.patch.object(QueryJoins, "plan", return_value=[]),
        mock.patch.object(translation, "split_into_shape_and_constants", return_value=None),
    ):
        return translate(sparql, **options)
