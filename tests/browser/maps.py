"""Data, locators and a tile server for the tests of maps."""

from __future__ import annotations

import json
import random
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from browser.actions import post_update
from browser.dashboards import build_storing_update

GEO = "http://www.opengis.net/ont/geosparql#"
LABEL = "<http://www.w3.org/2000/01/rdf-schema#label>"
STATIONS_QUERY = "SELECT ?station ?lat ?long ?bikes { ?station <urn:lat> ?lat ; <urn:long> ?long ; <urn:bikes> ?bikes }"
ROOMS_QUERY = "SELECT ?room ?outline ?co2 { ?room <urn:outline> ?outline ; <urn:co2> ?co2 }"
# name: outline in meters, CO2
ROOMS = {
    "Reception": ("0 0, 8 0, 8 6, 0 6", 480),
    "Workshop": ("8 0, 22 0, 22 6, 8 6", 760),
    "Kitchen": ("22 0, 30 0, 30 6, 22 6", 640),
    "Corridor": ("0 6, 30 6, 30 16, 27 16, 27 9, 0 9", 450),
    "Library": ("0 9, 9 9, 9 16, 0 16", 590),
    "Meeting room": ("9 9, 18 9, 18 16, 9 16", 1240),
    "Studio": ("18 9, 27 9, 27 16, 18 16", 910),
}


def wkt(text):
    """Return a WKT literal in SPARQL syntax."""
    return f"{json.dumps(text)}^^<{GEO}wktLiteral>"


def load_stations(broker, count, empty_count):
    """Store stations that are densest in the center of a city, and return their positions. The first are empty."""
    generator = random.Random(1)
    positions = [(generator.gauss(59.92, 0.012), generator.gauss(10.74, 0.03)) for _ in range(count)]
    triples = " ".join(
        f'<urn:station:{index}> {LABEL} "Station {index}" ; <urn:lat> {lat:.6f} ; <urn:long> {long:.6f} ;'
        f" <urn:bikes> {0 if index < empty_count else generator.randint(1, 36)} ."
        for index, (lat, long) in enumerate(positions)
    )
    post_update(broker, f"DROP ALL ; INSERT DATA {{ {triples} }}")
    return positions


def load_rooms(broker, reference_system=""):
    """Store the rooms of a floor, with their outlines in meters."""
    triples = " ".join(
        f'<urn:room:{index}> {LABEL} "{name}" ; <urn:co2> {co2} ;'
        f" <urn:outline> {wkt(f'{reference_system}POLYGON(({outline}))')} ."
        for index, (name, (outline, co2)) in enumerate(ROOMS.items())
    )
    post_update(broker, f"INSERT DATA {{ {triples} }}")


def build_replacing_update(subject, predicate, value):
    """Build the update that replaces a value, for the names `urn:SUBJECT` and `urn:PREDICATE`."""
    pattern = f"<urn:{subject}> <urn:{predicate}>"
    return f"DELETE {{ {pattern} ?old }} INSERT {{ {pattern} {value} }} WHERE {{ {pattern} ?old }}"


def store_map(broker, sparql, **options):
    """Store a dashboard whose only tile is the map Places, and return its route."""
    tile = {"title": "Places", "view": "map", "width": 12, "height": 7, "sparql": sparql, "options": options}
    post_update(broker, build_storing_update("map", {"title": "Map", "tiles": [tile]}))
    return "dashboards?stored=map"


def markers(page):
    """Locate the markers of the visible map."""
    return page.locator(".marker > .mark:visible")


def read_boxes(locator):
    """Return the bounding box and the tooltip of each element."""
    return locator.evaluate_all(
        "elements => elements.map(element => ({ ...element.getBoundingClientRect().toJSON(), title: element.title }))"
    )


def overlap(a, b):
    """Return whether two bounding boxes overlap."""
    return a["right"] > b["x"] and b["right"] > a["x"] and a["bottom"] > b["y"] and b["bottom"] > a["y"]


class TileServer(ThreadingHTTPServer):
    """Server of plain tiles on loopback, which records the path and the headers of each request."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), _TileHandler)
        self.origin = f"http://127.0.0.1:{self.server_port}"
        self.requests = []
        self.status = 200

    def draw_tile(self, path):
        """Return the SVG elements of a tile."""
        return '<rect width="256" height="256" fill="#eee"/>'


class _TileHandler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.requests.append((self.path, self.headers))
        self.send_response(self.server.status)
        self.send_header("Content-Type", "image/svg+xml")
        self.send_header("Cache-Control", "no-store")
        self.end_headers()
        if self.server.status == 200:
            tile = self.server.draw_tile(self.path)
            self.wfile.write(f'<svg xmlns="http://www.w3.org/2000/svg" width="256" height="256">{tile}</svg>'.encode())

    def log_message(self, *arguments):
        pass


@contextmanager
def serve_tiles():
    """Run a TileServer."""
    with TileServer() as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
