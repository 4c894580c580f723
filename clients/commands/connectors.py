"""The command `triplewire connectors`, for the set-aside messages and the orphaned state of a running broker."""

from __future__ import annotations

import json
import re
import sys
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from http import HTTPStatus
from typing import Any, TypeVar
from urllib.parse import quote

import click

from triplewire.clients.protocol.flows import HttpRequestAction
from triplewire.clients.settings import ClientSettings

from .broker_lists import SeveralUrls
from .common import ADMINISTRATOR_HINT, CredentialAndTlsOptions, broker_options, format_count, is_terminal
from .help import SectionedCommand, format_examples

C = TypeVar("C", bound="Callable[..., object]")

_NUMBERS_PATTERN = re.compile(r"([0-9]{1,18})(?:-([0-9]{1,18}))?")
_MAX_SHOWN_CHARS = 300
_MAX_SHOWN_ELEMENTS = 10


@click.group()
def connectors() -> None:
    """Deal with the messages that a running broker's inputs have set aside, and with orphaned state."""


def _parse_numbers(_: click.Context, __: click.Parameter, texts: tuple[str, ...]) -> list[dict[str, int]]:
    ranges = []
    for text in texts:
        match = _NUMBERS_PATTERN.fullmatch(text)
        if match is None or int(match[2] or match[1]) < int(match[1]):
            raise click.BadParameter(f"{text!r} is neither a number nor a range such as 10-25")
        ranges.append({"first": int(match[1]), "last": int(match[2] or match[1])})
    return ranges


def _broker_options(command: C) -> C:
    return broker_options("The broker; on Kafka, the writer.", several_urls=SeveralUrls.REFUSE)(command)


def _message_arguments(command: C) -> C:
    numbers = click.argument("numbers", nargs=-1, callback=_parse_numbers)
    return click.argument("name", metavar="INPUT")(numbers(command))


@connectors.command(
    "list",
    cls=SectionedCommand,
    short_help="Print the messages that an input has set aside",
    epilog=format_examples("triplewire connectors list sensors"),
)
@_message_arguments
@_broker_options
def list_messages(name: str, numbers: list[dict[str, int]], url: str, access: CredentialAndTlsOptions) -> None:
    """Print the messages that an input has set aside, oldest first, as lines of JSON.

    NUMBERS select messages, as in `7 10-25`. The default is all.

    A terminal shows only the start of a long body. A pipe or file gets the whole messages.
    """
    should_shorten = is_terminal()
    shortened_count = 0
    for page in _request_pages("GET", url, access, _build_messages_path(name), numbers):
        for message in page["messages"]:
            shown = _shorten_message(message) if should_shorten else message
            shortened_count += shown != message
            print(json.dumps(shown))
    if shortened_count:
        count = format_count(shortened_count, "message")
        print(f"note: {count} shortened; for the full text, send the output to a file or a pipe", file=sys.stderr)


def _shorten_message(message: Mapping[str, Any]) -> dict[str, Any]:
    shown = dict(message)
    for member in ("body", "body_base64"):
        if len(body := message.get(member, "")) > _MAX_SHOWN_CHARS:
            shown[member] = f"{body[:_MAX_SHOWN_CHARS]}... ({len(body):,} characters)"
    if len(elements := message.get("elements", ())) > _MAX_SHOWN_ELEMENTS:
        shown["elements"] = [*elements[:_MAX_SHOWN_ELEMENTS], f"... ({len(elements):,} elements)"]
    return shown


@connectors.command(
    cls=SectionedCommand,
    short_help="Apply the messages that an input has set aside",
    epilog=format_examples("triplewire connectors retry sensors", "triplewire connectors retry sensors 7 10-25"),
)
@_message_arguments
@_broker_options
def retry(name: str, numbers: list[dict[str, int]], url: str, access: CredentialAndTlsOptions) -> None:
    """Apply the messages that an input has set aside, oldest first, with its current settings.

    Each is applied once, even if the command is interrupted or repeated. Elements that are refused again or match
    nothing stay, and the exit status is then 1. NUMBERS select messages; the default is all.

    An update that replaces a value will replace a newer one too, unless the input has the setting newest_by.
    """
    totals: Counter[str] = Counter()
    element_totals: Counter[str] = Counter()
    last_refusal = ""
    for page in _request_pages("POST", url, access, _build_messages_path(name), numbers):
        totals.update({count: page[count] for count in ("applied", "unchanged", "refused")})
        element_totals.update(page.get("elements", {}))
        last_refusal = page["last_refusal"] or last_refusal
    unchanged = f", of which {totals['unchanged']} changed nothing" if totals["unchanged"] else ""
    print(f"applied {format_count(totals['applied'], 'message')}{unchanged}", file=sys.stderr)
    if counts := [f"{count} {outcome}" for outcome, count in element_totals.items() if count]:
        print(f"elements: {', '.join(counts)}", file=sys.stderr)
    if totals["refused"]:
        raise click.ClickException(
            f"refused again, and still set aside: {format_count(totals['refused'], 'message')}; "
            f"the last: {last_refusal!r}"
        )


@connectors.command(
    cls=SectionedCommand,
    short_help="Delete messages that an input has set aside",
    epilog=format_examples("triplewire connectors discard sensors 7 10-25"),
)
@_message_arguments
@click.option("--all", "is_all", is_flag=True, help="Delete all, and end the report of those that were lost.")
@_broker_options
def discard(
    name: str, numbers: list[dict[str, int]], url: str, access: CredentialAndTlsOptions, *, is_all: bool
) -> None:
    """Delete the set-aside messages with these NUMBERS. This cannot be undone."""
    if is_all == bool(numbers):
        raise click.UsageError("give either the numbers of messages or --all")
    pages = _request_pages("DELETE", url, access, _build_messages_path(name), numbers)
    print(f"discarded {format_count(sum(page['discarded'] for page in pages), 'message')}", file=sys.stderr)


@connectors.command(
    cls=SectionedCommand,
    short_help="Delete the state of an input or output that no longer exists",
    epilog=format_examples("triplewire connectors forget inputs.sensors"),
)
@click.argument("state")
@_broker_options
def forget(state: str, url: str, access: CredentialAndTlsOptions) -> None:
    """Delete the orphaned STATE that /health names, with the messages that wait in it. This cannot be undone."""
    section, _, name = state.partition(".")
    if section not in {"inputs", "outputs"} or not name:
        raise click.UsageError("STATE must be inputs.NAME or outputs.NAME")
    for _page in _request_pages("DELETE", url, access, f"{section}/{quote(name, safe='')}", []):
        print(f"deleted the state of {state}", file=sys.stderr)


def _build_messages_path(input_name: str) -> str:
    return f"inputs/{quote(input_name.removeprefix('inputs.'), safe='')}/set-aside"


def _request_pages(
    method: str, url: str, access: CredentialAndTlsOptions, path: str, ranges: Sequence[Mapping[str, int]]
) -> Iterator[dict[str, Any]]:
    """Yield the JSON responses for each range of message numbers, or for a request without a range if there is none.

    A response whose `next` names a further range is followed by a request for that range.

    Raises:
        ConnectionLost: The broker cannot be reached.
        click.ClickException: The broker has answered with an error, or not with the expected JSON.
    """
    is_read = method == "GET"
    page_url = f"{url.rstrip('/')}/connectors/{path}"
    with access.create_requests(url, None if is_read else ClientSettings(retries=0)) as requests:
        for first_page in ranges or [{}]:
            parameters: Mapping[str, int] | None = first_page
            while parameters is not None:
                query = tuple((name, str(value)) for name, value in parameters.items())
                reply = requests.send(HttpRequestAction(method, page_url, query, is_safe_to_retry=is_read))
                try:
                    document = json.loads(reply.body)
                    if reply.status in {HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN}:
                        raise click.ClickException(f"{document['error_description']}; {ADMINISTRATOR_HINT}")
                    if not 200 <= reply.status < 300:
                        raise click.ClickException(document["error_description"])
                    parameters = document.get("next")
                except (ValueError, KeyError, TypeError, AttributeError):
                    text = reply.body[:200].decode(errors="replace")
                    raise click.ClickException(f"{url} answered {reply.status} {text}") from None
                yield document
