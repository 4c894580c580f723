"""Logins with a name and a secret, and callers without a login, at a real broker."""

from __future__ import annotations

import base64
import json
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import httpx
import pytest
from support.events import EventStream
from support.raw import RawHttpConnection
from support.secured import PERMISSIONS, SecuredBroker
from support.stub_endpoint import StubEndpoint
from support.subscriber import Subscriber, values
from support.waiting import wait_until

ANONYMOUS = '[anonymous]\nscopes = ["query", "subscribe"]\nread = ["urn:public"]\n'
TEMPORARY_CLIENTS = "".join(
    f'[clients.{name}]\nscopes = ["query", "update"]\nread = ["*"]\nwrite = ["*"]\n'
    for name in ("revoked", "replaced", "demoted")
)
ALL_PERMISSIONS = PERMISSIONS + TEMPORARY_CLIENTS + ANONYMOUS
LISTED_ORIGIN = "https://listed.example"
ALL_VALUES = "SELECT ?o { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } } ORDER BY ?o"
INSERT = "INSERT DATA { GRAPH <urn:hidden> { <urn:s> <urn:p> 'hidden' } }"
TURTLE = {"content": "<urn:s> <urn:p> 'hidden' .", "headers": {"Content-Type": "text/turtle"}}
WRITES = [
    ("POST", "/update", {"data": {"update": INSERT}}),
    ("POST", "/update", {"content": INSERT, "headers": {"Content-Type": "application/sparql-update"}}),
    ("POST", "/sparql", {"data": {"update": INSERT}}),
    ("POST", "/sparql", {"content": INSERT, "headers": {"Content-Type": "application/sparql-update"}}),
    ("POST", "/secure/update", {"data": {"update": INSERT}}),
    ("POST", "/sparql?graph=urn:hidden", TURTLE),
    ("PUT", "/rdf-graph-store?graph=urn:hidden", TURTLE),
]
FIREFOX = "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0"
FOREIGN_REQUESTS = {
    "form": {"Origin": "https://other.example", "Sec-Fetch-Site": "cross-site"},
    "sandboxed form": {"Origin": "null", "Sec-Fetch-Site": "cross-site"},
    "image": {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "image"},
    "image of a sibling host": {"Sec-Fetch-Site": "same-site", "Sec-Fetch-Dest": "image"},
    "link": {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "document"},
    "redirected link in a mail": {"Sec-Fetch-Site": "none"},
    "same host without TLS": {"Origin": "http://broker", "Host": "broker", "Sec-Fetch-Site": "cross-site"},
    "form without TLS": {"Origin": "http://other.example"},
    "image without TLS": {"User-Agent": FIREFOX},
}


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    folder = tmp_path_factory.mktemp("logins")
    settings = (
        f"store.data={folder / 'data'}",
        f"http.allowed_origins=*,{LISTED_ORIGIN}",
        "http.trusted_proxies=127.0.0.1",
        "security.reregistration=true",
        "security.attempts_per_minute=20",
        "limits.client_subscriptions=3",
        "limits.sockets=24",
        *("sparql.service_hosts=127.0.0.1", "sparql.load_hosts=127.0.0.1"),
        *("history.h.query=SELECT * { GRAPH <urn:public> { ?s ?p ?o } }", "history.h.key=s", "history.h.value=o"),
        "sparql.prefixes.merger=urn:merger:",
    )
    with SecuredBroker(folder, *settings, permissions=ALL_PERMISSIONS) as broker:
        data = "<urn:s> <urn:p> 'default' GRAPH <urn:public> { <urn:s> <urn:p> 'public' }"
        broker.update(f"INSERT DATA {{ {data} }} ; {INSERT}").raise_for_status()
        yield broker


@pytest.fixture
def reload_with(secured):
    """Function that puts other permissions in force until the end of the test."""

    def reload(permissions):
        secured.permissions.write_text(permissions)
        return secured.http.post("/reload", headers=secured.owner_headers())

    yield reload
    reload(ALL_PERMISSIONS).raise_for_status()


def password(secured, name="all"):
    return name, secured.secret(name)


def select(secured, path="/query", headers=None, **options):
    """Return the values that a caller can read, or the status of its refusal."""
    headers = {"Accept": "text/csv"} | (headers or {})
    response = secured.http.get(path, params={"query": ALL_VALUES}, headers=headers, **options)
    return response.text.split()[1:] if response.is_success else response.status_code


def send_repeatedly(connection, credentials, sparql=INSERT):
    """Send the same update three times, so that the last takes the fast path, and return the distinct statuses."""
    login = ""
    if credentials is not None:
        login = f"Authorization: Basic {base64.b64encode(':'.join(credentials).encode()).decode()}\r\n"
    request = (
        f"POST /update HTTP/1.1\r\nHost: localhost\r\n{login}Content-Type: application/sparql-update\r\n"
        f"Content-Length: {len(sparql)}\r\n\r\n{sparql}"
    )
    statuses = set()
    for _ in range(3):
        connection.send(request)
        statuses.add(connection.response("POST")[0])
    return statuses


# Names and secrets


@pytest.mark.slow
@pytest.mark.parametrize(("method", "path", "options"), WRITES)
def test_write_is_challenged_and_then_accepted_with_a_password(secured, method, path, options):
    refusal = secured.http.request(method, path, **options)
    assert refusal.status_code == 401
    assert refusal.headers.get_list("www-authenticate")[0].startswith("Basic realm=")
    assert secured.http.request(method, path, auth=password(secured), **options).is_success
    assert secured.http.request(method, path, auth=password(secured, "reader"), **options).status_code == 403


@pytest.mark.parametrize(("user_agent", "offers_bearer"), [("curl/8.14", True), ("ApacheJena/5.6.0", False)])
def test_challenge_also_offers_bearer_except_to_jena(secured, user_agent, offers_bearer):
    challenge = secured.http.post("/update", headers={"User-Agent": user_agent}).headers["www-authenticate"]
    assert ("Bearer" in challenge) is offers_bearer


@pytest.mark.slow
def test_setting_gives_only_java_clients_the_bearer_challenge_alone(tmp_path):
    with SecuredBroker(tmp_path, "security.java_challenge=bearer") as secured:
        for user_agent in ("ApacheJena/5.6.0", "Java-http-client/21", "curl/8.14"):
            headers = {"User-Agent": user_agent}
            challenge = secured.http.post("/update", headers=headers).headers["www-authenticate"]
            assert "Bearer" in challenge
            assert ("Basic" in challenge) is user_agent.startswith("curl")
            assert select(secured, headers=headers, auth=password(secured)) == []


def test_password_and_token_identify_the_same_client(secured):
    options = {"data": {"update": INSERT}, "params": {"idempotency-key": "shared"}}
    secured.http.post("/update", auth=password(secured), **options).raise_for_status()
    assert "idempotent-replayed" in secured.http.post("/update", headers=secured.headers(), **options).headers
    assert select(secured, auth=password(secured, "reader")) == ["default", "hidden", "public"]
    assert select(secured, auth=password(secured, "some")) == []  # not even what is public
    assert select(secured, auth=password(secured, "nobody")) == 403


def test_invited_person_has_no_password(secured):
    code = secured.invite("ann").rpartition("=")[2]
    assert [select(secured, auth=("ann", secret)) for secret in ("", code)] == [401, 401]


@pytest.mark.parametrize("change", ["revoked", "replaced", "demoted"])
def test_change_of_a_client_applies_to_the_next_request_of_an_open_connection(secured, reload_with, change):
    credentials = password(secured, change)
    with RawHttpConnection(secured.running.http) as connection:
        assert send_repeatedly(connection, credentials) == {200}
        if change == "revoked":
            secured.http.delete("/oauth/clients/revoked", headers=secured.owner_headers()).raise_for_status()
        elif change == "replaced":
            registration = {"register": {"client_identity": change, "grant_types": ["client_credentials"]}}
            new_secret = secured.http.post("/oauth/register", json=registration).json()["credentials"]["client_secret"]
        else:
            reload_with(PERMISSIONS).raise_for_status()
        assert send_repeatedly(connection, credentials) == {403 if change == "demoted" else 401}
        if change == "replaced":
            assert send_repeatedly(connection, (change, new_secret)) == {200}


def test_wrong_secrets_count_against_the_limit_of_the_token_endpoint(secured):
    guesser = {"X-Forwarded-For": "192.0.2.1"}
    assert select(secured, auth=password(secured)) != 401
    statuses = [select(secured, headers=guesser, auth=("all", f"guess-{number}")) for number in range(21)]
    assert statuses == [401] * 20 + [429]
    form = {"grant_type": "client_credentials"}
    assert secured.http.post("/oauth/token", data=form, headers=guesser, auth=("all", "guess")).status_code == 429
    assert select(secured, headers=guesser, auth=password(secured)) == ["default", "hidden", "public"]
    assert select(secured, headers={"X-Forwarded-For": "192.0.2.2"}, auth=("all", "guess")) == 401


def test_concurrent_first_requests_of_a_client_all_succeed(secured):
    credentials = password(secured, "admin")
    with ThreadPoolExecutor(8) as pool:
        results = list(pool.map(lambda _: select(secured, auth=credentials), range(8)))
    assert results == [["default", "hidden", "public"]] * 8


@pytest.mark.parametrize("kind", FOREIGN_REQUESTS)
def test_password_that_a_browser_adds_to_a_foreign_request_is_refused(secured, kind):
    options = {"headers": FOREIGN_REQUESTS[kind], "auth": password(secured)}
    assert select(secured, auth=password(secured)) != 403  # the password is now cached
    assert select(secured, **options) == 403
    assert secured.http.post("/update", data={"update": "DROP ALL"}, **options).status_code == 403


@pytest.mark.parametrize(
    "headers",
    [
        {"Sec-Fetch-Site": "same-origin"},
        {"Origin": LISTED_ORIGIN, "Sec-Fetch-Site": "cross-site"},
        {"Sec-Fetch-Mode": "cors", "User-Agent": "node"},
        {"User-Agent": "Mozilla/5.0 (Windows NT 10.0; Microsoft Windows 10.0.22631; en-US) PowerShell/7.4.1"},
    ],
)
def test_own_and_listed_pages_and_programs_may_send_a_password(secured, headers):
    assert select(secured, headers=headers, auth=password(secured)) == ["default", "hidden", "public"]


@pytest.mark.parametrize("headers", [{"Sec-Fetch-Site": "same-origin"}, *FOREIGN_REQUESTS.values()])
@pytest.mark.parametrize("credentials", [None, ("all", "wrong")])
def test_browser_gets_no_challenge_that_opens_its_dialog(secured, headers, credentials):
    response = secured.http.post("/update", data={"update": INSERT}, headers=headers, auth=credentials)
    assert response.status_code in {401, 403}
    assert "basic" not in response.headers.get("www-authenticate", "").lower()
    assert "access-control-allow-credentials" not in response.headers


@pytest.mark.parametrize("path", ["/oauth/token", "/oauth/revoke"])
def test_oauth_endpoint_opens_no_dialog_and_takes_no_password_from_a_foreign_form(secured, path):
    def post(mode, credentials):
        headers = FOREIGN_REQUESTS["form"] | {"Sec-Fetch-Mode": mode}
        form = {"grant_type": "client_credentials", "token": "x"}
        return secured.http.post(path, data=form, headers=headers, auth=credentials)

    assert "Basic" not in post("navigate", None).headers["www-authenticate"]
    assert [post(mode, password(secured)).status_code for mode in ("navigate", "no-cors", "cors")] == [403, 403, 200]


@pytest.mark.parametrize("path", ["/update", "/sparql"])
def test_get_with_a_password_applies_no_update(secured, path):
    assert secured.http.get(path, params={"update": "DROP ALL"}, auth=password(secured)).is_client_error
    assert select(secured) == ["public"]


# Anonymous callers


def test_anonymous_caller_reads_only_the_public_graph(secured):
    assert select(secured) == select(secured, "/sparql") == ["public"]
    assert secured.http.get("/rdf-graph-store?graph=urn:public").status_code == 200
    for graph in "urn:hidden", "urn:absent":
        response = secured.http.get("/rdf-graph-store", params={"graph": graph})
        assert (response.status_code, response.headers["www-authenticate"][:5]) == (401, "Basic")
    with secured.subscriber() as subscriber, EventStream(secured.http, ALL_VALUES) as events:
        assert values(subscriber.subscribe(ALL_VALUES)["addedResults"]) == [{"o": "public"}]
        assert values(events.next_event().notification["addedResults"]) == [{"o": "public"}]
    identity = secured.http.get("/whoami").json()
    assert (identity["name"], identity["authenticated_by"], identity["streams"]) == (None, "nobody", [])


def test_own_prefixes_are_public_only_if_all_graphs_are(secured, reload_with):
    assert secured.http.get("/prefixes").json()["prefixes"].keys() == {"rdf", "rdfs", "owl", "xsd"}
    reload_with(PERMISSIONS + ANONYMOUS.replace("urn:public", "*")).raise_for_status()
    assert "merger" in secured.http.get("/prefixes").json()["prefixes"]


def test_paths_below_secure_always_need_a_login(secured):
    assert select(secured, "/secure/sparql") == 401
    with Subscriber(secured.running.ws.replace("/subscribe", "/secure/subscribe")) as subscriber:
        assert subscriber.exchange({"subscribe": {"sparql": ALL_VALUES}})["status_code"] == 401


@pytest.mark.parametrize("login", ["Bearer x.y.z", "Bearer", "Basic YTpi", "Basic", "Digest a=b", "", "revoked"])
def test_wrong_login_is_never_anonymous(secured, login):
    if login == "revoked":
        token = secured.token()
        secured.http.post("/oauth/revoke", data={"token": token}, auth=password(secured)).raise_for_status()
        login = f"Bearer {token}"
    headers = {"Authorization": login, "X-Forwarded-For": "192.0.2.3"}
    assert select(secured, headers=headers) == 401
    with EventStream(secured.http, ALL_VALUES, headers=headers) as events:
        assert events.response.status_code == 401
    with Subscriber(secured.running.ws, additional_headers=headers) as subscriber:
        assert subscriber.exchange({"subscribe": {"sparql": ALL_VALUES}})["status_code"] == 401


@pytest.mark.parametrize("login", ["Bearer x.y.z", "Bearer ", "Basic YTpi", {"token": "x"}, 1, "", False])
def test_wrong_login_in_a_message_is_never_anonymous(secured, login):
    with secured.subscriber() as subscriber:
        assert subscriber.exchange({"subscribe": {"sparql": ALL_VALUES, "authorization": login}})["status_code"] == 401


def test_message_without_a_token_gains_nothing_from_an_earlier_token(secured):
    with secured.subscriber() as subscriber:
        spuid = subscriber.subscribe(ALL_VALUES, authorization=f"Bearer {secured.token()}")["spuid"]
        assert values(subscriber.subscribe(ALL_VALUES)["addedResults"]) == [{"o": "public"}]
        assert subscriber.exchange({"unsubscribe": {"spuid": spuid}})["error"] == "sid_not_found"
        assert subscriber.exchange({"renew": {}})["status_code"] == 401


def test_each_address_has_the_quotas_of_a_client(secured):
    def connect(address):
        return Subscriber(secured.running.ws, additional_headers={"X-Forwarded-For": address})

    with connect("192.0.2.4") as first, connect("192.0.2.4") as second, connect("192.0.2.5") as other:
        for _ in range(3):
            first.subscribe(ALL_VALUES)
        assert second.exchange({"subscribe": {"sparql": ALL_VALUES}})["error"] == "too_many_requests"
        with EventStream(secured.http, ALL_VALUES, headers={"X-Forwarded-For": "192.0.2.4"}) as events:
            assert events.response.status_code == 429
        other.subscribe(ALL_VALUES)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("section", "result"), [("", 401), ("[anonymous]", 401), (ANONYMOUS.replace("urn:public", "default"), ["default"])]
)
def test_reload_applies_to_anonymous_queries_and_subscriptions(secured, reload_with, section, result):
    with secured.subscriber() as subscriber, EventStream(secured.http, ALL_VALUES) as events:
        subscriber.subscribe(ALL_VALUES)
        events.next_event()
        reload_with(PERMISSIONS + section).raise_for_status()
        assert subscriber.hear()["status_code"] == 403
        assert json.loads(events.next_event().data)["status_code"] == 403
    assert select(secured) == result


def test_anonymous_write_beyond_its_rights_is_challenged(secured, reload_with):
    reload_with(f'{PERMISSIONS}[anonymous]\nscopes = ["update"]\nwrite = ["urn:guests"]').raise_for_status()
    with RawHttpConnection(secured.running.http) as connection:
        assert send_repeatedly(connection, None, "DELETE DATA { GRAPH <urn:guests> { <a> <b> 1 } }") == {200}
        assert send_repeatedly(connection, None, "DELETE DATA { GRAPH <urn:hidden> { <a> <b> 1 } }") == {401}
    assert select(secured) == 401


@pytest.mark.parametrize("padding", ["", " " * 5000])
def test_anonymous_caller_cannot_reach_the_allowed_hosts(secured, reload_with, padding):
    reload_with(PERMISSIONS + ANONYMOUS.replace('"query"', '"query", "update"') + 'write = ["*"]').raise_for_status()
    own_url = secured.running.http
    query = f"SELECT ?s {{ SERVICE <{own_url}/query> {{ ?s ?p ?o }} }}{padding}"
    direct_post = {"content": query, "headers": {"Content-Type": "application/sparql-query"}}
    assert {secured.http.post("/query", **direct_post).status_code for _ in range(3)} == {401}
    assert secured.http.post("/sparql", data={"query": query}).status_code == 401
    assert secured.http.get("/history/h", params={"keys": query}).status_code == 401
    with secured.subscriber() as subscriber, EventStream(secured.http, query) as events:
        assert subscriber.exchange({"subscribe": {"sparql": query}})["status_code"] == 401
        assert events.response.status_code == 401
    with RawHttpConnection(own_url) as connection:
        for update in f"LOAD SILENT <{own_url}/health>", f"INSERT {{ ?s ?s ?s }} WHERE {{ {query} }}":
            assert send_repeatedly(connection, None, update + padding) == {401}
    assert secured.http.post("/query", data={"query": f"ASK {{ ?service <urn:load> 'SERVICE' }}{padding}"}).is_success


def test_contexts_of_json_ld_are_downloaded_only_for_a_client_with_a_login(secured, reload_with):
    reload_with(f'{PERMISSIONS}[anonymous]\nscopes = ["update"]\nwrite = ["urn:guests"]').raise_for_status()
    with closing(StubEndpoint()) as server:
        server.answer = (200, "application/ld+json", '{"@context": {"@vocab": "urn:v:"}}')
        body = json.dumps({"@context": server.url, "@id": "urn:s", "name": "x"})
        url, headers = "/rdf-graph-store?graph=urn:guests", {"Content-Type": "application/ld+json"}
        assert secured.http.post(url, content=body, headers=headers).status_code == 400
        assert not server.asked
        assert secured.http.post(url, content=body, headers=headers | secured.owner_headers()).is_success
    secured.update("DROP GRAPH <urn:guests>").raise_for_status()


@pytest.mark.slow
def test_anonymous_callers_of_many_addresses_leave_half_of_the_sockets_to_clients(secured):
    def is_admitted(stack, number):
        headers = {"X-Forwarded-For": f"198.51.100.{number}"}
        if number % 2:
            return stack.enter_context(EventStream(secured.http, ALL_VALUES, headers=headers)).response.is_success
        subscriber = stack.enter_context(Subscriber(secured.running.ws, additional_headers=headers))
        return "notification" in subscriber.exchange({"subscribe": {"sparql": ALL_VALUES}})

    for _ in range(2):  # closed connections count no longer
        wait_until(lambda: not secured.http.get("/connections", headers=secured.owner_headers()).json()["connections"])
        with ExitStack() as stack:
            assert [is_admitted(stack, number) for number in range(14)] == [True] * 12 + [False] * 2
            stack.enter_context(secured.subscriber()).subscribe(ALL_VALUES, authorization=f"Bearer {secured.token()}")


def test_anonymous_key_must_be_long_and_holds_for_a_retry_from_another_address(secured, reload_with):
    reload_with(f'{PERMISSIONS}[anonymous]\nscopes = ["update"]\nwrite = ["urn:guests"]').raise_for_status()

    def send(key, address):
        headers = {"Idempotency-Key": key, "X-Forwarded-For": address}
        return secured.http.post("/update", data={"update": "DROP SILENT GRAPH <urn:guests>"}, headers=headers)

    assert send("app:999999", "192.0.2.6").status_code == 400
    key = f"{uuid.uuid4().hex}:1"
    responses = [send(key, address) for address in ("192.0.2.6", "192.0.2.7")]
    assert ["idempotent-replayed" in response.headers for response in responses] == [False, True]


def test_stream_port_needs_a_login(secured):
    assert httpx.get(f"{secured.running.streams}/events/long-polling?non-blocking=1").status_code == 401
