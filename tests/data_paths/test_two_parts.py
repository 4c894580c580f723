"""Several parts fail at once, and none of their problems hides another."""

from __future__ import annotations

import subprocess
import sys

import pytest
from support.numbered_readings import format_overrides
from support.running import free_port
from support.value_histories import HTTP, update
from support.waiting import wait_until

from triplewire.broker.runtime.problems import MAX_NAMED_PROBLEMS

from .link import HOST
from .row import format_reading
from .rows.streams import create_event, publish
from .site import Site

pytestmark = pytest.mark.slow


@pytest.fixture
def site(tmp_path):
    with Site(tmp_path, None) as site:
        yield site


def create_failing_predicate():
    """Return a filter plug-in that always raises."""
    return lambda _: 1 / 0


def read_reason(broker, part):
    return HTTP.get(f"{broker.http}/health").json()["problems"].get(part, {}).get("reason", "")


def describe_silent_inputs(names):
    return {name: {"receive": True, "update": format_reading(0), "max_silence_s": 0.1} for name in names}


def test_health_and_status_name_both_failing_sections_of_each_kind(site):
    unreachable_url = f"http://{HOST}:{free_port()}"
    output = {"url": unreachable_url, "query": "SELECT ?n { ?s <urn:n> ?n }"}
    streams = {
        "events": {"history_items": 10},
        "mirror": {"kind": "relay", "url": f"{unreachable_url}/events"},
        "checked": {"kind": "filter", "of": "events", "python": f"{__name__}:{create_failing_predicate.__name__}"},
    }
    broker = site.start_broker(
        *format_overrides("inputs", describe_silent_inputs(["north", "south"])),
        *format_overrides("outputs", {"pager": output, "archive": output}),
        *format_overrides("streams", streams),
        env={"PYTHONPATH": ":".join(sys.path)},
    )
    update(broker, format_reading(1))
    publish(broker, [create_event(1)]).raise_for_status()
    texts_by_part = {
        "inputs": ["north: ", "south: "],
        "outputs": ["pager: ", "archive: "],
        "streams": ["mirror: ", "checked: ", "ZeroDivisionError"],
    }
    wait_until(
        lambda: all(text in read_reason(broker, part) for part, texts in texts_by_part.items() for text in texts)
    )
    assert 'triplewire_losses_total{part="streams"} 1.0' in HTTP.get(f"{broker.http}/metrics").text

    command = [sys.executable, "-P", "-m", "triplewire.clients", "status", "--url", broker.http]
    status = subprocess.run(command, capture_output=True, text=True, check=False)
    problem_lines = "".join(line for line in status.stdout.splitlines() if line.startswith("problem"))
    assert status.returncode == 1
    assert all(text in problem_lines for texts in texts_by_part.values() for text in texts)


def test_failing_sections_beyond_the_bound_are_counted(site):
    names = [f"device{number}" for number in range(MAX_NAMED_PROBLEMS + 17)]
    broker = site.start_broker(*format_overrides("inputs", describe_silent_inputs(names)))
    wait_until(lambda: "17" in read_reason(broker, "inputs").rpartition("; ")[2].split())
    reason = read_reason(broker, "inputs")
    assert sum(f"{name}: " in reason for name in names) == MAX_NAMED_PROBLEMS
