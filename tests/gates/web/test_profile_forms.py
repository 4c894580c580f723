"""The path /jsap, and the process behind it."""

from __future__ import annotations

import json

import httpx
import pytest
from support.requirements import JSAP_DATA
from support.secured import SecuredBroker

from triplewire.broker.errors import ProfileError
from triplewire.clients.application import JsapRequestBuilder
from triplewire.clients.connections.asynchronous import load_profile_for_local_broker
from triplewire.clients.profile_upload import answer_request
from triplewire.gates.web.profile_forms import MAX_REQUEST_BYTES
from triplewire.jsap.check_entries import make_sample_binding_values

ASK = json.dumps({"queries": {"Q": {"sparql": "ASK {}"}}})


def answer(files, **operation):
    return answer_request(json.dumps({"files": files} | ({"operation": operation} if operation else {})).encode())


def include(*names):
    return json.dumps({"include": names})


def bind(binding, *texts, sparql="ASK { ?s ?p ?v }"):
    profile = {"queries": {"Q": {"sparql": sparql, "forcedBindings": {"v": binding}}}}
    return answer({"a.jsap": json.dumps(profile)}, kind="query", name="Q", values={"v": texts})


@pytest.mark.needs_data("jsap")
@pytest.mark.slow
@pytest.mark.parametrize("name", sorted(path.name for path in JSAP_DATA.glob("*.jsap")))
def test_each_entry_of_a_real_profile_gets_the_text_of_the_python_client(name):
    names = [name, "localhost.jsap"] if name == "wikidata.federation.jsap" else [name]
    files = {file_name: (JSAP_DATA / file_name).read_text(encoding="utf-8") for file_name in names}
    builder = JsapRequestBuilder(load_profile_for_local_broker(JSAP_DATA / name, 1))  # nothing is sent
    profile = builder.profile
    description = answer(files)
    assert description["name"] == name
    for kind, entries, forms, build in (
        ("update", profile.updates, description["updates"], builder.build_update),
        ("query", profile.queries, description["queries"], builder.build_query),
    ):
        for entry, form in zip(entries.values(), forms, strict=True):
            values = make_sample_binding_values(entry, profile.namespaces)
            texts = {binding["variable"]: binding["defaults"] for binding in form["bindings"]}
            texts |= {variable: [value] for variable, value in values.items()}
            try:
                expected = build(entry.id, values).operation.sparql
            except ProfileError as error:
                expected = str(error)
            response = answer(files, kind=kind, name=entry.id, values=texts)
            assert response.get("sparql", response.get("error")) == expected


@pytest.mark.parametrize(
    ("binding", "texts", "expected"),
    [
        ({"value": 5}, ["5"], '"5"^^<http://www.w3.org/2001/XMLSchema#integer>'),
        ({"value": True}, ["true"], '"true"^^<http://www.w3.org/2001/XMLSchema#boolean>'),
        ({"value": {"type": "uri", "value": "urn:a"}}, ["urn:a", "b"], '{ <urn:a> "b" }'),
        ({"type": "uri"}, ["owl:Thing"], "<http://www.w3.org/2002/07/owl#Thing>"),
    ],
)
def test_default_keeps_its_type_and_a_typed_text_gets_the_declared_one(binding, texts, expected):
    assert expected in bind(binding, *texts)["sparql"]


@pytest.mark.parametrize(
    ("binding", "text"), [({"datatype": "xsd:nonNegativeInteger", "value": "1"}, "-3"), ({"type": "uri"}, "")]
)
def test_invalid_or_missing_value_is_refused(binding, text):
    assert bind(binding, text)["code"] == "invalid_profile"


def test_includes_are_found_among_the_files_in_any_order_and_syntax():
    files = {"c.jsap": ASK, "a.jsap": include("../parts/b.yaml"), "b.yaml": "include: [file:///c.jsap]"}
    description = answer(files)
    assert (description["name"], [query["name"] for query in description["queries"]]) == ("a.jsap", ["Q"])


@pytest.mark.parametrize("template", ["{path}", "file://{path}", "own.jsap"])
def test_file_of_the_broker_is_never_included(tmp_path, monkeypatch, template):
    (tmp_path / "own.jsap").write_text(ASK)
    monkeypatch.chdir(tmp_path)
    response = answer({"a.jsap": include(template.format(path=tmp_path / "own.jsap"))})
    assert response["code"] == "missing_include"
    assert "own.jsap" in response["error"]


@pytest.mark.parametrize(
    ("files", "cause"),
    [
        ({"a.jsap": include("http://example.invalid/b.jsap"), "b.jsap": ASK}, "only files"),
        ({"a.jsap": include("x/b.jsap", "y/b.jsap"), "b.jsap": ASK}, "cannot tell"),
        ({"a.jsap": include("b.jsap"), "b.jsap": include("a.jsap")}, "includes itself"),
        ({"a.jsap": ASK, "b.jsap": ASK}, "separate profiles"),
        ({"../a.jsap": ASK}, "without a folder"),
        ({"a.jsap": 1}, "files"),
        ({"a.jsap": "9" * 5000}, "not JSON"),
        ({}, "files"),
    ],
)
def test_unusable_files_are_refused_with_the_cause(files, cause):
    assert cause in answer(files)["error"]


@pytest.mark.parametrize("template", ["[*a{0}, *a{0}, *a{0}]", "{{<<: [*a{0}, *a{0}, *a{0}]}}"])
def test_yaml_aliases_work_unless_they_multiply(template):
    def write_profile(depth):
        lines = [f"  a{level + 1}: &a{level + 1} {template.format(level)}" for level in range(depth)]
        return "\n".join(["queries: {Q: &a0 {sparql: 'ASK {}'}, R: *a0}", "extended:", *lines])

    assert len(answer({"a.yaml": write_profile(3)})["queries"]) == 2
    assert "aliases" in answer({"a.yaml": write_profile(12)})["error"]


@pytest.mark.slow
def test_route_checks_the_login_the_origin_and_the_request(tmp_path):
    with SecuredBroker(tmp_path, "http.allowed_origins=local") as secured:
        reader = secured.headers("reader")

        def post(headers, files=None, url="/jsap"):
            return secured.http.post(url, json={"files": files or {"a.jsap": ASK}}, headers=headers).status_code

        assert post(reader) == 200
        assert post({}) == 401
        assert post(reader | {"Origin": "https://other.example"}) == 403
        assert post(reader | {"Content-Type": "text/plain"}) == 415
        assert post(reader, url="/jsap?name=a") == 400
        assert post(reader, {"a.jsap": " " * MAX_REQUEST_BYTES}) == 413
        assert secured.http.get("/jsap", headers=reader).status_code == 405


@pytest.mark.slow
def test_value_that_multiplies_is_refused_by_the_limits_of_the_process(broker):
    entry = {"sparql": f"ASK {{ {'?s ?p ?v . ' * 5000} }}", "forcedBindings": {"v": {"value": "x" * 1_000_000}}}
    files = {"a.jsap": json.dumps({"queries": {"Q": entry}})}
    request = {"files": files, "operation": {"kind": "query", "name": "Q", "values": {}}}
    response = httpx.post(f"{broker.http}/jsap", json=request)
    assert response.status_code == 400
    assert "too large" in response.json()["error_description"]
