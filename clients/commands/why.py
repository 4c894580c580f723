"""The command `triplewire why`, which shows how the rules lead to an inferred triple."""

from __future__ import annotations

from collections.abc import Iterator
from urllib.parse import urlencode

import click
from pyoxigraph import NamedNode

from triplewire.broker.errors import BrokerMisbehaved
from triplewire.broker.model.proofs import Pattern, Proof, Statement
from triplewire.broker.wire.proofs import PROOF_URL_PATH, decode_proof
from triplewire.clients.prefixes import TermFormatter
from triplewire.clients.protocol.flows import HttpRequestAction, parse_error_response

from .broker_requests import BrokerRequests
from .common import CredentialAndTlsOptions, broker_options
from .graph_options import GraphResolver
from .help import SectionedCommand, format_examples
from .sparql_client import create_client


@click.command(
    cls=SectionedCommand,
    epilog=format_examples(
        "triplewire why 'ex:piano ex:in ex:house'", "triplewire why 'ex:t1 a ex:Device' --graph ex:lab"
    ),
)
@click.argument("triple", nargs=-1, required=True)
@click.option("--graph", metavar="NAME", help="The named graph that has the triple.  [default: the default graph]")
@broker_options()
def why(*, triple: tuple[str, ...], graph: str | None, url: str, access: CredentialAndTlsOptions) -> None:
    """Show why the broker infers TRIPLE: the rules and triples that lead to it, down to asserted triples.

    Write the subject, the predicate and the object as in Turtle, with the broker's prefixes. The exit status is 1 if
    the graph does not have the triple.
    """
    text = " ".join(triple)
    with create_client(url, access) as client:
        formatter = TermFormatter.from_query(text, client.prefixes())
        form = {"triple": text} | ({} if graph is None else {"graph": GraphResolver(client).resolve(graph)})
    call = HttpRequestAction(
        "POST",
        url.rstrip("/") + PROOF_URL_PATH,
        headers={"content-type": "application/x-www-form-urlencoded"},
        body=urlencode(form).encode(),
        is_safe_to_retry=True,
    )
    with BrokerRequests(url, access.build_settings(), access.create_token_source(url), access.timeout_s) as requests:
        reply = requests.send(call)
    if reply.status != 200:
        raise parse_error_response(reply)
    try:
        proof = decode_proof(reply.body)
    except (ValueError, LookupError, TypeError) as error:
        raise BrokerMisbehaved(f"{call.url} has not responded with a proof") from error
    if not proof.is_present:
        place = "the default graph" if graph is None else f"the graph {graph}"
        raise click.ClickException(f"{place} does not have this triple, either asserted or inferred")
    print(*_describe_proof(proof, formatter), sep="\n")


def _describe_proof(proof: Proof, formatter: TermFormatter) -> Iterator[str]:
    def format_statement(statement: Statement) -> str:
        text = " ".join(map(formatter.format_exactly, statement[:3]))
        return f"{text} in {formatter.format(statement.graph)}" if isinstance(statement.graph, NamedNode) else text

    def format_pattern(pattern: Pattern) -> str:
        return " ".join(token if isinstance(token, str) else formatter.format_exactly(token) for token in pattern)

    if not proof.steps:
        yield "the triple is asserted"
    origins = {step.conclusion: f"step {number}" for number, step in enumerate(proof.steps, 1)}
    origins |= dict.fromkeys(proof.omitted, "inferred")
    for number, step in enumerate(proof.steps, 1):
        yield f"{number}. {format_statement(step.conclusion)}  ({step.rule})"
        for premise in step.premises:
            yield f"     {format_statement(premise)}  ({origins.get(premise, 'asserted')})"
        if step.is_cut:
            yield "     and more triples of a path or a total"
        for pattern in step.present:
            yield f"     a match for {format_pattern(pattern)}"
        for pattern in step.absent:
            yield f"     no match for {format_pattern(pattern)}"
    if proof.is_cut:
        advice = f"; to continue, ask why {format_statement(proof.omitted[0])}" if proof.omitted else ""
        yield f"the proof is too long, and is cut{advice}"
