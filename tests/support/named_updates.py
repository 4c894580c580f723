"""A caller and a prefix for the tests of named updates, and a race for one slot."""

import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from itertools import cycle, islice

import httpx

from triplewire.broker.rights import NO_RIGHTS, Access

from .waiting import TIMEOUT_S

PREFIX = "PREFIX : <urn:x:> "
RUNNER = Access("ann", frozenset(), replace(NO_RIGHTS, runnable_updates=frozenset({"u", "absent"})))
ANN = "<urn:triplewire:user:client:ann>"
# The prepared planner evaluates the pattern of `book`, and a reader process that of `book_range`.
BOOKING_SETTINGS = """
[updates.book]
update = "INSERT DATA { [] <urn:slot> ?slot }"
types = {slot = "xsd:integer"}
refuse = {Negative = "FILTER(?slot < 0)", Taken = "?other <urn:slot> ?slot"}

[updates.book_range]
update = "INSERT DATA { [] <urn:slot> ?slot }"
types = {slot = "xsd:integer"}
refuse = {Taken = "?other <urn:slot> ?used FILTER(ABS(?used - ?slot) < 1)"}
"""


def race_for_slot(urls, name, slot, count=50):
    """Call an update of `BOOKING_SETTINGS` at once from many connections. Count the reasons, with None for success."""
    barrier = threading.Barrier(count)

    def call(url):
        barrier.wait(30)
        response = http.post(f"{url}/updates/{name}", json={"slot": slot})
        assert response.status_code in {200, 409}, response.text
        return response.json().get("error_description")

    with httpx.Client(timeout=TIMEOUT_S) as http, ThreadPoolExecutor(count) as pool:
        return Counter(pool.map(call, islice(cycle(urls), count)))
