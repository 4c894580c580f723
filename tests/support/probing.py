"""Latency probe that sends updates to a busy broker from a separate process."""

from __future__ import annotations

import multiprocessing
import time
from contextlib import contextmanager

import httpx

from .waiting import TIMEOUT_S

_CONTEXT = multiprocessing.get_context("spawn")


@contextmanager
def probe_update_latency(url, per_s=50):
    """Send updates during the block, and yield a list that afterwards contains their durations in seconds."""
    here, there = _CONTEXT.Pipe()
    process = _CONTEXT.Process(target=_probe, args=(url, 1 / per_s, there))
    process.start()
    there.close()
    assert here.recv() == "began"
    found = []
    try:
        yield found
    finally:
        here.send("stop")
        found += here.recv()
        process.join()
        here.close()


def _probe(url, every_s, pipe):
    latencies = []
    with httpx.Client(timeout=TIMEOUT_S) as client:
        pipe.send("began")
        due = time.perf_counter()
        while not pipe.poll():
            number = len(latencies)
            text = f"DELETE WHERE {{ <urn:probe> <urn:value> ?o }} ; INSERT DATA {{ <urn:probe> <urn:value> {number} }}"
            # Measure from the scheduled time, so that a stalled broker does not get fewer samples.
            time.sleep(max(0.0, due - time.perf_counter()))
            client.post(f"{url}/update", data={"update": text}).raise_for_status()
            latencies.append(time.perf_counter() - due)
            due = max(due + every_s, time.perf_counter() - 1.0)
    pipe.send(latencies)
