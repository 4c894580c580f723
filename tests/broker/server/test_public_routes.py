"""Which paths admit whom. The paths come from a running broker, so a new one is tested without being listed here."""

from __future__ import annotations

import re

import httpx
import pytest

from triplewire.broker.runtime.owner_file import OwnerFile
from triplewire.broker.server.app import serve_broker
from triplewire.broker.server.settings.source import SettingsSource
from triplewire.gates.http.router import Router

pytestmark = pytest.mark.slow

PERMISSIONS = """
[anonymous]
scopes = ["query", "subscribe"]
read = ["urn:public"]

[clients.operator]
scopes = ["query", "update", "subscribe", "publish", "admin"]
read = ["*"]
write = ["*"]
"""
# Everything that the public must not learn has "hidden" in its name.
SETTINGS = """
[sparql.prefixes]
hidden = "urn:hidden:"

[history.public]
query = "SELECT ?s ?o { GRAPH <urn:public> { ?s ?p ?o } }"
key = "s"
value = "o"

[history.hidden]
query = "SELECT ?s ?o { GRAPH <urn:hidden> { ?s ?p ?o } }"
key = "s"
value = "o"

[streams.hidden]
kind = "subscription"
query = "SELECT * { GRAPH <urn:public> { ?s ?p ?o } }"
"""
DATA = "INSERT DATA { GRAPH <urn:public> { <urn:s> <urn:p> 1 } GRAPH <urn:hidden> { <urn:hidden> <urn:p> 2 } }"
EVERYTHING = "SELECT * { GRAPH ?g { ?s ?p ?o } }"
METHODS = ("GET", "POST", "PUT", "DELETE")
NO_EVENTS = {"Accept": "*/*, text/event-stream;q=0"}  # the response to a subscription would have no end
# Open also without [anonymous]: the web interface's files, the status, and the paths at which one logs in.
OPEN_PATHS = re.compile(
    r"/|/health|/triplewire\.js|/assets/.*|/\.well-known/.*|/oauth/(register|token|revoke|jwks|address|session/.*)"
)
# Their handlers check the caller themselves, after FastAPI has checked the method.
SELF_CHECKING_PATHS = {"/streams", "/reload", "/oauth/invitations"}
PASSWORD_PATHS = {"/query", "/update", "/updates", "/sparql", "/rdf-graph-store"}
ANONYMOUS_PATHS = PASSWORD_PATHS - {"/update", "/updates"}
ANONYMOUS_PATHS |= {"/subscribe", "/history", "/whoami", "/prefixes", "/explain/patterns", "/jsap"}


@pytest.fixture
def routed_paths(monkeypatch):
    """The paths that brokers of this process give to their routers."""
    paths = set()
    add_route = Router.add_route

    def record_route(router, path, *arguments, **options):
        paths.add(path)
        add_route(router, path, *arguments, **options)

    monkeypatch.setattr(Router, "add_route", record_route)
    return paths


async def test_only_the_listed_paths_admit_callers_without_a_token(tmp_path, routed_paths):
    (tmp_path / "permissions.toml").write_text(PERMISSIONS)
    (tmp_path / "broker.toml").write_text(SETTINGS)
    overrides = (
        *("http.port=0", "websocket.port=0", "stream.port=0", f"store.data={tmp_path}/data"),
        *("security.enabled=true", f"security.permissions={tmp_path}/permissions.toml"),
        *("security.secret_kib=8", "security.attempts_per_minute=0"),
    )
    source = SettingsSource(tmp_path / "broker.toml", overrides)
    async with (
        serve_broker(source.load(), source=source) as broker,
        httpx.AsyncClient(base_url=f"http://{broker.addresses.http}", headers=NO_EVENTS) as http,
    ):
        owner = {"Authorization": f"Bearer {OwnerFile.read(tmp_path / 'data').key}"}
        (await http.post("/update", data={"update": DATA}, headers=owner)).raise_for_status()
        registration = {"register": {"client_identity": "operator", "grant_types": ["client_credentials"]}}
        secret = (await http.post("/oauth/register", json=registration)).json()["credentials"]["client_secret"]
        documented_paths = (await http.get("/openapi.json", headers=owner)).json()["paths"]
        paths = {re.sub(r"/\{.*", "", path) for path in (*routed_paths, *documented_paths, "/openapi.json", "/nowhere")}
        assert paths > ANONYMOUS_PATHS | PASSWORD_PATHS | {"/metrics", "/journal", "/streams", "/oauth/clients"}

        async def find_admitting_paths(**login):
            admitting_paths = set()
            for path in paths:
                refusals = {401, 403, 405} if path in SELF_CHECKING_PATHS else {401}
                for method in METHODS:
                    for suffix in ("",) if login else ("", "/x"):
                        response = await http.request(method, path + suffix, params={"query": EVERYTHING}, **login)
                        # The page's markup has the attribute "hidden".
                        assert login or path == "/" or "hidden" not in response.text, (method, path)
                        if response.status_code not in refusals and not OPEN_PATHS.fullmatch(path):
                            admitting_paths.add(path)
            return admitting_paths

        assert await find_admitting_paths() == ANONYMOUS_PATHS
        assert await find_admitting_paths(auth=("operator", secret)) == PASSWORD_PATHS
        assert not await find_admitting_paths(auth=("operator", "wrong"))
        assert not await find_admitting_paths(headers={"Authorization": "Bearer x.y.z"})

        assert (await http.get("/health")).json() == {"status": "ok"}
        assert (await http.get("/history/public")).status_code == 200
        assert (await http.get("/history/hidden")).status_code == (await http.get("/history/absent")).status_code
        assert (await http.get("/history/public/edits")).status_code == 401
        for path in "/hidden/stream", "/hidden/long-polling", "/absent/stream":
            response = await http.get(f"http://{broker.addresses.stream}{path}")
            assert response.status_code == 401
