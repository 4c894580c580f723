"""Invitations and sessions, against real brokers."""

from __future__ import annotations

import stat
from concurrent.futures import ThreadPoolExecutor

import httpx
import jwt
import pytest
from support.identity_provider import OPEN_PERMISSIONS
from support.running import RunningBroker, free_port
from support.secured import PERMISSIONS, SecuredBroker
from support.waiting import wait_until

from triplewire.broker.security.roles import DASHBOARDS_GRAPH

from .browsers import INSERT, Browser, bearer, query, revoke

SAVE_DASHBOARD = f"INSERT DATA {{ GRAPH <{DASHBOARDS_GRAPH}> {{ <urn:d> <urn:p> 1 }} }}"


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    settings = "security.registration=open", "security.reregistration=true", "security.token_while_valid=refuse"
    with SecuredBroker(tmp_path_factory.mktemp("sharing"), *settings) as broker:
        yield broker


def list_states(secured):
    invitations = secured.http.get("/oauth/invitations", headers=secured.owner_headers()).json()["invitations"]
    return {invitation["name"]: invitation["state"] for invitation in invitations}


@pytest.mark.slow
@pytest.mark.parametrize(("role", "write_status"), [("viewer", 403), ("editor", 200)])
def test_only_an_editor_writes_and_neither_administers(secured, role, write_status):
    headers = secured.invited_headers(f"the {role}", role)
    assert query(secured, headers).status_code == 200
    assert secured.update(INSERT, headers).status_code == write_status
    assert secured.update(SAVE_DASHBOARD, headers).status_code == write_status
    for path in ("/metrics", "/journal", "/oauth/clients", "/oauth/invitations"):
        assert secured.http.get(path, headers=headers).status_code == 403
    assert secured.http.post("/oauth/invitations", data={"name": "x"}, headers=headers).status_code == 403


def test_invited_administrator_edits_and_administers_until_revoked(secured):
    headers = secured.invited_headers("the administrator", "admin")
    assert secured.update(INSERT, headers).status_code == 200
    for path in ("/metrics", "/oauth/clients", "/oauth/invitations"):
        assert secured.http.get(path, headers=headers).status_code == 200
    revoke(secured, "the administrator")
    assert secured.http.get("/metrics", headers=headers).status_code == 401


def test_invitations_need_the_owner_or_an_administrator(secured):
    for headers in ({}, {"Authorization": "Bearer guess"}, {"Authorization": "Bearer"}):
        assert secured.http.post("/oauth/invitations", data={"name": "x"}, headers=headers).status_code == 401
        assert secured.http.get("/oauth/invitations", headers=headers).status_code == 401
        assert secured.http.delete("/oauth/invitations?name=x", headers=headers).status_code == 401
    assert secured.http.post("/oauth/invitations", data={"name": "x"}, headers=secured.headers("admin")).is_success
    assert query(secured, secured.owner_headers()).status_code == 200
    assert stat.S_IMODE((secured.security_directory / "owner.json").stat().st_mode) == 0o600


@pytest.mark.parametrize(
    ("fields", "status"),
    [
        ({"name": "nobody"}, 409),
        ({"name": "SEPATest"}, 409),
        ({"name": ""}, 400),
        ({"name": "a\nb"}, 400),
        ({"name": "a", "role": "owner"}, 400),
        ({"name": "a", "expires_in": "0"}, 400),
        ({"name": "a", "expires_in": "9" * 5000}, 400),
    ],
)
def test_invalid_invitation_is_refused(secured, fields, status):
    assert secured.http.post("/oauth/invitations", data=fields, headers=secured.owner_headers()).status_code == status


def test_people_and_clients_cannot_take_each_other_s_names(secured):
    secured.secret("program")
    headers = secured.owner_headers()
    assert secured.http.post("/oauth/invitations", data={"name": "program"}, headers=headers).status_code == 409
    assert revoke(secured, "program").status_code == 404
    code = secured.invite("person").rpartition("=")[2]
    registration = {"register": {"client_identity": "person", "grant_types": ["client_credentials"]}}
    assert secured.http.post("/oauth/register", json=registration).status_code == 401
    form = {"grant_type": "client_credentials"}
    assert secured.http.post("/oauth/token", data=form, auth=("person", code)).status_code == 401


def test_link_works_for_exactly_one_of_several_browsers(secured):
    link = secured.invite("Zoë <b>/: ?")
    for code in (link[:-1], "x", "é.é", "." * 1000):
        assert Browser(secured).accept(code).status_code == 400
    with ThreadPoolExecutor(4) as pool:
        statuses = pool.map(lambda _: Browser(secured).accept(link).status_code, range(4))
    assert sorted(statuses) == [200, 400, 400, 400]
    assert list_states(secured)["Zoë <b>/: ?"] == "accepted"


@pytest.mark.slow
def test_expired_and_revoked_links_are_refused(secured):
    expired_link, revoked_link = secured.invite("late", expires_in=1), secured.invite("unwanted")
    assert list_states(secured)["unwanted"] == "open"
    assert revoke(secured, "unwanted").status_code == 204
    wait_until(lambda: list_states(secured)["late"] == "expired")
    assert list_states(secured)["unwanted"] == "revoked"
    assert [Browser(secured).accept(link).status_code for link in (expired_link, revoked_link)] == [400, 400]


@pytest.mark.parametrize("end", [revoke, SecuredBroker.invite])
def test_revoking_or_inviting_again_ends_the_session_and_its_tokens(secured, end):
    browser = Browser(secured)
    browser.accept(secured.invite("ann", "editor"))
    headers = bearer(browser.post("renew"))
    end(secured, "ann")
    assert query(secured, headers).status_code == 401
    assert browser.post("renew").status_code == 204


def test_logout_ends_all_tokens_of_its_session_and_no_other_session(secured):
    laptop, phone = Browser(secured), Browser(secured)
    credentials = {"client_id": "all", "client_secret": secured.secret("all")}
    first_window, on_phone = (bearer(browser.post("start", **credentials)) for browser in (laptop, phone))
    second_window, unused = bearer(laptop.post("renew")), bearer(laptop.post("renew"))
    assert [query(secured, headers).status_code for headers in (first_window, second_window)] == [200, 200]
    copy = Browser(secured, laptop.cookies)
    assert laptop.post("end").status_code == 204
    assert copy.post("renew").status_code == 204
    assert [query(secured, headers).status_code for headers in (first_window, second_window, unused)] == [401] * 3
    assert query(secured, on_phone).status_code == 200
    assert query(secured, bearer(phone.post("renew"))).status_code == 200


def test_cookie_is_no_token_and_cannot_be_altered_or_used_by_other_sites(secured):
    browser = Browser(secured)
    token = browser.accept(secured.invite("careful")).json()["access_token"]
    [(name, cookie)] = browser.cookies.items()
    assert query(secured, {"Cookie": f"{name}={cookie}"}).status_code == 401
    assert query(secured, {"Authorization": f"Bearer {cookie}"}).status_code == 401
    secured.secret("admin")
    claims = jwt.decode(cookie, options={"verify_signature": False}) | {"sub": "admin"}
    wrong_key = jwt.Key.from_secret("k" * 32)
    for text in (token, "x", cookie[:-4], jwt.encode(claims, wrong_key), jwt.encode(claims, None, "none")):
        assert Browser(secured, {name: text}).post("renew").status_code == 204
    for action in ("start", "renew", "end"):
        for headers in ({"Sec-Fetch-Site": "same-site"}, {"Origin": "https://localhost:1"}, {"Origin": "null"}):
            assert browser.post(action, headers).status_code == 403
    assert browser.post("renew").status_code == 200


@pytest.mark.slow
def test_session_survives_a_restart_and_groups_limit_the_graphs_of_a_role(tmp_path):
    with SecuredBroker(tmp_path) as secured:
        viewer, editor = Browser(secured), Browser(secured)
        viewer.accept(secured.invite("ann"))
        editor.accept(secured.invite("bob", "editor"))
        old_owner_headers = secured.owner_headers()
    assert not (secured.security_directory / "owner.json").exists()
    groups = """
        [groups.viewer]
        scopes = ["admin", "update"]
        read = ["urn:public"]
        write = ["*"]
        [groups.editor]
        write = ["urn:public"]
        [clients.ann]
        scopes = ["admin", "query", "update"]
        read = ["*"]
        write = ["*"]
    """
    with SecuredBroker(tmp_path, permissions=PERMISSIONS + groups) as secured:
        viewer.secured = editor.secured = secured
        assert secured.http.get("/oauth/invitations", headers=old_owner_headers).status_code == 401
        grant = editor.post("renew")
        assert grant.json()["writable_graphs"] == ["urn:public", DASHBOARDS_GRAPH]
        assert secured.update(INSERT, bearer(grant)).status_code == 403
        assert secured.update(SAVE_DASHBOARD, bearer(grant)).status_code == 200
        secured.update(
            "INSERT DATA { GRAPH <urn:public> { <urn:a> <urn:p> 1 } GRAPH <urn:private> { <urn:a> <urn:p> 1 } }"
        )
        headers = bearer(viewer.post("renew"))
        rows = query(secured, headers, "SELECT ?g { GRAPH ?g { ?s ?p ?o } }").json()["results"]["bindings"]
        assert {row["g"]["value"] for row in rows} == {"urn:public", DASHBOARDS_GRAPH}
        assert secured.update(SAVE_DASHBOARD, headers).status_code == 403


@pytest.mark.slow
def test_broker_that_trusts_the_issuer_applies_the_role_and_not_its_default_permissions(tmp_path):
    """This is how a follower accepts its leader's tokens."""
    port = free_port()
    issuer = f"https://localhost:{port}"
    with SecuredBroker(tmp_path, f"tls.https_port={port}", f"security.issuer={issuer}") as leader:
        headers = leader.invited_headers("ann")
        token = headers["Authorization"].removeprefix("Bearer ")
        with pytest.raises(jwt.InvalidAudienceError):  # as at a broker that does not know roles
            jwt.decode(token, audience="triplewire", options={"verify_signature": False, "verify_aud": True})
        settings = f"security.provider={issuer}", f"security.provider_ca={leader.authority.ca}", OPEN_PERMISSIONS
        follower = RunningBroker.start("--secure", *(part for setting in settings for part in ("--set", setting)))
        try:
            assert httpx.post(f"{follower.http}/query", data={"query": "ASK {}"}, headers=headers).status_code == 200
            assert httpx.post(f"{follower.http}/update", data={"update": INSERT}, headers=headers).status_code == 403
        finally:
            follower.stop()
