"""The settings and the query of the live board read random feeds as GTFS-Realtime defines them."""

import json
from datetime import UTC, datetime
from random import Random

import httpx
import pytest
from support.book_blocks import parse_fenced_blocks
from support.checkout import ROOT
from support.feeds import FeedServer
from support.following import update
from support.running import RunningBroker
from support.subscriber import Subscriber, fold
from support.waiting import wait_until

PAGE = (ROOT / "docs/use/live-board.md").read_text(encoding="utf-8")
FILES = {block.title: block.text for block in parse_fenced_blocks(PAGE)}
START_S = int(datetime(2099, 1, 1, tzinfo=UTC).timestamp())
# Sequence numbers need not be consecutive.
TRIPS = {
    "a": {1: "station", 2: "school", 3: "market", 4: "harbor"},
    "b": {10: "harbor", 20: "market"},
    "c": {1: "school", 5: "station", 6: "harbor", 9: "market"},
}


def plan_s(sequence):
    return START_S + 600 * sequence


def format_time(time_s):
    return datetime.fromtimestamp(time_s, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def draw_trip(rng, trip):
    """Return a trip's update, and its departure from the market, which is None if it does not stop there."""
    if rng.random() < 0.15:
        return {"trip": {"tripId": trip, "scheduleRelationship": "CANCELED"}}, None
    predictions = []
    delay_s = 0
    for sequence, stop in TRIPS[trip].items():
        kind = rng.choice(["omitted", "omitted", "SKIPPED", "NO_DATA", "delay", "time"])
        prediction = rng.choice([{"stopSequence": sequence}, {"stopId": stop}])
        if kind in {"delay", "time"}:
            delay_s = rng.randrange(-60, 900)
            event = {"delay": delay_s} if kind == "delay" else {"time": str(plan_s(sequence) + delay_s)}
            predictions.append(prediction | {rng.choice(["arrival", "departure"]): event})
        elif kind != "omitted":
            predictions.append(prediction | {"scheduleRelationship": kind})
        if kind == "NO_DATA":
            delay_s = 0
        if stop == "market":
            departure = None if kind == "SKIPPED" else format_time(plan_s(sequence) + delay_s)
    return {"trip": {"tripId": trip, "scheduleRelationship": "SCHEDULED"}, "stopTimeUpdate": predictions}, departure


@pytest.fixture
def feed():
    with FeedServer() as server:
        server.document = b'{"entity": []}'
        yield server


@pytest.fixture
def broker(feed, tmp_path):
    settings = FILES["broker.toml"].replace("http://localhost:8080/trips.json", feed.url)
    (tmp_path / "broker.toml").write_text(settings.replace("every_s = 2", "every_s = 0.01"), encoding="utf-8")
    running = RunningBroker.start(f"--config={tmp_path / 'broker.toml'}", f"--data={tmp_path / 'data'}", memory=False)
    yield running
    running.stop()


@pytest.mark.slow
def test_board_has_the_departures_that_the_feed_predicts(feed, broker):
    rng = Random(1)
    calls = "".join(
        f"[] ex:trip <http://example.org/trip/{trip}> ; ex:sequence {sequence} ; ex:stop ex:{stop} ; "
        f"ex:planned '{format_time(plan_s(sequence))}'^^xsd:dateTime . "
        for trip, stops in TRIPS.items()
        for sequence, stop in stops.items()
    )
    update(broker, f"INSERT DATA {{ GRAPH ex:timetable {{ {calls} }} }}")
    with Subscriber(broker.ws) as subscriber:
        notifications = [subscriber.subscribe(FILES["board.rq"])]
        for _ in range(40):
            drawn = {trip: draw_trip(rng, trip) for trip in TRIPS}
            entities = [{"tripUpdate": trip_update} for trip_update, _ in drawn.values()]
            feed.document = json.dumps({"entity": entities}).encode()
            wait_until(feed.has_more_requests())
            notifications += [message["notification"] for message in subscriber.all_so_far()]
            rows = map(json.loads, fold(notifications).elements())
            board = sorted((row["trip"]["value"][-1], row["departure"]["value"]) for row in rows)
            assert board == [(trip, departure) for trip, (_, departure) in drawn.items() if departure], entities
    assert httpx.get(f"{broker.http}/health").json()["status"] == "ok"
