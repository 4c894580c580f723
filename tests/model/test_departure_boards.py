"""Departure boards in their natural spelling equal a plain model, and so do the alarms for late trips.

A real broker polls a nested feed of delays and cancellations. Its clock moves through a change of daylight saving time,
often to the very second of a departure. In between, the broker restarts, and gets a new timetable.
"""

from __future__ import annotations

import json
from datetime import UTC, datetime, time, timedelta, timezone
from random import Random
from typing import NamedTuple
from zoneinfo import ZoneInfo

import pytest
from support.feeds import FeedServer
from support.waiting import wait_until

from .naive import OPERATOR
from .processes import BrokerProcess
from .rdf import PREFIXES
from .writes import HttpWrite

ROME = ZoneInfo("Europe/Rome")
STOPS, TRIPS, BOARD_LENGTH, MAX_DELAY_S = range(3), range(8), 3, 300
LIVE = """
    FILTER NOT EXISTS { GRAPH :live { ?trip :status "CANCELED" } }
    OPTIONAL { GRAPH :live { ?call :delay ?delay } }
    BIND(?planned + COALESCE(?delay, 0) * "PT1S"^^xsd:duration AS ?when) FILTER(?when > NOW())"""
BOARD = f"SELECT ?call (STR(?when) AS ?time) {{ %s {LIVE} }} ORDER BY ?when ?call LIMIT {BOARD_LENGTH}"
# As in GTFS, a trip's times count from twelve hours before the noon of its day, and can exceed 24 hours.
PLANNED = """BIND(ADJUST(xsd:dateTime(?day) + "PT12H"^^xsd:duration, "Europe/Rome") - "PT12H"^^xsd:duration + ?departure
    AS ?planned)"""
DATED_BOARD = BOARD % f"?call :stop STOP ; :trip ?trip ; :departure ?departure . ?trip :runsOn ?day {PLANNED}"
TODAYS_BOARD = BOARD % (
    f"""?call :stop STOP ; :trip ?trip ; :departure ?departure . ?trip :weekday ?weekday
    BIND(xsd:date(SUBSTR(STR(ADJUST(NOW(), "Europe/Rome")), 1, 10)) AS ?day) FILTER(?weekday = tw:weekday(?day))
    {PLANNED}"""
)
FEED_INPUT = {
    "every_s": 0.02,
    "each": "$.entity[*].stopTimeUpdate[*]",
    "filters": True,
    "before": "CLEAR SILENT GRAPH :live",
    "update": "INSERT { GRAPH :live { ?call :delay ?delay . ?trip :status ?status . :feed :version ?n } } WHERE {}",
    "bindings": {"call": "id", "delay": "delay", "trip": "$parent.id", "status": "$parent.status"},
    "types": {"call": ":{}", "trip": ":{}", "delay": "xsd:integer?", "status": "xsd:string?", "n": "xsd:integer"},
}
LATE_RULE = {
    "query": "SELECT * { GRAPH :live { ?call :delay ?delay } }",
    "key": "call",
    "when": f"?delay > {MAX_DELAY_S}",
    "missing": "clear",
}


class Call(NamedTuple):
    name: str
    trip: int
    stop: int
    departure_s: int


class Network:
    """The model, and the broker that must agree with it."""

    def __init__(self, rng, start, folder, feed):
        self.rng, self.folder, self.feed = rng, folder, feed
        self.now_s = int(start.timestamp())
        self.all_days = [start.date() + timedelta(days=offset) for offset in range(-1, 5)]
        self.calls, self.days, self.delays, self.canceled, self.version = [], {}, {}, set(), 0
        self.broker = BrokerProcess()
        self.boards = {}
        self.engine = rng.choice(["memory", "disk"])

    def start(self):
        settings = {
            "http": {"host": "127.0.0.1", "port": 0, "keep_alive_s": 600.0},
            "websocket": {"host": "127.0.0.1", "port": 0},
            "store": {"data": str(self.folder / "data"), "engine": self.engine},
            "journal": {"fsync": "never"},
            "sparql": {"prefixes": PREFIXES},
            # Nothing must come right only through a periodic evaluation, or move to the background on a busy machine.
            "scheduler": {"reader_isolation": "thread", "evaluation_s": 100.0, "reevaluation_interval_s": 10.0**7},
            "inputs": {"trips": {"url": self.feed.url, **FEED_INPUT}},
            "alarms": {"late": LATE_RULE},
        }
        self.broker.start(self.folder / "broker.toml", settings, self.now_s)
        for stop in STOPS:
            for board in (DATED_BOARD, TODAYS_BOARD):
                query = board.replace("STOP", f":stop{stop}")
                self.boards[query] = stop, board is TODAYS_BOARD
                self.broker.subscribe(OPERATOR, query)

    def restart(self):
        self.broker.stop()
        self.now_s += self.rng.choice([0, 1800])
        self.start()

    def replace_timetable(self):
        rng = self.rng
        self.calls = [
            Call(f"call{trip}-{stop}", trip, stop, rng.choice([2, 2, 9, 23, 26]) * 3600 + rng.randrange(4) * 600)
            for trip in TRIPS
            for stop in rng.sample(STOPS, 2)
        ]
        self.days = {trip: rng.sample(self.all_days, 4) for trip in TRIPS}
        triples = [
            f':{name} :trip :trip{trip} ; :stop :stop{stop} ; :departure "PT{departure_s}S"^^xsd:duration .'
            for name, trip, stop, departure_s in self.calls
        ]
        for trip, days in self.days.items():
            triples += [f':trip{trip} :runsOn "{day}"^^xsd:date ; :weekday {day.isoweekday()} .' for day in days]
        patterns = " ; ".join(
            f"DELETE WHERE {{ ?s :{name} ?o }}" for name in ("trip", "stop", "departure", "runsOn", "weekday")
        )
        update = f"{patterns} ; INSERT DATA {{ {' '.join(triples)} }}"
        response = self.broker.send(OPERATOR, HttpWrite("POST", "/update", "application/sparql-update", update))
        assert response.status == 200, response.text

    def poll(self):
        rng, self.version = self.rng, self.version + 1
        trips = {call.trip for call in self.calls if call.name in self.delays and rng.random() < 0.6}
        trips.update(rng.sample(TRIPS, 2))
        self.canceled = {trip for trip in sorted(trips) if rng.random() < 0.2}
        delays = {}
        for call in self.calls:
            if call.trip in trips and call.trip not in self.canceled:
                delays[call.name] = rng.choice([self.delays.get(call.name, 0), rng.randrange(-120, 1500)])
        self.delays = delays
        self.feed.document = json.dumps({"entity": [self._describe_trip(trip) for trip in sorted(trips)]}).encode()
        wait_until(lambda: self.broker.query(f"SELECT ?g {{ GRAPH ?g {{ :feed :version {self.version} }} }}"))

    def _describe_trip(self, trip):
        updates = [{"id": call.name, "n": self.version} for call in self.calls if call.trip == trip]
        if trip in self.canceled:
            return {"id": f"trip{trip}", "status": "CANCELED", "stopTimeUpdate": updates}
        return {"id": f"trip{trip}", "stopTimeUpdate": [each | {"delay": self.delays[each["id"]]} for each in updates]}

    def pass_time(self):
        today = datetime.fromtimestamp(self.now_s, ROME).date()
        moments = [when.timestamp() for stop in STOPS for when, _ in self.list_departures(stop)]
        moments.append(datetime.combine(today + timedelta(days=1), time(), ROME).timestamp())
        next_s = int(self.rng.choice(sorted(moments)[:2]))
        self.now_s = next_s - 1
        self.check()
        self.now_s = next_s

    def list_departures(self, stop, today=None):
        """List a stop's coming departures by their dates, or those of `today` by its weekday."""
        departures = []
        for call in self.calls:
            if call.stop != stop or call.trip in self.canceled:
                continue
            days = self.days[call.trip]
            if today is not None:
                days = [today] if any(day.weekday() == today.weekday() for day in days) else []
            for day in days:
                noon = datetime.combine(day, time(12), ROME)
                offset_s = call.departure_s - 12 * 3600 + self.delays.get(call.name, 0)
                when = noon.astimezone(timezone(noon.utcoffset())) + timedelta(seconds=offset_s)
                if when.timestamp() > self.now_s:
                    departures.append((when, call.name))
        return sorted(departures)

    def check(self):
        self.broker.call("settle", self.now_s, 0)
        today = datetime.fromtimestamp(self.now_s, ROME).date()
        for subscription in self.broker.update_subscriptions():
            stop, is_for_today = self.boards[subscription.query]
            departures = self.list_departures(stop, today if is_for_today else None)[:BOARD_LENGTH]
            expected = [(f":{name}", f'"{when.isoformat()}"') for when, name in departures]
            assert sorted(subscription.rows) == sorted(expected), subscription.query
        late_calls = [(f":{name}",) for name, delay in self.delays.items() if delay > MAX_DELAY_S]
        assert sorted(self.broker.query("SELECT ?call { ?call tw:openAlarm [] }")) == sorted(late_calls)

    def check_that_boards_are_incremental(self):
        metrics = self.broker.send(OPERATOR, HttpWrite("GET", "/metrics", "text/plain", "")).text
        counts = [line for line in metrics.splitlines() if line.startswith("triplewire_units_by_kind{")]
        assert sum(float(line.split()[-1]) for line in counts if '"sliced"' in line) == 2  # one plan for each spelling


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_boards_equal_the_model(seed, tmp_path):
    rng = Random(seed)
    change = [datetime(2027, 3, 28, 1, tzinfo=UTC), datetime(2027, 10, 31, 1, tzinfo=UTC)][seed % 2]
    with FeedServer() as feed:
        feed.document = b'{"entity": []}'
        network = Network(rng, change - timedelta(hours=6), tmp_path, feed)
        steps = [network.pass_time] * 30 + [network.poll] * 20 + [network.replace_timetable, network.restart] * 2
        try:
            network.start()
            for step in [network.replace_timetable, *rng.sample(steps, len(steps))]:
                step()
                network.check()
            network.check_that_boards_are_incremental()
        finally:
            network.broker.kill()
    assert network.now_s > change.timestamp()
