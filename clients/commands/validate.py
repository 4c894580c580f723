"""The command `triplewire validate`, which prints the validation reports of a broker, or validates files."""

from __future__ import annotations

import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from contextlib import closing
from pathlib import Path
from typing import TypeAlias

import click
from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Triple

from triplewire.broker.config import Config, build_section
from triplewire.broker.errors import ConfigError
from triplewire.broker.model import Term
from triplewire.broker.model.derived_graphs import (
    CHECKS_NOTHING,
    DASHBOARDS_GRAPH,
    FAILURE,
    HANDLED_GRAPH,
    OMITTED_CHECKS,
    PENDING,
    REPORT_GRAPH,
    SKIPPED_PARTS,
    DerivedKind,
    SourceGraph,
    is_derived_graph,
    parse_derived_graph,
)
from triplewire.broker.rdf_files import RDF_FORMATS
from triplewire.broker.values.namespaces import SHACL
from triplewire.broker.wire.serializers import write_triples
from triplewire.clients.prefixes import TermFormatter, escape_control_characters
from triplewire.clients.sparql import SparqlClient

from .common import CredentialAndTlsOptions, broker_options
from .format_choice import FormatChoice
from .graph_options import GraphResolver
from .help import SectionedCommand, format_examples
from .load import load_into_directory
from .load_files import FilePreparer
from .output import discard_output
from .sparql_client import create_client

# For each node of the reports, its values by the local name of their property.
_Nodes: TypeAlias = dict[Term, dict[str, list[Term]]]

_EXIT_VIOLATIONS = 1
_POLL_INTERVAL_S = 0.1
_VIOLATION = NamedNode(f"{SHACL}Violation")
_MAX_LISTED_GRAPHS = 3
_UNUSABLE_NAME_ADVICE = (
    'name each with an IRI outside urn:triplewire: (in JSON-LD, put "@id" beside "@graph"), '
    "or select other graphs with --graph"
)
_EXISTING_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)


@click.command(
    cls=SectionedCommand,
    epilog=format_examples("triplewire validate", "triplewire validate --shapes shapes.ttl rooms.ttl"),
)
@broker_options()
@click.option(
    "--graph",
    "graphs",
    metavar="IRI",
    multiple=True,
    help='Report only on this graph, which can be "default". Can be repeated.  [all]',
)
@click.option(
    "--format",
    "format_",
    type=FormatChoice(["text", "turtle", "ntriples"]),
    default="text",
    show_default=True,
    help="Format of the report.",
)
@click.option("--shapes", multiple=True, type=_EXISTING_FILE, help="With FILES: a file of shapes. Can be repeated.")
@click.option("--skip-unsupported", is_flag=True, help="Accept that unsupported constraints are left out.")
@click.option(
    "--wait",
    "wait_s",
    metavar="SECONDS",
    type=click.FloatRange(min=0),
    default=300,
    show_default=True,
    help="How long to wait until a broker has evaluated its SPARQL constraints.",
)
@click.argument("files", nargs=-1, type=_EXISTING_FILE)
def validate(
    *,
    url: str,
    graphs: tuple[str, ...],
    format_: str,
    shapes: tuple[Path, ...],
    skip_unsupported: bool,
    wait_s: float,
    files: tuple[Path, ...],
    access: CredentialAndTlsOptions,
) -> int:
    """Print the violations of SHACL shapes, and exit with 1 if there are any. Warnings do not change the exit code.

    Without FILES, this prints the current report of a broker that has validation.shapes. With FILES, it validates
    those RDF files together against --shapes, and needs no broker.

    The exit code is 2 if there is no violation, but something could not be checked. It is always 2 if a SPARQL
    constraint could not be evaluated.
    """
    if bool(files) != bool(shapes):
        raise click.UsageError("give both FILES and --shapes, or neither to print the report of a running broker")
    if files:
        graphs = GraphResolver(None).resolve_all(graphs)
        sources = [_parse_source(graph) for graph in graphs]
        settings = {
            "shapes": list(map(str, shapes)),
            "graphs": list(graphs or ["*"]),
            "skip_unsupported": skip_unsupported,
            "max_results": sys.maxsize,
        }
        triples, graph_names = _validate_files(files, settings, _build_report_query(sources))
    else:
        with create_client(url, access) as client:
            sources = [_parse_source(graph) for graph in GraphResolver(client).resolve_all(graphs)]
            triples = _read_current_reports(client, sources, wait_s)
            graph_names = [] if sources else _list_graphs(client)
    nodes = _index_triples(triples)
    results_by_source = {
        report.source: [nodes[result] for result in values["result"]]
        for node, values in nodes.copy().items()
        if values["conforms"] and (report := parse_derived_graph(node)) is not None
    }
    _require_reports(sources, results_by_source, is_from_broker=not files)
    try:
        if format_ == "text":
            _print_results(results_by_source)
        else:
            ordered = sorted(triples, key=str)
            write_triples(ordered, sys.stdout.buffer, RDF_FORMATS[format_], prefixes={"sh": SHACL})
        sys.stdout.flush()
    except BrokenPipeError:  # the exit code must still tell of violations, as in `triplewire validate | head`
        discard_output()
    severities = Counter(result["resultSeverity"][0] for results in results_by_source.values() for result in results)
    violation_count = severities[_VIOLATION]
    print(f"violations: {violation_count}, other results: {severities.total() - violation_count}", file=sys.stderr)
    reports = [nodes[DerivedKind.REPORT.name_graph(source)] for source in results_by_source]
    gaps = _describe_unchecked_shapes(reports, is_skipping_accepted=skip_unsupported)
    unchecked_graphs = [] if sources else _list_data_graphs(set(graph_names).difference(results_by_source))
    if unchecked_graphs and files:
        gaps.append(_describe_unchecked_graphs(unchecked_graphs, _UNUSABLE_NAME_ADVICE))
    elif unchecked_graphs:  # the operator has chosen the graphs
        print("warning:", _describe_unchecked_graphs(unchecked_graphs, "see validation.graphs"), file=sys.stderr)
    if gaps and (not violation_count or any(report[FAILURE.value] or report[PENDING.value] for report in reports)):
        raise ConfigError("; ".join(gaps))
    for gap in gaps:
        print(f"warning: {gap}", file=sys.stderr)
    return _EXIT_VIOLATIONS if violation_count else 0


def _parse_source(name: str) -> SourceGraph:
    try:
        return DefaultGraph() if name == "default" else NamedNode(name)
    except ValueError:
        raise click.BadParameter(f'{name!r} is neither an absolute IRI nor "default"', param_hint="--graph") from None


def _read_current_reports(client: SparqlClient, sources: Sequence[SourceGraph], wait_s: float) -> list[Triple]:
    """Return the triples of the reports as soon as none is pending, or as they are after `wait_s`."""
    deadline = time.monotonic() + wait_s
    while True:
        triples = client.construct(_build_report_query(sources))
        if all(triple.predicate != PENDING for triple in triples) or time.monotonic() >= deadline:
            return triples
        while time.monotonic() < deadline and client.construct(_build_report_query(sources, f"?report {PENDING} ?o")):
            time.sleep(_POLL_INTERVAL_S)


def _list_graphs(client: SparqlClient) -> list[Term | DefaultGraph]:
    """Return the names of a broker's graphs, and the default graph if it is known to have triples."""
    names: list[Term | DefaultGraph] = [row["g"] for row in client.select("SELECT ?g { GRAPH ?g {} }")]
    # A union default graph, which shows the reports too, does not tell which triples are its own.
    if client.ask("ASK { ?s ?p ?o }") and not client.ask(f"ASK {{ ?report <{SHACL}conforms> ?conforms }}"):
        names.append(DefaultGraph())
    return names


def _build_report_query(sources: Sequence[SourceGraph], pattern: str = "?s ?p ?o") -> str:
    """Build the query for the triples of some reports, or of all. One query sees all of them at the same moment."""
    reports = " ".join(str(DerivedKind.REPORT.name_graph(source)) for source in sources)
    all_reports = f"""GRAPH ?report {{ ?report <{SHACL}conforms> ?conforms }}
        FILTER(STRSTARTS(STR(?report), "{REPORT_GRAPH.value}"))"""
    selection = f"VALUES ?report {{ {reports} }}" if sources else all_reports
    return f"CONSTRUCT {{ {pattern} }} {{ {{ {selection} }} GRAPH ?report {{ {pattern} }} }}"


def _validate_files(
    files: Iterable[Path], validation_settings: dict[str, object], query: str
) -> tuple[list[Triple], list[Term | DefaultGraph]]:
    """Open files as a broker opens its data directory. Return the results of a query, and the names of all graphs."""
    from triplewire.broker.server.parts.deriver_swap import evaluate_shape_queries
    from triplewire.broker.server.stores import open_store

    with tempfile.TemporaryDirectory(prefix="triplewire-") as directory:
        settings = {
            "validation": validation_settings,
            "store": {"data": directory},
            "scheduler": {"reader_isolation": "thread"},
        }
        with closing(FilePreparer()) as preparer:
            load_into_directory(preparer.prepare(files), Path(directory))
        store = open_store(build_section(Config, settings))
        try:
            evaluate_shape_queries(store)  # type: ignore[arg-type]  # it is embedded
            dataset = store.dataset.store  # type: ignore[union-attr]
            return list(dataset.query(query)), list(dataset.named_graphs())  # type: ignore[arg-type]  # triples
        finally:
            store.close()


def _index_triples(triples: Iterable[Triple]) -> _Nodes:
    nodes: _Nodes = defaultdict(lambda: defaultdict(list))
    for triple in triples:
        nodes[triple.subject][triple.predicate.value.removeprefix(SHACL)].append(triple.object)
    return nodes


def _require_reports(
    requested: Sequence[SourceGraph], reported: Iterable[SourceGraph], *, is_from_broker: bool
) -> None:
    """Raise `ConfigError` if a report is missing, so that data which was never validated does not pass as valid."""
    found = set(reported)
    missing = [_describe_graph(source) for source in requested if source not in found]
    if missing or not found:
        reason = "check validation.shapes and validation.graphs, and that the graph exists and this client may read it"
        raise ConfigError(
            f"there is no report on {', '.join(missing) or 'any graph'}: "
            + (reason if is_from_broker else "the files have no such graph")
        )


def _describe_unchecked_shapes(reports: Sequence[dict[str, list[Term]]], *, is_skipping_accepted: bool) -> list[str]:
    """Return a description of each thing that the reports say they do not cover."""

    def list_values(predicate: NamedNode) -> list[str]:
        return [value.value for report in reports for value in report[predicate.value] if isinstance(value, Literal)]

    gaps = []
    if list_values(CHECKS_NOTHING):
        gaps.append(f"nothing was checked: no shape has both a target and a constraint in the namespace <{SHACL}>")
    if (counts := list_values(SKIPPED_PARTS)) and not is_skipping_accepted:
        gaps.append(
            f"the broker leaves out parts of the shapes ({counts[0]}), which its /health lists: "
            "give --skip-unsupported to accept that"
        )
    if counts := list_values(OMITTED_CHECKS):
        gaps.append(f"the results of {sum(map(int, counts))} failed checks do not fit into validation.max_results")
    if list_values(PENDING):
        gaps.append("the results of the SPARQL constraints are not current yet: raise --wait")
    gaps += [f"not fully evaluated: {escape_control_characters(text)}" for text in sorted(set(list_values(FAILURE)))]
    return gaps


def _list_data_graphs(names: Iterable[Term | DefaultGraph]) -> list[Term | DefaultGraph]:
    graphs = (name for name in names if name not in {DASHBOARDS_GRAPH, HANDLED_GRAPH} and not is_derived_graph(name))
    return sorted(graphs, key=lambda name: (name != DefaultGraph(), str(name)))


def _describe_unchecked_graphs(names: Sequence[Term | DefaultGraph], advice: str) -> str:
    descriptions = {BlankNode: "one whose name is a blank node", DefaultGraph: "the default graph"}
    texts = [descriptions.get(type(name), str(name)) for name in names]
    listing = ", ".join(dict.fromkeys(texts[:_MAX_LISTED_GRAPHS])) + (", …" if len(texts) > _MAX_LISTED_GRAPHS else "")
    return f"graphs that were not checked: {len(names)} ({listing}); {advice}"


def _describe_graph(source: SourceGraph) -> str:
    return "the default graph" if isinstance(source, DefaultGraph) else f"the graph {source}"


def _print_results(results_by_source: dict[SourceGraph, list[dict[str, list[Term]]]]) -> None:
    """Print the results in groups with the same graph, severity and message. Violations come first."""
    formatter = TermFormatter({})
    groups: dict[tuple[bool, str], list[str]] = defaultdict(list)
    for source, results in results_by_source.items():
        place = "" if isinstance(source, DefaultGraph) else f" in {source}"
        for result in results:
            (severity,), (focus,) = result["resultSeverity"], result["focusNode"]
            messages = sorted(message.value for message in result["resultMessage"] if isinstance(message, Literal))
            label = severity.value.removeprefix(SHACL) if isinstance(severity, NamedNode) else severity
            path = [path for path in result["resultPath"] if not isinstance(path, BlankNode)]
            value = [value for value in result["value"] if result["resultPath"] or value != focus]
            heading = escape_control_characters(f"{label}{place}: {' / '.join(messages)}")
            groups[severity != _VIOLATION, heading].append(" ".join(map(formatter.format, [focus, *path, *value])))
    for (_, heading), lines in sorted(groups.items()):
        print(heading, *sorted(lines), sep="\n  ")
