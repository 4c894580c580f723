"""Helpers for the tests of backups: a broker with state of every kind, and a network that can lose acknowledgments."""

from __future__ import annotations

import contextlib
import json
import select
import socket
import socketserver
import threading

import httpx

from .applications import write_counter_profile
from .cluster_clients import PERMISSIONS
from .waiting import TIMEOUT_S

ROOMS = "SELECT ?room ?n { ?room <urn:seen> ?n }"
ALARMS = "SELECT ?room { ?room <urn:seen> ?n FILTER(STRENDS(STR(?room), '0')) }"  # every tenth reading


def list_settings(folder, mqtt_port, pager_url):
    """Return the settings for authentication, an input of readings, a history of them, and an output of alarms."""
    (folder / "permissions.toml").write_text(PERMISSIONS)
    return [
        *("security.enabled=true", f"security.permissions={folder}/permissions.toml", "security.secret_kib=64"),
        f"inputs.sensors.url=mqtt://127.0.0.1:{mqtt_port}/rooms",
        *(f"inputs.sensors.jsap={write_counter_profile(folder)}", "inputs.sensors.id=SEEN"),
        *(f"history.rooms.query={ROOMS}", "history.rooms.key=room", "history.rooms.value=n"),
        *(f"outputs.pager.url={pager_url}", f"outputs.pager.query={ALARMS}"),
    ]


def format_reading(number):
    """Return a message that gives a room of its own the count 1, or 2 if it is applied twice."""
    return json.dumps({"room": f"urn:room:{number}", "by": 1})


def read_counts(broker, headers):
    """Return how often each reading was applied, by its number."""
    response = httpx.get(f"{broker.http}/query", params={"query": ROOMS}, headers=headers, timeout=TIMEOUT_S)
    rows = response.raise_for_status().json()["results"]["bindings"]
    return {parse_room(row["room"]["value"]): int(row["n"]["value"]) for row in rows}


def read_recorded_readings(broker, headers):
    """Return the number of the reading of each point in the history."""
    response = httpx.get(f"{broker.http}/history/rooms", headers={**headers, "Accept": "text/csv"}, timeout=TIMEOUT_S)
    return sorted(parse_room(line.partition(",")[0]) for line in response.raise_for_status().text.splitlines()[1:])


def list_pages(requests):
    """Return the readings that webhook requests page, ignoring repeated IDs. No request may be an all-clear."""
    deltas = [request.notification.delta for request in {request.id: request for request in list(requests)}.values()]
    assert not any(delta.removed for delta in deltas)
    return sorted(parse_room(row[0].value) for delta in deltas for row in delta.added.elements())


def parse_room(iri):
    return int(iri.rpartition(":")[2])


def invite_viewer(broker, headers):
    """Invite a person, open the link, and return the header with the session's cookie."""
    invitation = httpx.post(
        f"{broker.http}/oauth/invitations", data={"name": "ann"}, headers=headers, timeout=TIMEOUT_S
    )
    form = {"invitation": invitation.raise_for_status().json()["code"]}
    response = httpx.post(f"{broker.http}/oauth/session/start", data=form, timeout=TIMEOUT_S).raise_for_status()
    return {"Cookie": response.headers["set-cookie"].partition(";")[0]}


def renew_session(broker, cookie):
    """Return the Authorization header with a new token of a session."""
    response = httpx.post(f"{broker.http}/oauth/session/renew", data={"unused": ""}, headers=cookie, timeout=TIMEOUT_S)
    return {"Authorization": f"Bearer {response.raise_for_status().json()['access_token']}"}


class LossyLink(socketserver.ThreadingTCPServer):
    """A TCP proxy for a local port. While `drops_requests` is set, it loses everything that its clients send."""

    daemon_threads = True

    def __init__(self, target_port):
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.port = self.server_address[1]
        self.drops_requests = False
        self._target_port = target_port
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def finish_request(self, request, client_address):
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self._target_port)) as server:
            while True:
                for sender in select.select([request, server], [], [])[0]:
                    if not (data := sender.recv(65536)):
                        return
                    if sender is server:
                        request.sendall(data)
                    elif not self.drops_requests:
                        server.sendall(data)

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
