"""Settings, updates and reads for brokers that record histories."""

from __future__ import annotations

import csv
import io

import httpx

from .following import PREFIX
from .waiting import TIMEOUT_S

EX = "http://example.org/"
HTTP = httpx.Client(timeout=TIMEOUT_S, limits=httpx.Limits(max_keepalive_connections=0))


def history_arguments(name, query, key="s", value="v", **settings):
    """Return the command-line arguments that configure a history."""
    settings = {"query": PREFIX + query, "key": key, "value": value, **settings}
    return [f"--set=history.{name}.{setting}={text}" for setting, text in settings.items()]


# The present value of each sensor, and observations with a time of their own.
VALUES = history_arguments("values", "SELECT ?s ?v { ?s :value ?v }")
OBSERVATIONS_QUERY = "SELECT * { ?o :of ?s ; :result ?v ; :at ?t }"
OBSERVATIONS = history_arguments("observations", OBSERVATIONS_QUERY, time="t")


def update(broker, text):
    """Apply an update. Creating a client for each request would take most of a test's time."""
    HTTP.post(f"{broker.http}/update", data={"update": PREFIX + text}).raise_for_status()


def replace_value(sensor, value):
    return f"DELETE WHERE {{ :{sensor} :value ?v }} ; INSERT DATA {{ :{sensor} :value {value} }}"


def set_value(broker, sensor, value):
    update(broker, replace_value(sensor, value))


def format_observations(*observations):
    """Return the Turtle for observations, each of which is a sensor, a time and a value."""
    return " ".join(
        f'[] :of :{sensor} ; :at "{time}"^^<http://www.w3.org/2001/XMLSchema#dateTime> ; :result {value} .'
        for sensor, time, value in observations
    )


def observe(broker, *observations):
    update(broker, f"INSERT DATA {{ {format_observations(*observations)} }}")


def get_history(broker, name, **parameters):
    """Request a history as CSV. Write the parameter `from` as `from_`."""
    parameters = {key.removesuffix("_"): value for key, value in parameters.items()}
    return HTTP.get(f"{broker.http}/history/{name}", params=parameters, headers={"Accept": "text/csv"})


def parse_rows(response):
    """Return the rows of a CSV response as tuples of texts, without the namespace of the sensors."""
    assert response.status_code == 200, response.text
    _, *rows = csv.reader(io.StringIO(response.text, newline=""))
    return [tuple(cell.removeprefix(EX) for cell in row) for row in rows]


def read_points(broker, name="values", **parameters):
    """Return the rows of a history, which must lack no period."""
    response = get_history(broker, name, **parameters)
    assert "Triplewire-Missing" not in response.headers
    return parse_rows(response)


def read_values(broker, name="values", **parameters):
    """Return the keys and values of a history's points."""
    return [(*row[:-2], row[-1]) for row in read_points(broker, name, **parameters)]


def post_points(broker, name, body, media_type="text/tab-separated-values"):
    return HTTP.post(f"{broker.http}/history/{name}", content=body, headers={"Content-Type": media_type})


def backfill(broker, name, points):
    """Store points, each of which is a sensor, a time and a value, and return the response's document."""
    lines = [f"<{EX}{sensor}>\t{time}\t{value}\n" for sensor, time, value in points]
    return post_points(broker, name, "".join(["?key\t?time\t?value\n", *lines])).raise_for_status().json()


def request_edit(broker, action, name, **parameters):
    """Send a `delete`, `rename` or `undo`. Write the parameter `from` as `from_`."""
    parameters = {key.removesuffix("_"): value for key, value in parameters.items()}
    if action == "delete":
        return HTTP.delete(f"{broker.http}/history/{name}", params=parameters)
    return HTTP.post(f"{broker.http}/history/{name}/{action}", params=parameters)


def edit(broker, action, name, **parameters):
    """Apply a `delete`, `rename` or `undo`, and return the response's document."""
    response = request_edit(broker, action, name, **parameters)
    assert response.status_code == 200, response.text
    return response.json()


def read_health(broker):
    return HTTP.get(f"{broker.http}/health").json()
