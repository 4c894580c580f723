"""The command `triplewire dashboards`, which checks dashboard files and manages the dashboards in a broker."""

from __future__ import annotations

import difflib
import functools
import re
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import click

from triplewire.broker.model.derived_graphs import DASHBOARDS_GRAPH
from triplewire.clients.dashboards.check import CheckResult, Dashboard
from triplewire.clients.dashboards.files import MAX_BYTES, TOO_LARGE, check_file, format_file
from triplewire.clients.dashboards.store import ID_PATTERN, DashboardStore, StoredDashboard
from triplewire.clients.dashboards.syntax import find_syntax_errors
from triplewire.clients.prefixes import escape_control_characters

from .common import CredentialAndTlsOptions, broker_options
from .help import SectionedCommand, format_examples
from .sparql_client import create_client

_SUFFIX_PATTERN = re.compile(r"(\.dashboard)?\.json$", re.IGNORECASE)
_ID_RULE = "an ID has up to 100 ASCII letters, digits, _, . and -, and starts with a letter or a digit"
_UNREADABLE = f"this client may not read the graph {DASHBOARDS_GRAPH.value}"

_file_arguments = click.argument(
    "paths",
    metavar="FILE...",
    nargs=-1,
    required=True,
    type=click.Path(exists=True, dir_okay=False, allow_dash=True, path_type=Path),
)
_allow_warnings_option = click.option(
    "--allow-warnings", is_flag=True, help="Accept unknown keys, invalid options and invalid SPARQL."
)


def _store_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add `--url` and the credentials, passed to the command as `store`."""

    @functools.wraps(command)
    def with_store(*, url: str, access: CredentialAndTlsOptions, **options: Any) -> None:
        with create_client(url, access) as client:
            command(store=DashboardStore(client), **options)

    return broker_options()(with_store)


@click.group()
def dashboards() -> None:
    """Keep the dashboards of the web interface in files, and deploy them to a broker."""


@dashboards.command(
    "list",
    cls=SectionedCommand,
    short_help="List the broker's dashboards",
    epilog=format_examples("triplewire dashboards list"),
)
@_store_options
def list_dashboards(store: DashboardStore) -> None:
    """Print the ID, the state and the title of each dashboard, separated by tabs.

    The state is `deployed` if the dashboard is as `store` left it, `edited` if the page or another program has written
    it, or `invalid`.
    """
    stored = store.fetch_all()
    for dashboard_id, version in stored.items():
        state = "invalid" if version.check().errors else "deployed" if version.is_deployed else "edited"
        click.echo(f"{dashboard_id}\t{state}\t{escape_control_characters(' '.join(version.title.split()))}")
    if not stored:
        _report(f"the broker has no dashboards, or {_UNREADABLE}")


@dashboards.command(
    "print",
    cls=SectionedCommand,
    short_help="Print a dashboard as a file",
    epilog=format_examples("triplewire dashboards print office > office.json"),
)
@click.argument("dashboard_id", metavar="ID")
@_store_options
def print_dashboard(store: DashboardStore, dashboard_id: str) -> None:
    """Print a dashboard as JSON, with its defaults filled in and its keys in a fixed order."""
    result = _find_dashboard(store.fetch_all(), dashboard_id).check()
    _report_problems(dashboard_id, result)
    if result.errors:
        raise click.ClickException(f"{dashboard_id} is invalid: replace it with store --force, or delete it")
    sys.stdout.buffer.write(format_file(result.dashboard).encode())


@dashboards.command(
    cls=SectionedCommand,
    short_help="Check files, without a broker",
    epilog=format_examples("triplewire dashboards check office.json"),
)
@_file_arguments
@_allow_warnings_option
def check(paths: Sequence[Path], *, allow_warnings: bool) -> None:
    """Check the format and the SPARQL of dashboard files, without a broker. Only `store` checks their prefixes."""
    _read_files(paths, None, allow_warnings=allow_warnings)


@dashboards.command(
    "store",
    cls=SectionedCommand,
    short_help="Store files as dashboards",
    epilog=format_examples("triplewire dashboards store office.json"),
)
@_file_arguments
@click.option("--id", "given_id", metavar="ID", help="The ID for a single file.  [its name without .json]")
@click.option("--force", is_flag=True, help="Also replace a dashboard that was edited in the page.")
@_allow_warnings_option
@_store_options
def store_dashboards(
    store: DashboardStore, paths: Sequence[Path], given_id: str | None, *, force: bool, allow_warnings: bool
) -> None:
    """Check files, and store each as a dashboard. Open pages follow. FILE can be -, with --id.

    Nothing is stored if a file has a problem, would replace an edit, or seems to have been renamed.
    """
    ids = _choose_ids(paths, given_id)
    contents = _read_files(paths, store.fetch_prefixes(), allow_warnings=allow_warnings)
    new_versions = dict(zip(ids, map(StoredDashboard.from_dashboard, contents), strict=True))
    stored = store.fetch_all()
    others = {dashboard_id: version for dashboard_id, version in stored.items() if dashboard_id not in ids}
    obstacles: list[str | None] = []
    for path, (dashboard_id, new) in zip(paths, new_versions.items(), strict=True):
        if len((new.definition or "").encode()) > MAX_BYTES:
            obstacles.append(f"{path}: with its defaults, {TOO_LARGE}")
        elif dashboard_id in stored and not force:
            obstacles.append(_describe_lost_edit(dashboard_id, stored[dashboard_id], new, path))
        elif dashboard_id not in stored and given_id is None:
            obstacles.append(_describe_renaming(dashboard_id, others, new, path))
    if any(obstacles):
        _report(*filter(None, obstacles))
        raise click.ClickException("nothing was stored")
    for dashboard_id, new in new_versions.items():
        old = stored.get(dashboard_id)
        # An edit that has reached the file is written again, so that its revision marks it as deployed.
        if old != new:
            _replace(store, dashboard_id, old, new)
        outcome = "created" if old is None else "unchanged" if _has_same_content(old, new) else "replaced"
        click.echo(f"{dashboard_id}\t{outcome}")


@dashboards.command(
    cls=SectionedCommand, short_help="Delete a dashboard", epilog=format_examples("triplewire dashboards delete office")
)
@click.argument("dashboard_id", metavar="ID")
@click.option("--force", is_flag=True, help="Also delete a dashboard that was made or edited in the page.")
@_store_options
def delete(store: DashboardStore, dashboard_id: str, *, force: bool) -> None:
    """Delete a dashboard. Its links work again as soon as a file is stored under the same ID."""
    version = _find_dashboard(store.fetch_all(), dashboard_id)
    if not (version.is_deployed or force):
        raise click.ClickException(
            f"{dashboard_id} ({version.title!r}) was made or edited in the page or by another program, so there may be"
            f" no file of it. Save it with `triplewire dashboards print {dashboard_id}`, and delete it with --force"
        )
    _replace(store, dashboard_id, version, None)
    click.echo(f"{dashboard_id}\tdeleted")


def _read_files(paths: Sequence[Path], prefixes: Mapping[str, str] | None, *, allow_warnings: bool) -> list[Dashboard]:
    """Return the dashboards in the files. Report the problems of all files before failing."""
    results = []
    for path in paths:
        with click.open_file(str(path), "rb") as file:
            result = check_file(file.read(MAX_BYTES + 1))
        if not result.errors:
            # These are warnings, because a remote store may have a dialect and prefixes of its own.
            result.warnings += find_syntax_errors(result.dashboard, prefixes)
        _report_problems(str(path), result)
        results.append(result)
    if any(result.errors for result in results):
        raise click.ClickException("correct the errors above")
    if any(result.warnings for result in results) and not allow_warnings:
        raise click.ClickException("correct the mistakes above, or accept them with --allow-warnings")
    return [result.dashboard for result in results]


def _choose_ids(paths: Sequence[Path], given_id: str | None) -> list[str]:
    if given_id is not None:
        if len(paths) > 1:
            raise click.UsageError("--id applies to a single file")
        if not ID_PATTERN.fullmatch(given_id):
            raise click.BadParameter(_ID_RULE, param_hint="--id")
        return [given_id]
    ids: list[str] = []
    for path in paths:
        dashboard_id = _SUFFIX_PATTERN.sub("", path.name)
        if not ID_PATTERN.fullmatch(dashboard_id):
            raise click.UsageError(f"{path} needs --id, because its name is not an ID: {_ID_RULE}")
        if dashboard_id in ids:
            raise click.UsageError(f"{paths[ids.index(dashboard_id)]} and {path} would both be {dashboard_id}")
        ids.append(dashboard_id)
    return ids


def _has_same_content(old: StoredDashboard, new: StoredDashboard) -> bool:
    result = old.check()
    return not result.errors and result.dashboard == new.check().dashboard


def _describe_lost_edit(dashboard_id: str, old: StoredDashboard, new: StoredDashboard, path: Path) -> str | None:
    """Return what storing `new` would overwrite, or None if that is only an earlier deployment."""
    if old.is_deployed or _has_same_content(old, new):
        return None
    result = old.check()
    if result.errors:
        return f"{path}: the broker's {dashboard_id} is invalid ({result.errors[0]}). Replace it with --force."
    old_lines, new_lines = (format_file(version.check().dashboard).split("\n") for version in (old, new))
    return "\n".join(
        [
            *difflib.unified_diff(old_lines, new_lines, f"{dashboard_id} in the broker", str(path), lineterm=""),
            (
                f"{path}: {dashboard_id} was edited in the page or by another program. Take that version with"
                f" `triplewire dashboards print {dashboard_id}`, or make the changes above with --force."
            ),
        ]
    )


def _describe_renaming(
    dashboard_id: str, others: Mapping[str, StoredDashboard], new: StoredDashboard, path: Path
) -> str | None:
    """Return a message if a new dashboard seems to exist under another ID, whose links would miss this version."""
    tiles = new.check().dashboard["tiles"]
    for other_id, other in others.items():
        if other.title == new.title or (tiles and other.check().dashboard.get("tiles") == tiles):
            return (
                f"{path}: the broker has a dashboard with the same {'title' if other.title == new.title else 'tiles'}"
                f" as {other_id}. To replace it and keep its links, name the file {other_id}.json or add"
                f" --id {other_id}. For a second dashboard, add --id {dashboard_id}."
            )
    return None


def _find_dashboard(stored: Mapping[str, StoredDashboard], dashboard_id: str) -> StoredDashboard:
    if dashboard_id in stored:
        return stored[dashboard_id]
    titled_ids = [other for other, version in stored.items() if version.title.casefold() == dashboard_id.casefold()]
    similar_ids = titled_ids or difflib.get_close_matches(dashboard_id, stored, 1)
    hint = f". Did you mean {' or '.join(similar_ids)}?" if similar_ids else "" if stored else f", or {_UNREADABLE}"
    raise click.ClickException(f"the broker has no dashboard with the ID {dashboard_id!r}{hint}")


def _replace(
    store: DashboardStore, dashboard_id: str, old: StoredDashboard | None, new: StoredDashboard | None
) -> None:
    if not store.replace(dashboard_id, old, new):
        raise click.ClickException(f"another client has just changed {dashboard_id}, or {_UNREADABLE}")


def _report_problems(source: str, result: CheckResult) -> None:
    _report(*(f"{source}: error: {error}" for error in result.errors))
    _report(*(f"{source}: warning: {warning}" for warning in result.warnings))


def _report(*messages: str) -> None:
    for message in messages:
        for line in message.split("\n"):
            click.echo(escape_control_characters(line), err=True)
