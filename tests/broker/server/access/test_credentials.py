"""Certificates that expire, and reloads that fail, in the health report of each kind of server."""

from __future__ import annotations

import contextlib
import signal

import httpx
import pytest
from support.certificates import LocalAuthority
from support.running import RunningBroker
from support.running_relay import RunningRelay
from support.running_tracker import RunningTracker
from support.waiting import wait_until

from triplewire.broker.config import TlsConfig
from triplewire.broker.server.access.credentials import ReloadableCredentials
from triplewire.gates.tls import ServerCertificate

DAY = 86_400


def list_problems(credentials):
    return {part for part, reason in credentials.status().problems.items() if reason}


@pytest.mark.parametrize(("server_days", "authority_days"), [(31, 365), (29, 365), (-1, 365), (90, 29), (90, -1)])
def test_first_expiry_in_the_chain_counts(tmp_path, server_days, authority_days):
    authority = LocalAuthority(tmp_path, authority_days)
    authority.certify(days=server_days)
    authority.certificate.write_bytes(authority.certificate.read_bytes() + authority.ca.read_bytes())
    tls = ServerCertificate(TlsConfig(certificate=str(authority.certificate), key=str(authority.key)))
    credentials, days = ReloadableCredentials(tls, lambda: True), min(server_days, authority_days)
    assert round(credentials.status().report["certificate"]["remaining_s"] / DAY) == days
    assert list_problems(credentials) == ({"certificate"} if days < 30 else set())


def test_failed_reload_of_the_permissions_is_a_problem_until_one_succeeds():
    credentials = ReloadableCredentials(None, iter([False, True]).__next__)
    for problems in ({"reload"}, set()):
        credentials.reload()
        assert list_problems(credentials) == problems


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["broker", "tracker", "relay"])
def test_server_reports_its_certificate_until_a_reload_succeeds(tmp_path, kind):
    authority = LocalAuthority(tmp_path)
    authority.certify(days=10)
    with contextlib.ExitStack() as stack:
        if kind == "broker":
            server = RunningBroker.start(*authority.settings())
            url = server.https
        elif kind == "tracker":
            server = RunningTracker.start(*authority.settings())
            url = server.http
        else:
            tracker = RunningTracker.start()
            stack.callback(tracker.stop)
            server = RunningRelay.start("--tracker", tracker.http, *authority.settings())
            url = server.pages
        stack.callback(server.stop)
        http = stack.enter_context(httpx.Client(base_url=url, verify=authority.context()))

        def wait_for(problems, days):
            wait_until(lambda: set(http.get("/health").json()["problems"]) == problems)
            assert http.get("/health").json()["status"] == ("degraded" if problems else "ok")
            metrics = dict(line.rsplit(" ", 1) for line in http.get("/metrics").text.splitlines())
            assert round(float(metrics["triplewire_certificate_remaining_seconds"]) / DAY) == days
            assert float(metrics['triplewire_problem{part="reload"}']) == ("reload" in problems)

        wait_for({"certificate"}, 10)
        authority.certify(days=90)
        key = authority.key.read_bytes()
        authority.key.write_text("")
        server.process.send_signal(signal.SIGHUP)
        # A broker also reloads its settings, and their check reads the key too.
        wait_for({"certificate", "reload", *(["settings"] if kind == "broker" else [])}, 10)
        authority.key.write_bytes(key)
        server.process.send_signal(signal.SIGHUP)
        wait_for(set(), 90)
