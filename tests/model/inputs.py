"""An input whose meaning changes at a reload: the property that it writes is renamed, together with its history.

The model cannot know which posts come before the reload. But either version of the history records the posts of the
same version of the input. So a post lacks its point only if it has met the old input and the new history.
"""

from __future__ import annotations

import contextlib
import json
import threading
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from itertools import count

from support.waiting import TIMEOUT_S

from .naive import OPERATOR, Change
from .rdf import DEFAULT
from .writes import HttpWrite

_SENDER_COUNT = 4


class MeterInput:
    """The leader's input `meter`, if it is enabled. Each post replaces all triples of `:meter` with one reading."""

    def __init__(self, *, is_enabled):
        self.is_enabled = is_enabled
        self.property = ":reading"

    def build_settings(self):
        update = f"DELETE WHERE {{ :meter ?p ?old }} ; INSERT DATA {{ :meter {self.property} ?n }}"
        return {"meter": {"receive": True, "update": update, "bindings": {"n": "n"}}} if self.is_enabled else {}

    def build_history(self):
        return {"query": f"SELECT * {{ ?key {self.property} ?value }}", "key": "key", "value": "value"}

    @contextlib.contextmanager
    def posting(self, leader, model, history_name):
        """Post readings throughout the block, and then assert that the history has each of them once."""
        numbers = count(1)
        is_done = threading.Event()

        def post_until_done():
            while not is_done.is_set():
                _post(leader, next(numbers))

        with ThreadPoolExecutor(_SENDER_COUNT) as pool:
            senders = [pool.submit(post_until_done) for _ in range(_SENDER_COUNT)]
            try:
                yield
            finally:
                is_done.set()
        for sender in senders:
            sender.result()
        _post(leader, 0)  # so that the dataset does not depend on the number of posts
        old_quads = [quad for quad in model.asserted if (quad[0], quad[3]) == (":meter", DEFAULT)]
        model.apply(Change(old_quads, [(":meter", self.property, "0", DEFAULT)]))
        response = leader.send(OPERATOR, HttpWrite("GET", f"/history/{history_name}", "text/plain", ""))
        rows = json.loads(response.text)["results"]["bindings"]
        readings = [int(row["value"]["value"]) for row in rows if "value" in row]
        assert sorted(filter(None, readings)) == [*range(1, next(numbers))], "the history lacks or repeats a post"


def _post(leader, number):
    with contextlib.closing(HTTPConnection("127.0.0.1", leader.port, timeout=TIMEOUT_S)) as connection:
        connection.request("POST", "/inputs/meter", json.dumps({"n": number}).encode())
        response = connection.getresponse()
        assert response.status == 200, response.read()
