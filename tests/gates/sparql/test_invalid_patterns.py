"""Constant patterns and flags that can never work are refused."""

from urllib.parse import unquote

import httpx
import pytest

from triplewire.broker.config import Config, build_section
from triplewire.broker.errors import InvalidSetting
from triplewire.broker.server.settings.checking import check_settings

TAGS = 'INSERT DATA { <urn:a> <urn:tag> "AHU-1" . <urn:b> <urn:tag> "TMP-2" }'
LOOKBEHIND = '"(?<=[A-Z])-", "_"'


def rename(arguments, more=""):
    where = f"?s <urn:tag> ?t {more} BIND(REPLACE(?t, {arguments}) AS ?n)"
    return f"DELETE {{ ?s <urn:tag> ?t }} INSERT {{ ?s <urn:tag> ?n }} WHERE {{ {where} }}"


@pytest.fixture
def client(empty_broker):
    with httpx.Client(base_url=empty_broker.http) as client:
        client.post("/update", data={"update": TAGS}).raise_for_status()
        yield client


def list_tags(client):
    response = client.get("/query", params={"query": "SELECT ?t { ?s <urn:tag> ?t } ORDER BY ?t"})
    return [row["t"]["value"] for row in response.json()["results"]["bindings"]]


def get_warning(response):
    assert response.status_code == 200, response.text
    return unquote(response.headers.get("triplewire-warning", ""))


@pytest.mark.parametrize(
    ("call", "advice"),
    [
        ('REGEX(?t, "^(?!TMP)")', "!REGEX"),
        (f"REPLACE(?t, {LOOKBEHIND})", "put it back with $1"),
        ('REPLACE(?t, "-", "_", "g")', "REPLACE always replaces every match"),
        ('REGEX(?t, STR(?s), "u")', "'u' is not a flag"),
        ('REGEX(?t, "(a")', "a ( is not closed"),
        ('REGEX(?t, "*a"^^<http://www.w3.org/2001/XMLSchema#string>)', "nothing to repeat"),
        (r'REGEX(?t, "\\p{javaLowerCase}")', "unknown class javaLowerCase"),
        ('REGEX(?t, "a"@en)', "not a plain string"),
    ],
)
def test_call_that_never_has_a_value_is_refused(client, call, advice):
    query = f"SELECT ?x {{ ?s <urn:tag> ?t BIND({call} AS ?x) }}"
    response = client.get("/query", params={"query": query})
    assert response.status_code == 400
    assert advice in response.json()["error_description"]
    assert "invalid_pattern" in client.get("/explain", params={"query": query}).text


@pytest.mark.parametrize(
    "call",
    [
        'REGEX(?t, "^(?:A|T)", "i")',
        'REGEX(?t, "(?!", "q")',
        'REGEX(?t, "(?!", LCASE("Q"))',
        r'REGEX(?t, "\\p{Lu}\\P{IsGreek}(?<name>[(?=]?)")',
        'REPLACE(?t, "-", "(?<=")',
    ],
)
def test_call_with_a_value_gets_no_warning(client, call):
    response = client.get("/query", params={"query": f"SELECT ?x {{ ?s <urn:tag> ?t BIND({call} AS ?x) }}"})
    assert all(response.json()["results"]["bindings"])
    assert get_warning(response) == ""


@pytest.mark.parametrize(
    "update",
    [
        rename(LOOKBEHIND),
        rename('"-", "_", "g"'),
        f'INSERT DATA {{ <urn:c> <urn:tag> "new" }} ; {rename(LOOKBEHIND)}',
        rename(LOOKBEHIND, f'FILTER(?t != "{"x" * 70_000}")'),
        rename(LOOKBEHIND, f"VALUES ?s {{ <urn:a> {' '.join(f'<urn:{n}>' for n in range(30_000))} }}"),
    ],
    ids=["lookbehind", "flag", "second operation", "long text", "long VALUES"],
)
def test_update_that_would_lose_values_is_refused_even_after_a_correct_one_of_its_shape(client, update):
    assert get_warning(client.post("/update", data={"update": rename('"2", "3"')})) == ""
    response = client.post("/update", data={"update": update})
    assert response.status_code == 400
    assert "REPLACE never has a value" in response.text
    assert list_tags(client) == ["AHU-1", "TMP-3"]


def test_update_that_only_inserts_is_refused_even_after_a_correct_one_of_its_shape(client):
    template = "INSERT {{ ?s <urn:new> ?n }} WHERE {{ ?s <urn:tag> ?t BIND(REPLACE(?t, {}) AS ?n) }}"
    assert get_warning(client.post("/update", data={"update": template.format('"-", "_"')})) == ""
    assert client.post("/update", data={"update": template.format(LOOKBEHIND)}).status_code == 400


def test_trigger_that_would_lose_values_is_refused():
    with pytest.raises(InvalidSetting, match=r"triggers\.t\.update"):
        check_settings(build_section(Config, {"triggers": {"t": {"update": rename(LOOKBEHIND)}}}))
