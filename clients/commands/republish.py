"""The command `triplewire journal republish`, which repairs damaged Kafka topics from a running broker."""

from __future__ import annotations

import json
import sys

import click

from .broker_lists import SeveralUrls
from .common import CredentialAndTlsOptions, broker_options
from .help import SectionedCommand, format_examples
from .journal_requests import JournalEndpoint, journal_path_option


@click.command(
    cls=SectionedCommand,
    short_help="Write a running broker's dataset to its damaged Kafka topics",
    epilog=format_examples("triplewire journal republish --url http://localhost:8010"),
)
@broker_options("The broker that still has the dataset.", several_urls=SeveralUrls.REFUSE)
@click.option("--force", is_flag=True, help="Republish even if updates that this broker lacks are lost.")
@journal_path_option
def republish(url: str, path: str, access: CredentialAndTlsOptions, *, force: bool) -> None:
    """Replace the content of the Kafka topics with the dataset of a running broker. The other brokers then load it."""
    endpoint = JournalEndpoint(url, path, access, "is not a broker with journal.kafka")
    body = endpoint.post(f"/republish?force={json.dumps(force)}")
    try:
        print(f"republished the dataset up to record {json.loads(body)['sequence']}", file=sys.stderr)
    except (ValueError, KeyError, TypeError):
        raise endpoint.describe_wrong_response(body) from None
