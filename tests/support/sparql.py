"""Minimal SPARQL HTTP client for tests, which neither alters requests nor hides errors."""

from __future__ import annotations

import time
from typing import Any, Self

import httpx

from .waiting import TIMEOUT_S

QUERY, UPDATE = "application/sparql-query", "application/sparql-update"


class Sparql:
    """SPARQL client with a persistent connection to one broker."""

    def __init__(self, url: str, timeout_s: float = TIMEOUT_S) -> None:
        self.http = httpx.Client(base_url=url, timeout=timeout_s, trust_env=False)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.http.close()

    def query(self, sparql: str, accept: str | None = None, **parameters: Any) -> httpx.Response:
        """POST a query directly, and return the response whatever its status."""
        headers = {"Content-Type": QUERY} | ({"Accept": accept} if accept else {})
        return self.http.post("/query", content=sparql, headers=headers, params=parameters)

    def post_update(self, sparql: str, **parameters: Any) -> httpx.Response:
        """POST an update directly, and return the response whatever its status."""
        return self.http.post("/update", content=sparql, headers={"Content-Type": UPDATE}, params=parameters)

    def update(self, sparql: str, **parameters: Any) -> None:
        """Send an update, and assert that it succeeds."""
        response = self.post_update(sparql, **parameters)

        assert response.status_code == 200, response.text

    def rows(self, sparql: str, **parameters: Any) -> list[dict[str, str]]:
        """Run a SELECT query that must succeed, and return its rows with each term reduced to its value."""
        response = self.query(sparql, **parameters)

        assert response.status_code == 200, response.text
        found = response.json()["results"]["bindings"]
        return [{name: term["value"] for name, term in row.items()} for row in found]

    def ask(self, sparql: str, **parameters: Any) -> bool:
        """Run an ASK query that must succeed, and return its result."""
        return self.query(sparql, **parameters).json()["boolean"]

    def health(self) -> dict[str, Any]:
        """Fetch the broker's health report."""
        return self.http.get("/health").json()

    def wait_for_health(self, within_s: float = 30, **wanted: Any) -> None:
        """Wait until the broker's health report contains the expected values.

        The wait is short, so that a default limit of the broker, such as 60 s for a query, cannot end it in time.
        """
        deadline = time.monotonic() + within_s
        while True:
            health = self.health()
            if all(health[name] == value for name, value in wanted.items()):
                return
            assert time.monotonic() < deadline, f"{wanted} is not so within {within_s} s: {health}"
            time.sleep(0.01)
