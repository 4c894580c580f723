"""An input that polls pygeoapi, a server of OGC API Features whose pages have ten features."""

from __future__ import annotations

import json
import subprocess
from contextlib import closing

import pytest
from foreign.installs import environment, python_packages
from support.reloading import ReloadableBroker
from support.running import free_port, is_listening
from support.subscriber import Subscriber, values
from support.waiting import wait_until

pytestmark = [pytest.mark.interop, pytest.mark.timeout(900)]

GAUGES = {
    "every_s": 0.2,
    "each": "features",
    "before": "CLEAR SILENT GRAPH :gauges",
    "update": """INSERT { GRAPH :gauges { ?gauge :id ?id ; :geometry ?geometry } }
                 WHERE { BIND(IRI(CONCAT("urn:gauge:", STR(?id))) AS ?gauge) }""",
    "types": {"id": "xsd:integer", "geometry": "http://www.opengis.net/ont/geosparql#geoJSONLiteral"},
}


def build_point(number):
    return {"type": "Point", "coordinates": [number + 0.125, 52.5]}


def write_gauges(folder, numbers):
    features = [{"type": "Feature", "id": n, "geometry": build_point(n), "properties": {"level": 1}} for n in numbers]
    (folder / "new").write_text(json.dumps({"type": "FeatureCollection", "features": features}))
    (folder / "new").replace(folder / "gauges.geojson")


@pytest.fixture
def items_url(tmp_path):
    """The URL of a collection with 35 gauges, which `write_gauges` can replace."""
    python = python_packages("pygeoapi", "pygeoapi==0.21.0")
    write_gauges(tmp_path, range(35))
    port = free_port()
    url = f"http://127.0.0.1:{port}"
    provider = {"type": "feature", "name": "GeoJSON", "data": "gauges.geojson", "id_field": "id"}
    config = {
        "server": {"url": url, "encoding": "utf-8", "languages": ["en-US"]},
        "logging": {"level": "ERROR"},
        "resources": {"gauges": {"type": "collection", "title": "Gauges", "extents": {}, "providers": [provider]}},
    }
    (tmp_path / "config.yml").write_text(json.dumps(config))
    (tmp_path / "openapi.yml").write_text("{}")  # generating it would fetch schemas from the web
    command = [python, "-m", "flask", "--app", "pygeoapi.flask_app:APP", "run", "--port", str(port)]
    variables = environment(PYGEOAPI_CONFIG="config.yml", PYGEOAPI_OPENAPI="openapi.yml")
    with subprocess.Popen(command, cwd=tmp_path, env=variables) as server:
        try:
            wait_until(lambda: is_listening(port) or server.poll() is not None, 120)
            assert server.poll() is None
            yield f"{url}/collections/gauges/items"
        finally:
            server.kill()


def hear_change(subscriber):
    """Return the added and the removed geometries of the next notification, by their IDs."""
    notification = subscriber.notification()
    return [
        {int(row["id"]): json.loads(row["geometry"]) for row in values(notification[member])}
        for member in ("addedResults", "removedResults")
    ]


def test_all_features_arrive_together_and_a_deleted_one_leaves(items_url, tmp_path):
    points = {number: build_point(number) for number in range(35)}
    broker = ReloadableBroker(tmp_path / "broker.toml", "--data", tmp_path / "data")
    try:
        with closing(Subscriber(broker.running.ws)) as subscriber:
            subscriber.subscribe("SELECT ?id ?geometry { GRAPH :gauges { ?gauge :id ?id ; :geometry ?geometry } }")
            broker.reload(inputs={"gauges": {"url": items_url, **GAUGES}})
            assert hear_change(subscriber) == [points, {}]

            for number in 33, 2:
                deleted = {number: points.pop(number)}
                write_gauges(tmp_path, points)
                assert hear_change(subscriber) == [{}, deleted]
        assert broker.health()["status"] == "ok"
    finally:
        broker.running.stop()
