"""The command `triplewire undo`, which takes back one update on a running broker."""

from __future__ import annotations

import json
import sys
import time
import uuid
from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime
from typing import Any

import click

from triplewire.broker.errors import BrokerMisbehaved, BrokerRefused, ConnectionLost
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.wire.records import (
    DEFAULT_LISTED_QUADS,
    MAX_LISTED_QUADS,
    UNDO_SUBPATH,
    ConflictRule,
    UndoRequest,
)
from triplewire.clients.protocol.failures import FailureKind, classify_failure
from triplewire.clients.protocol.flows import ResponseTimedOut

from .common import CredentialAndTlsOptions, broker_options, format_count
from .help import SectionedCommand, format_examples
from .journal_requests import JournalEndpoint, journal_path_option

_MAX_ATTEMPTS = 6
_CHANGES = ("add", "remove", "create_graphs", "drop_graphs")
_NEWER_HEADINGS = {
    ConflictRule.SKIP: "these newer values stay",
    ConflictRule.KEEP_BOTH: "these newer values stay, beside the old ones",
    ConflictRule.OVERWRITE: "that removes these newer values",
}
_HISTORY_NOTES = {
    "readings": "keeps its points, also a wrong one (see `triplewire points --delete`); a reading that comes back "
    "keeps its own time",
    "states": "keeps its points, and records the values that come back as the state from now on",
}


@click.command(
    cls=SectionedCommand,
    epilog=format_examples("triplewire undo 42 --dry-run", "triplewire undo 42 --on-conflict overwrite"),
)
@click.argument("sequence", type=click.IntRange(min=1))
@click.option(
    "--on-conflict",
    type=click.Choice([rule.value for rule in ConflictRule]),
    default=ConflictRule.SKIP.value,
    show_default=True,
    help="For a value that has changed since: leave it alone, remove the newer value, or keep that beside the old one.",
)
@click.option("--dry-run", is_flag=True, help="Show what would change, and change nothing.")
@click.option("--yes", is_flag=True, help="Undo without asking.")
@click.option(
    "--limit",
    type=click.IntRange(0, MAX_LISTED_QUADS),
    default=DEFAULT_LISTED_QUADS,
    show_default=True,
    metavar="N",
    help="Show this many quads of each list.",
)
@broker_options()
@journal_path_option
def undo(
    *,
    sequence: int,
    on_conflict: str,
    dry_run: bool,
    yes: bool,
    limit: int,
    url: str,
    access: CredentialAndTlsOptions,
    path: str,
) -> None:
    """Take back the update in record SEQUENCE of a running broker's journal, and keep all later updates.

    The command shows what would change, and asks. The undo is a new update, which can be undone too. `triplewire
    journal search` finds the record.
    """
    endpoint = JournalEndpoint(url, path, access)
    request = UndoRequest(sequence, ConflictRule(on_conflict), limit=limit)
    preview = _post(endpoint, request, "as_of")
    print(*_describe_preview(preview, request.on_conflict), sep="\n", flush=True)
    if not any(preview[name]["count"] for name in _CHANGES):
        print("there is nothing to undo")
    elif not dry_run:
        if not yes:
            if not sys.stdin.isatty():
                raise click.UsageError("nothing has changed; add --yes to undo without a terminal")
            click.confirm(f"Undo record {sequence}?", abort=True, err=True)
        print(*_describe_outcome(_confirm(endpoint, replace(request, as_of=preview["as_of"])), sequence), sep="\n")


def _post(endpoint: JournalEndpoint, request: UndoRequest, member: str, key: str = "") -> dict[str, Any]:
    """Send a request, and return its response, which must be a JSON object with `member`."""
    body = endpoint.post(UNDO_SUBPATH, request.encode(), {"Idempotency-Key": key} if key else None, is_read=not key)
    try:
        document = json.loads(body)
    except ValueError:
        document = None
    if not isinstance(document, dict) or member not in document:
        raise endpoint.describe_wrong_response(body)
    return document


def _confirm(endpoint: JournalEndpoint, request: UndoRequest) -> dict[str, Any]:
    """Send a confirmed undo, and repeat it under the same key if the response is lost."""
    key = uuid.uuid4().hex
    backoff = Backoff()
    attempt_count = 0
    while True:
        attempt_count += 1
        try:
            return _post(endpoint, request, "replayed", key)
        except (ConnectionLost, BrokerMisbehaved, BrokerRefused) as error:
            kind = classify_failure(error)
            # A follower also times out if it does not see in time what its leader has applied.
            if isinstance(error, BrokerRefused) and not (kind.is_outage or kind is FailureKind.TIMED_OUT):
                raise
            if attempt_count == _MAX_ATTEMPTS or isinstance(error, ResponseTimedOut):
                raise ConnectionLost(f"{error}; run the command again to see whether the undo was applied") from error
        time.sleep(backoff.next_delay_s())


def _describe_preview(preview: dict[str, Any], rule: ConflictRule) -> Iterator[str]:
    local_time = datetime.fromisoformat(preview["time"]).astimezone().isoformat(timespec="seconds")
    sender = f"by {preview['author']}" if preview["author"] else "without a sender's name"
    undoes = f", to undo record {preview['undoes']}" if preview["undoes"] else ""
    yield f"record {preview['sequence']} was written at {local_time} {sender}{undoes}"
    if preview["undone_by"]:
        yield f"record {preview['undone_by']} has undone it before"
    if any(preview[name]["count"] for name in _CHANGES):
        added = format_count(preview["add"]["count"], "quad")
        yield f"the undo adds {added}, and removes {preview['remove']['count']:,}:"
        yield from _list_items(preview["create_graphs"], "+ GRAPH <{}>", "graphs")
        yield from _list_items(preview["add"], "+ {}")
        yield from _list_items(preview["remove"], "- {}")
        yield from _list_items(preview["drop_graphs"], "- GRAPH <{}>, if it is then empty", "graphs")
    yield from _describe_skipped(preview, "because later updates have changed them, or what they belong to")
    if (newer := preview["newer"])["count"]:
        yield f"{_NEWER_HEADINGS[rule]}:"
        lines = [f"{quad}  # record {record}" for quad, record in zip(newer["quads"], newer["records"], strict=True)]
        yield from _list_items({"count": newer["count"], "quads": lines}, "  {}")
    if rule is ConflictRule.SKIP and (preview["not_added"]["count"] or preview["not_removed"]["count"]):
        yield "to undo those too, add --on-conflict overwrite, which removes the newer values, or keep-both"
    if preview["trigger_records"]:
        first, last = preview["trigger_records"]
        records = f"record {first}" if first == last else f"records {first} to {last}"
        yield f"alarms or triggers then wrote {records}; that is not undone, but they react to the undo as usual"
    for name, kind in preview["histories"].items():
        yield f"the history {name} {_HISTORY_NOTES[kind]}"


def _describe_outcome(outcome: dict[str, Any], sequence: int) -> Iterator[str]:
    if outcome["record"] is None:
        yield "nothing has changed"
    elif outcome["replayed"]:
        yield f"record {outcome['record']} undoes record {sequence}; `triplewire journal search` shows its changes"
    else:
        counts = f"{format_count(outcome['added'], 'quad')} added, {outcome['removed']:,} removed"
        yield f"record {outcome['record']} undoes record {sequence}: {counts}"
    if not outcome["replayed"]:
        yield from _describe_skipped(outcome, "because they have changed since the preview")


def _describe_skipped(document: dict[str, Any], reason: str) -> Iterator[str]:
    if document["not_added"]["count"] or document["not_removed"]["count"]:
        yield f"these quads are left alone, {reason}:"
        yield from _list_items(document["not_added"], "not added    {}")
        yield from _list_items(document["not_removed"], "not removed  {}")


def _list_items(items: dict[str, Any], template: str, member: str = "quads") -> Iterator[str]:
    for item in items[member]:
        yield f"  {template.format(item)}"
    if hidden_count := items["count"] - len(items[member]):
        yield f"  ... and {format_count(hidden_count, 'more ' + member.removesuffix('s'))} (--limit)"
