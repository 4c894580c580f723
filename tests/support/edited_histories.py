"""A broker for the tests of the clients that change histories."""

from __future__ import annotations

from contextlib import contextmanager

from .running import RunningBroker
from .value_histories import OBSERVATIONS, OBSERVATIONS_QUERY, VALUES, history_arguments

_PAIRS = history_arguments("pairs", "SELECT * { ?o :by ?s ; :code ?code ; :level ?v ; :on ?t }", key="s,code", time="t")
_RECENT = history_arguments("recent", OBSERVATIONS_QUERY, time="t", max_age="P1D")


@contextmanager
def run_editable_broker(folder, *arguments):
    """Run a broker with the empty histories `observations`, `values`, `pairs` and `recent`."""
    histories = (*OBSERVATIONS, *VALUES, *_PAIRS, *_RECENT)
    broker = RunningBroker.start("--data", str(folder), *histories, *arguments, memory=False)
    try:
        yield broker
    finally:
        broker.kill()


def format_hourly_points(key, values):
    """Return a TSV document with one point for each hour, from the start of 2020."""
    rows = [
        f"<{key}>\t2020-01-{1 + hour // 24:02}T{hour % 24:02}:00:00Z\t{value}\n" for hour, value in enumerate(values)
    ]
    return "".join(["?key\t?time\t?value\n", *rows]).encode()


def list_values(client, key, name="observations"):
    return [point.value for point in client.points(name, key=key)]
