"""SEPA's /echo endpoint."""

from __future__ import annotations


def test_echo_returns_method_headers_and_body_without_secrets(sparql):
    headers = {"X-One": "1", "Cookie": "secret"}
    echoed = sparql.http.post("/echo", content="ciao é", headers=headers).json()
    assert (echoed["method"], echoed["protocol"], echoed["body"]) == ("POST", "HTTP", "ciao é")
    assert echoed["headers"]["x-one"] == "1"
    assert "cookie" not in echoed["headers"]
    assert sparql.http.get("/echo").json()["body"] == ""


def test_echo_rejects_a_large_body(sparql):
    assert sparql.http.post("/echo", content="x" * 70_000).status_code == 413
