"""/echo, as SEPA has it."""

from __future__ import annotations


def test_a_request_comes_back(sparql):
    """Its method, its headers and its body, and no secret that a proxy may have added."""
    headers = {"X-One": "1", "Cookie": "secret"}
    told = sparql.http.post("/echo", content="ciao é", headers=headers).json()
    assert (told["method"], told["protocol"], told["body"]) == ("POST", "HTTP", "ciao é")
    assert told["headers"]["x-one"] == "1"
    assert "cookie" not in told["headers"]
    assert sparql.http.get("/echo").json()["body"] == ""


def test_it_has_a_bound(sparql):
    """It is for looking, not for loading."""
    assert sparql.http.post("/echo", content="x" * 70_000).status_code == 413
