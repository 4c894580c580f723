"""The commands `triplewire journal dump` and `search`, which print the records of a journal."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

import click

from triplewire.broker.errors import ConfigError, MalformedRequest
from triplewire.broker.journal.authors import read_author
from triplewire.broker.journal.long_nquads import NQuads, iter_blocks
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.values.durations import parse_duration_ns
from triplewire.broker.values.graph_names import is_absolute_iri
from triplewire.broker.values.times import parse_time_option
from triplewire.broker.wire.records import SEARCH_SUBPATH
from triplewire.clients.commands.broker_lists import SeveralUrls
from triplewire.clients.commands.common import CredentialAndTlsOptions, broker_options, choose_broker, find_owner_access
from triplewire.clients.commands.help import SectionedCommand, format_examples
from triplewire.clients.commands.journal_requests import JournalEndpoint, journal_path_option

from .backup import default_directory_argument

if TYPE_CHECKING:
    from triplewire.broker.journal.search import RecordSearch


def _parse_time_ms(_: click.Context, __: click.Parameter, text: str | None) -> int | None:
    if text is None:
        return None
    try:
        return max(0, round(parse_time_option(text).timestamp() * 1000))
    except (ValueError, OverflowError):
        if (age_ns := parse_duration_ns(text)) is None:
            raise click.BadParameter(f"{text} is neither a time, as 2026-05-04T18:00, nor an age, as 2h") from None
    return max(0, int(datetime.now(UTC).timestamp() * 1000) - age_ns // 1_000_000)


_up_to_option = click.option("--to", "up_to", type=int, metavar="N", help="End with this record.")
_format_option = click.option(
    "--format",
    "format_",
    type=click.Choice(["text", "json"]),
    default="text",
    show_default=True,
    help="Format of the output.",
)


@click.command(
    cls=SectionedCommand,
    short_help="Print the changes in order",
    epilog=format_examples("triplewire journal dump --after 1200"),
)
@default_directory_argument
@click.option("--after", default=0, show_default=True, metavar="N", help="Start after this record.")
@_up_to_option
@_format_option
def dump(directory: Path, after: int, up_to: int | None, format_: str) -> None:
    """Print the changes in order: deleted quads with - and inserted quads with +, or one JSON object per record.

    The command fails if the journal no longer has one of the records. To find a record, use `journal search`.
    """
    from triplewire.broker.journal.search import RecordSearch, search_directory

    _print_records(search_directory(directory, RecordSearch(after, up_to)), format_)


@click.command(
    "search",
    cls=SectionedCommand,
    short_help="Find changes by time, client or subject",
    epilog=format_examples(
        "triplewire journal search --subject urn:kitchen --since 2d",
        "triplewire journal search --url https://broker.example --identity admin --client ann",
    ),
)
@click.argument(
    "directory", metavar="[DIR]", required=False, type=click.Path(exists=True, file_okay=False, path_type=Path)
)
@click.option("--after", type=int, metavar="N", help="Start after this record.  [with the oldest]")
@_up_to_option
@click.option(
    "--since",
    metavar="TIME",
    callback=_parse_time_ms,
    help="Start at a time, as 2026-05-04T18:00 (local without a zone), or so long ago, as 2h.",
)
@click.option("--until", metavar="TIME", callback=_parse_time_ms, help="End at a time, or so long ago.")
@click.option(
    "--client",
    metavar="NAME",
    help="Only the updates of this client, 'the owner', or a section such as inputs.NAME or alarms.NAME.",
)
@click.option("--subject", metavar="IRI", help="Only the quads with this subject, which can be a prefixed name.")
@_format_option
@broker_options("Without DIR: the running broker.", several_urls=SeveralUrls.KEEP)
@journal_path_option
def search_records(
    *,
    directory: Path | None,
    after: int | None,
    up_to: int | None,
    since: int | None,
    until: int | None,
    client: str | None,
    subject: str | None,
    format_: str,
    url: str,
    access: CredentialAndTlsOptions,
    path: str,
) -> None:
    """Print the matching records, as `journal dump` does.

    The command asks a running broker, which can be a follower or on Kafka. Given a data directory DIR, it reads that
    instead, and needs no broker.
    """
    from triplewire.broker.journal.search import RecordSearch, search_directory

    if directory is None:
        url, access = choose_broker(url, access)
    if subject is not None:
        subject = _resolve_subject(subject, directory, url, access)
    search = RecordSearch(after or None, up_to, since, until, client, subject)
    if directory is None:
        records = _search_broker(JournalEndpoint(url, path, access), search)
    else:
        records = search_directory(directory, search)
    if not _print_records(records, format_):
        print("no record in the journal matches", file=sys.stderr)


def _print_records(records: Iterable[JournalRecord], format_: str) -> int:
    """Print records in a format, and return their number."""
    format_record = _format_record_as_text if format_ == "text" else _format_record_as_json
    count = 0
    for record in records:
        sys.stdout.write(format_record(record))
        count += 1
    return count


def _resolve_subject(name: str, directory: Path | None, url: str, access: CredentialAndTlsOptions) -> str:
    """Return a subject as N-Quads writes it. The prefixes are those of the broker, if it is running."""
    from triplewire.clients.commands.graph_options import resolve_graph_option

    if name.startswith("_:"):
        return name
    broker_url: str | None = url
    if directory is not None:
        broker_url = None
        with suppress(ConfigError):
            broker_url, access = find_owner_access(directory, access)
    iri = resolve_graph_option(name, broker_url, access)
    if iri is None or not is_absolute_iri(iri):
        raise click.BadParameter(f"{name} is neither an absolute IRI nor a prefixed name", param_hint="--subject")
    return f"<{iri}>"


def _search_broker(endpoint: JournalEndpoint, search: RecordSearch | None) -> Iterator[JournalRecord]:
    from triplewire.broker.journal.search import decode_page

    while search is not None:
        page = endpoint.post(SEARCH_SUBPATH, search.encode(), is_read=True)
        try:
            records, search = decode_page(page)
        except (ValueError, MalformedRequest):
            raise endpoint.describe_wrong_response(page) from None
        yield from records


def _format_record_time(record: JournalRecord) -> str:
    timestamp = datetime.fromtimestamp(record.time_ms / 1000, UTC)
    return timestamp.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _describe_origin(record: JournalRecord) -> str:
    if record.history_edit:  # its arguments can be thousands of points
        return f" {record.history_edit.splitlines()[0]}"
    author = read_author(record)
    sender = f" by {author.name}" if author.name else ""
    return sender if author.undone_sequence is None else f"{sender}, to undo record {author.undone_sequence}"


def _format_record_as_text(record: JournalRecord) -> str:
    deleted, inserted = _split_lines(record.deleted_nquads), _split_lines(record.inserted_nquads)
    counts = "" if record.history_edit else f" (+{len(inserted)} -{len(deleted)})"
    parts = [f"# {record.sequence_number} {_format_record_time(record)}{_describe_origin(record)}{counts}\n"]
    parts += [f"- GRAPH {graph}\n" for graph in record.dropped_graphs]
    parts += [f"- {line}\n" for line in deleted]
    parts += [f"+ {line}\n" for line in inserted]
    parts += [f"+ GRAPH {graph.value}\n" for graph in record.to_quad_delta().created_graphs]
    return "".join(parts)


def _format_record_as_json(record: JournalRecord) -> str:
    author = read_author(record)
    document = {
        "sequence": record.sequence_number,
        "time": _format_record_time(record),
        "client": record.client,
        "author": author.name,
        "undoes": author.undone_sequence,
        "added": _split_lines(record.inserted_nquads),
        "removed": _split_lines(record.deleted_nquads),
        "createdGraphs": sorted(graph.value for graph in record.to_quad_delta().created_graphs),
        "droppedGraphs": list(record.dropped_graphs),
    }
    return json.dumps(document, ensure_ascii=False) + "\n"


def _split_lines(nquads: NQuads) -> list[str]:
    # A text would also split at U+2028 inside a literal.
    return [line.decode() for block in iter_blocks(nquads) for line in block.splitlines()]
