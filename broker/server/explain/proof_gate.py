"""The route behind `triplewire why`. Only the broker that applies the rules has proofs, so a follower asks it."""

from __future__ import annotations

import asyncio

from pyoxigraph import DefaultGraph, Quad

from triplewire.broker.errors import Forbidden, MalformedRequest, UnsupportedOperation
from triplewire.broker.journal.quad_lines import parse_quads, serialize_quads
from triplewire.broker.model.derived_graphs import INFERRED_GRAPH, parse_derived_graph
from triplewire.broker.rights import DEFAULT_GRAPH, Rights, graph_name_for_rights
from triplewire.broker.server.parts.part import PartContext
from triplewire.broker.store.derivers import NO_RULES
from triplewire.broker.update.canonical import canonicalize_quads
from triplewire.broker.update.validation import parse_absolute_iri
from triplewire.broker.wire.proofs import PROOF_SUBPATH, encode_proof, parse_triple
from triplewire.gates.http.request import HttpRequest
from triplewire.gates.http.response import HttpResponse

METHODS = ("GET", "HEAD", "POST", "OPTIONS")


class ProofGate:
    """The HTTP handler that says why a graph has a triple."""

    def __init__(self, context: PartContext) -> None:
        self._context = context

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Respond with the proof for the parameters `triple` and `graph`, of the URL or of a posted form.

        Raises:
            BrokerError: The request is invalid, inference is off, or the client may not read all that rules can use.
        """
        request.has_query_size_limit = True
        parameters = request.url_parameters()
        if request.method == "POST":
            parameters += await request.read_form()
        parameters.refuse_unknown("triple", "graph")
        text, graph_iri = parameters.get_single("triple"), parameters.get_single("graph")
        if text is None:
            raise MalformedRequest("the parameter triple is missing")
        graph = parse_absolute_iri(graph_iri) if graph_iri else DefaultGraph()
        if parse_derived_graph(graph) is not None:
            raise MalformedRequest(f"the broker derives {graph_iri:.200}; name the graph whose triple it has, or none")
        _check_rights(request.client_access.rights, graph_name_for_rights(graph))
        config = self._context.engine.store.sparql_config
        with request.reserve_client_quota("queries"):
            triple = (await asyncio.to_thread(parse_triple, text, config.base_iri, config.prefixes)).triple
            (quad,) = canonicalize_quads([Quad(triple.subject, triple.predicate, triple.object, graph)])
            await response.send(200, "application/json", await _find_proof(self._context, quad))


class ForwardedProofGate:
    """The HTTP handler for a follower, which has checked its client's rights. The body is one line of N-Quads."""

    def __init__(self, context: PartContext) -> None:
        self._context = context

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Respond like `ProofGate`."""
        _check_rights(request.client_access.rights, None)
        try:
            (quad,) = list(parse_quads(await request.read_body()))
        except (SyntaxError, ValueError):
            raise MalformedRequest("the body must be one line of N-Quads") from None
        await response.send(200, "application/json", await _find_proof(self._context, quad))


def _check_rights(rights: Rights, graph: str | None) -> None:
    """Refuse a client for which a proof could reveal something. With None, it must be able to read all graphs."""
    # Even the choice of a rule tells what the default graph has, so leaving out its triples would not be enough.
    if not rights.may_read_all(None if graph is None else frozenset({graph, DEFAULT_GRAPH, INFERRED_GRAPH.value})):
        raise Forbidden(f"a proof needs the right to read the triple's graph, the default graph and {INFERRED_GRAPH}")


async def _find_proof(context: PartContext, quad: Quad) -> bytes:
    if (leader := context.replication.leader_forwarder) is not None:
        return await leader.ask(PROOF_SUBPATH, serialize_quads([quad]), is_long=True)
    if (store := context.engine.embedded_store) is None:
        raise UnsupportedOperation(NO_RULES)
    derivers = store.derivers
    return await context.engine.scheduler.run_as_query(lambda check: encode_proof(derivers.prove(quad, check)))
