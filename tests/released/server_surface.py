"""A description of the routes, WebSocket messages, health reports and metrics of running servers."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path
from socket import SHUT_RDWR

from support.running import RunningBroker
from support.running_tracker import RunningTracker
from support.waiting import wait_until
from websockets.sync.client import connect

from .brokers import serve_with_open_registration, serve_with_settings
from .client import Client
from .user import serve, stopping

_GATE_PATHS = ["/query", "/update", "/sparql", "/rdf-graph-store", "/subscribe"]
_HTTP_PATHS = ["/explain", "/journal", "/journal/snapshot", *_GATE_PATHS, *(f"/secure{path}" for path in _GATE_PATHS)]
_FEATURE_PATHS = [
    *("/alarms", "/connectors", "/connectors/inputs/posts/set-aside", "/history", "/history/readings"),
    *("/import/preview", "/inputs/posts", "/journal/search", "/journal/undo", "/prefixes", "/updates/a", "/whoami"),
]
_STREAM_ENDPOINTS = ["stream", "compressed", "priority", "long-polling", "publish", "publish-cont"]
_KITCHEN = "<urn:socket:kitchen> <urn:t>"
_QUERY = f"SELECT ?t {{ {_KITCHEN} ?t }}"


def describe_tracker() -> dict:
    """Start a tracker, and return its sections of a surface."""
    with stopping(RunningTracker.start()) as tracker:
        client = Client(tracker.http)
        return {"tracker": _describe_routes(client), "metrics of a tracker": _describe_metrics(client)}


def describe_secure_broker() -> dict:
    """Start a secure broker, log in as SEPA's clients do, and return the broker's sections of a surface."""
    with serve_with_open_registration() as broker:
        client = Client(broker.http)
        headers = {"Content-Type": "application/json", "Accept": "application/json"}
        request = {"register": {"client_identity": "administrator", "grant_types": ["client_credentials"]}}
        registration = client.post("/oauth/register", json=request, headers=headers).json()
        login = (registration["credentials"]["client_id"], registration["credentials"]["client_secret"])
        grant = client.post("/oauth/token", auth=login, headers=headers).json()
        token = grant["token"]["access_token"]
        return {
            "registration": _list_members(registration) + _list_members(grant),
            "http": _describe_routes(Client(broker.http, token)),
            "websocket with tokens": _collect_token_messages(broker, token),
        }


def describe_complete_broker() -> dict:
    """Start a broker with all features and a follower, and return their sections of a surface."""
    shutil.copytree(Path(__file__).with_name("settings") / "complete", "complete")
    with (
        serve("--config", "complete/broker.toml", "--data", "complete/data") as leader,
        serve("--follow", leader.http) as follower,
    ):
        client, follower_client = Client(leader.http), Client(follower.http)
        client.post("/inputs/posts", json={"id": "park", "temperature": 20})
        wait_until(lambda: follower_client.select("SELECT * { ?s ?p 20.0 }"))
        return {
            "health with all features": _list_members(client.get("/health").json()),
            "metrics with all features": _describe_metrics(client),
            "metrics of a follower": _describe_metrics(follower_client),
            "methods with all features": _list_allowed_methods(client, _FEATURE_PATHS),
        }


def describe_broker(settings: dict, secure_routes: dict) -> dict:
    """Start a broker with a release's settings, and return its sections. `http` includes the `secure_routes`."""
    with serve_with_settings(settings) as broker:
        client = Client(broker.http)
        stream_paths = [f"/events/{endpoint}" for endpoint in _STREAM_ENDPOINTS]
        return {
            "http": secure_routes | _describe_routes(client),
            "methods": _list_allowed_methods(client, _HTTP_PATHS),
            "stream methods": _list_allowed_methods(Client(broker.streams), stream_paths),
            "websocket": _collect_subscription_messages(broker),
            "health": _list_members(client.get("/health").json()),
            "metrics": _describe_metrics(client),
        }


def _describe_routes(client: Client) -> dict[str, dict]:
    """Return the parameters and the accepted media types of each route."""
    routes = {}
    for path, operations in client.get("/openapi.json").json()["paths"].items():
        for method, operation in operations.items():
            routes[f"{method.upper()} {path}"] = {
                "parameters": sorted(parameter["name"] for parameter in operation.get("parameters", [])),
                "takes": sorted(operation.get("requestBody", {}).get("content", {})),
            }
    return routes


def _list_allowed_methods(client: Client, paths: list[str]) -> dict[str, list[str]]:
    methods = {}
    for path in paths:
        header = client.request("OPTIONS", path).headers.get("Allow", "")
        methods[path] = sorted(re.findall("[A-Z]+", header))
    return methods


def _describe_metrics(client: Client) -> dict[str, list[str]]:
    """Return the type and the label names of each metric."""
    text = client.get("/metrics").text
    metrics = {name: {kind} for name, kind in re.findall(r"(?m)^# TYPE ((?:triplewire|process)_\w+) (\w+)", text)}
    for sample, labels in re.findall(r"(?m)^(\w+)\{(.*)\} ", text):
        name = sample if sample in metrics else re.sub(r"_(bucket|sum|count|created|total)$", "", sample)
        if name in metrics:
            metrics[name].update(re.findall(r'(\w+=)"', labels))
    return {name: sorted(properties) for name, properties in metrics.items()}


def _list_members(document: dict, prefix: str = "") -> list[str]:
    """Return the dotted names of a JSON object's members, except those below `of`, which the user names."""
    members = []
    for name, value in document.items():
        members.append(prefix + name)
        if isinstance(value, dict) and name != "of":
            members += _list_members(value, f"{prefix}{name}.")
    return sorted(members)


def _collect_subscription_messages(broker: RunningBroker) -> list[str]:
    """Subscribe, unsubscribe, make two mistakes, update and resume. Return the broker's messages."""
    client = Client(broker.http)
    graphs = {"default-graph-uri": ["urn:g", "urn:h"], "named-graph-uri": "urn:i"}
    with connect(broker.ws, proxy=None, open_timeout=60) as websocket:
        resumable = _exchange(websocket, subscribe={"sparql": _QUERY, "alias": "kitchen", "resume": {}})
        plain = _exchange(websocket, subscribe={"sparql": _QUERY, **graphs})
        messages = [
            resumable,
            plain,
            _exchange(websocket, unsubscribe={"spuid": plain["notification"]["spuid"]}),
            _exchange(websocket, subscribe={"sparql": "SELECT", "alias": "unfinished"}),
            _exchange(websocket, unsubscribe={"spuid": "sepa://subscription/unknown"}),
        ]
        client.update(f"INSERT DATA {{ {_KITCHEN} 21.5 }}")
        messages.append(json.loads(websocket.recv(60)))
        websocket.socket.shutdown(SHUT_RDWR)  # as a lost connection, without a closing handshake
    client.update(f"DELETE DATA {{ {_KITCHEN} 21.5 }} ; INSERT DATA {{ {_KITCHEN} 'warm'@en }}")
    with connect(broker.ws, proxy=None, open_timeout=60) as websocket:
        position = {"spuid": resumable["notification"]["spuid"], "sequence": 1}
        messages.append(_exchange(websocket, subscribe={"sparql": _QUERY, "resume": position}))
    return [_mask_message(message) for message in messages]


def _collect_token_messages(broker: RunningBroker, token: str) -> list[str]:
    """Subscribe on the HTTP port without and with a token, and renew the token. Return the broker's messages."""
    with connect(f"ws{broker.http.removeprefix('http')}/subscribe", proxy=None, open_timeout=60) as websocket:
        messages = [
            _exchange(websocket, subscribe={"sparql": _QUERY}),
            _exchange(websocket, subscribe={"sparql": _QUERY, "authorization": f"Bearer {token}"}),
            _exchange(websocket, renew={"authorization": f"Bearer {token}"}),
        ]
    return [_mask_message(message) for message in messages]


def _exchange(websocket, **request) -> dict:
    websocket.send(json.dumps(request))
    return json.loads(websocket.recv(60))


def _mask_message(message: dict) -> str:
    """Format a message without what may differ: IDs, remaining times, and the wording of errors."""
    text = json.dumps(message, ensure_ascii=False)
    text = re.sub(r"[0-9a-f]{8}-[0-9a-f-]{27}", "ID", text)
    text = re.sub(r'("expires_in": )\d+', r"\1N", text)
    return re.sub(r'("error_description": )"(\\.|[^"\\])*"', r'\1"..."', text)
