"""Tests that run the programs in docs/examples against a broker."""

from __future__ import annotations

import subprocess
import sys
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from triplewire.clients import Iri, connect

EXAMPLES = Path(__file__).parents[2] / "docs" / "examples"
SET = """PREFIX b: <http://building.example/>
DELETE { ?room b:temperature ?old } INSERT { ?room b:temperature ?t } WHERE { OPTIONAL { ?room b:temperature ?old } }"""
OBSERVE = """PREFIX sosa: <http://www.w3.org/ns/sosa/>
INSERT DATA { ?o sosa:resultTime ?time ; sosa:hasSimpleResult ?value }"""


@contextmanager
def run_example(name, url):
    """Run an example program, and yield its standard output."""
    program = subprocess.Popen([sys.executable, EXAMPLES / name, url], stdout=subprocess.PIPE, text=True)
    try:
        yield program.stdout
    finally:
        program.terminate()
        program.wait()
        program.stdout.close()


@pytest.mark.slow
def test_too_warm_example_reports_rooms_crossing_the_threshold(fresh_broker):
    with connect(fresh_broker.http) as app:
        app.update(SET, room=Iri("urn:hall"), t=27)
        with run_example("too_warm.py", fresh_broker.http) as output:
            assert output.readline() == "too warm: urn:hall 27\n"
            app.update(SET, room=Iri("urn:attic"), t=25.5)
            assert output.readline() == "too warm: urn:attic 25.5\n"
            app.update(SET, room=Iri("urn:attic"), t=26)
            app.update(SET, room=Iri("urn:attic"), t=20)
            assert output.readline() == "fine again: urn:attic\n"


@pytest.mark.slow
def test_last_year_example_prints_hourly_average_next_to_that_of_a_year_ago(fresh_broker):
    now = datetime(2026, 5, 1, 12, 0, tzinfo=UTC)
    with connect(fresh_broker.http) as app, app.batch() as batch:
        for number, value in enumerate((17, 18)):
            before = now - timedelta(days=365) + timedelta(minutes=number)
            batch.add(OBSERVE, o=Iri(f"urn:old:{number}"), time=before, value=value)
        batch.add(OBSERVE, o=Iri("urn:new:0"), time=now, value=20)
    with connect(fresh_broker.http) as app, run_example("last_year.py", fresh_broker.http) as output:
        assert output.readline() == "2026-05-01 12:00:00+00:00 20 a year ago 17.5\n"
        app.update(OBSERVE, o=Iri("urn:new:1"), time=now + timedelta(minutes=30, microseconds=1), value=21)
        assert output.readline() == "2026-05-01 12:00:00+00:00 20.5 a year ago 17.5\n"
