"""The command `triplewire status`, which prints a broker's /health for people."""

from __future__ import annotations

import json
from collections.abc import Iterator
from datetime import datetime
from typing import Any

import click

from triplewire.broker.errors import BrokerMisbehaved
from triplewire.clients.prefixes import escape_control_characters
from triplewire.clients.protocol.flows import HttpRequestAction
from triplewire.clients.settings import ClientSettings

from .broker_lists import SeveralUrls
from .common import (
    ADMINISTRATOR_HINT,
    CredentialAndTlsOptions,
    broker_options,
    format_count,
)
from .help import SectionedCommand, format_examples
from .top import format_duration

_STATES = ("ok", "degraded", "stuck")
_ALARM_STATES = ("watched", "pending", "open")
# For each kind of section: its label, its key in /health, and its counters. Only the first is printed if it is 0.
_SECTION_KINDS = (
    ("input", "inputs", ("taken", "waiting", "set_aside", "lost")),
    ("output", "outputs", ("sent", "waiting", "set_aside")),
    ("alarm", "alarms", ("runs", "failures")),
    ("trigger", "triggers", ("runs", "failures")),
    ("history", "history", ("recorded", "skipped")),
    ("summary", "summaries", ("runs", "failures")),
)


@click.command(cls=SectionedCommand, epilog=format_examples("triplewire status"))
@broker_options(several_urls=SeveralUrls.REFUSE)
def status(url: str, access: CredentialAndTlsOptions) -> int:
    """Print whether a broker is ok, degraded or stuck, then its problems, and what it has done since its start.

    The exit code is 0 only if the broker is ok. With authentication, only --data or an administrator gets the details.
    """
    health = fetch_health(url, access)
    print(health["status"])
    for label, text in _describe_health(health):
        print(f"{label:<10} {escape_control_characters(text)}")
    if len(health) == 1:
        click.echo(f"for details, {ADMINISTRATOR_HINT}", err=True)
    return 0 if health["status"] == "ok" else 1


def fetch_health(url: str, access: CredentialAndTlsOptions) -> dict[str, Any]:
    """Request /health once. The usual client would retry the 503 with which a stuck broker reports its state."""
    settings = ClientSettings(retries=0)
    with access.limit_wait(settings.timeout_s).create_requests(url, settings) as requests:
        reply = requests.send(HttpRequestAction("GET", f"{url.rstrip('/')}/health", is_safe_to_retry=True))
    text = reply.body.decode(errors="replace")
    try:
        health = json.loads(text)
    except ValueError:
        health = None
    if not isinstance(health, dict) or health.get("status") not in _STATES:
        raise BrokerMisbehaved(f"{url} did not report its health, but {reply.status} {text:.200}")
    return health


def _describe_health(health: dict[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield the label and the text of each line. A relay, or a broker with a remote store, has only some of them."""
    for name, problem in health.get("problems", {}).items():
        since = datetime.fromisoformat(problem["since"]).astimezone()
        yield "problem", f"{name}, since {since:%Y-%m-%d %H:%M %Z}: {problem['reason']}"
    for warning in _list_warnings(health):
        yield "warning", warning
    if "uptime_s" in health:
        yield "running", f"for {format_duration(health['uptime_s'])}"
    if "dataset" in health:
        sequence = health.get("journal", {}).get("last_sequence")
        position = f", up to record {sequence}" if sequence else ""
        yield "dataset", format_count(health["dataset"]["quads"], "quad") + position
    if "subscriptions" in health:
        yield "updates", f"{health['updates']:,} since the start"
        yield "active", f"{format_count(health['subscriptions'], 'subscription')}, including the broker's own"
    for label, key, counters in _SECTION_KINDS:
        for name, section in health.get(key, {}).get("of", {}).items():
            counts = [f"{_format_counter(section, counters[0])} since the start"]
            counts += [_format_counter(section, counter) for counter in counters[1:] if section.get(counter)]
            yield label, f"{name}: {', '.join(counts)}{_describe_results(section)}"


def _list_warnings(health: dict[str, Any]) -> Iterator[str]:
    for key in "inputs", "alarms":
        for name, section in health.get(key, {}).get("of", {}).items():
            if warning := section.get("warning"):
                yield warning if f"{key}.{name}" in warning else f"{key}.{name}: {warning}"
    if advice := health.get("dataset", {}).get("advice"):
        yield advice


def _describe_results(section: dict[str, Any]) -> str:
    """Return the end of a section's line: the outcomes of an input's elements, or the state of an alarm rule's keys."""
    if outcomes := [f"{count:,} {outcome}" for outcome, count in section.get("elements", {}).items() if count]:
        return f"; outcomes: {', '.join(outcomes)}"
    if states := [_format_counter(section, state) for state in _ALARM_STATES if section.get(state) is not None]:
        return f"; now {', '.join(states)}"
    return ""


def _format_counter(section: dict[str, Any], counter: str) -> str:
    """Return a counter with its name, such as "1 run" or "2 set aside"."""
    count, name = section.get(counter, 0), counter.replace("_", " ")
    return f"{count:,} {name.removesuffix('s') if count == 1 else name}"
