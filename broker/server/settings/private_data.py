"""The check of alarm rules, triggers, summaries and inference that copy data to clients who may not read its source.

Such a copy is refused, unless the settings say that it is intended. A section says so by listing the source in
`reveals`. An alarm rule says so with `graph`, which only serves to choose the readers, and gets a warning.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from typing import Any, NamedTuple

from pyoxigraph import DefaultGraph, NamedNode

from triplewire.broker.automation.summaries import GRAPH_PREFIX
from triplewire.broker.automation.trigger_update import TriggerUpdate
from triplewire.broker.config import Config
from triplewire.broker.config.derived import select_source_graphs
from triplewire.broker.config.graph_settings import expand_selection
from triplewire.broker.config.problems import ProblemCollector
from triplewire.broker.errors import InvalidSetting
from triplewire.broker.model import Query
from triplewire.broker.model.derived_graphs import INFERRED_GRAPH, DerivedKind
from triplewire.broker.rights import (
    CALLER_NAMESPACE,
    DEFAULT_GRAPH,
    NO_GRAPHS,
    OWN_GRAPH,
    GraphSet,
    Rights,
    graph_name_for_rights,
    graph_name_to_term,
    unite_names,
)
from triplewire.broker.security.permissions import Permissions
from triplewire.broker.security.roles import DASHBOARDS_GRAPH
from triplewire.broker.server.parts.automation import AutomationPart
from triplewire.broker.server.parts.histories import HistoriesPart
from triplewire.broker.server.parts.named_updates import NamedUpdatesPart, writes_own_graphs
from triplewire.broker.server.parts.part import Part
from triplewire.broker.server.parts.summaries import SummariesPart
from triplewire.broker.server.streams.broker_streams import list_query_graphs
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.parser import SparqlTextRewriter, parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.update.operations import ModifyOperation, parse_operations
from triplewire.broker.update.templates import TemplateVariable

from .login_checks import check_permissions


class _Flow(NamedTuple):
    """The graphs that a section reads, and one into which it inserts. The target is None if a variable names it."""

    section: str
    sources: GraphSet
    target: str | None
    remedy: str
    is_intended: bool = False

    def reveals_data_to(self, rights: Rights) -> bool:
        if rights.readable_graphs is None or rights.may_read_all(self.sources):
            return False
        if self.target is None:
            return bool(rights.readable_graphs - {DEFAULT_GRAPH, DASHBOARDS_GRAPH, INFERRED_GRAPH.value})
        return rights.may_read(self.target)

    def describe(self, readers: str) -> str:
        sources = [None] if self.sources is None else sorted(self.sources - {self.target})
        return (
            f"can copy data from {' and '.join(map(_format_graph, sources))} into {_format_graph(self.target)}, where "
            f"{readers:.500} can read it without the right to read all its sources; "
            f"if that data is private, {self.remedy}"
        )


def check_spreading_data(
    config: Config, sections: Mapping[type[Part[Any]], Any], permissions: Permissions, problems: ProblemCollector
) -> None:
    """Record a problem or a warning for each graph whose readers get data of graphs that they may not read.

    `sections` has the result of each part's `check`, and must be free of errors.
    """
    permissions.has_own_graphs = writes_own_graphs(sections[NamedUpdatesPart])
    readers = permissions.list_readers(has_provider=bool(config.security.provider))
    if all(rights.readable_graphs is None for rights in readers.values()):
        return
    for flow in _list_flows(config, sections):
        names = [f"[{name}]" for name, rights in readers.items() if flow.reveals_data_to(rights)]
        if not names:
            continue
        description = flow.describe(", ".join(names))
        if flow.is_intended:
            problems.warnings.append(f"{flow.section} {description}")
        else:
            problems.add(InvalidSetting(flow.section, description))
    if names := [f"[{name}]" for name, rights in readers.items() if _infers_from_unreadable_graph(config, rights)]:
        problems.add(_describe_revealing_inference(", ".join(names)))


def can_copy_data(config: Config) -> bool:
    """Return whether the settings have a section that can copy data from one graph into another."""
    return bool(config.alarms or config.triggers or config.summaries or config.inference.graphs)


def check_running_copies(config: Config, sections: Mapping[type[Part[Any]], Any]) -> None:
    """Raise `ConfigError` if the permissions file, as it is now, refuses a copy that the settings in force make."""
    if can_copy_data(config) and sections and (permissions := check_permissions(config, ProblemCollector())):
        problems = ProblemCollector()
        check_spreading_data(config, sections, permissions, problems)
        problems.raise_if_any()


def check_copies_for_grants(config: Config, sections: Mapping[type[Part[Any]], Any]) -> None:
    """Raise `ConfigError` if a section copies data into another graph, and does not say that this is intended.

    This is for a broker whose host application grants the rights, so that the broker cannot know them in advance.
    """
    problems = ProblemCollector()
    for flow in _list_flows(config, sections):
        reader = Rights(frozenset({OWN_GRAPH if flow.target is None else flow.target}))
        if not flow.is_intended and flow.reveals_data_to(reader):
            problems.add(InvalidSetting(flow.section, flow.describe("a user whom `authorize` admits")))
    if _keeps_default_graph_private(config):
        problems.add(_describe_revealing_inference("a user whom `authorize` admits"))
    problems.raise_if_any()


def _keeps_default_graph_private(config: Config) -> bool:
    """Return whether rules apply to named graphs, and the settings do not say that those may show the default graph."""
    inference = config.inference
    private = _omit_revealed(frozenset({DEFAULT_GRAPH}), inference.reveals, config)
    return bool(inference.rules and inference.graphs and private)


def _infers_from_unreadable_graph(config: Config, rights: Rights) -> bool:
    """Return whether a client may read a graph in which rules use the default graph, but not that graph itself."""
    if rights.readable_graphs is None or rights.may_read(DEFAULT_GRAPH) or not _keeps_default_graph_private(config):
        return False
    selection = select_source_graphs(config)[DerivedKind.INFERRED]
    names = [CALLER_NAMESPACE if name == OWN_GRAPH else name for name in rights.readable_graphs]
    return any(graph_name_to_term(name) in selection for name in names)


def _describe_revealing_inference(readers: str) -> InvalidSetting:
    return InvalidSetting(
        "inference.graphs",
        f"rules can copy data from the default graph into a listed graph, where {readers:.500} can read it without "
        'the right to read the default graph; if that graph has nothing private, add "default" to `read` or to '
        "inference.reveals, and otherwise move the private data into a named graph",
    )


def _format_graph(graph: str | None) -> str:
    if graph is None:
        return "any graph"
    return "the default graph" if graph == DEFAULT_GRAPH else f"<{graph}>"


def _list_alarm_flows(config: Config, sections: Mapping[type[Part[Any]], Any]) -> Iterator[_Flow]:
    for name, rule in sections[AutomationPart].alarm_rules.items():
        is_chosen = bool(config.alarms[name].graph)
        remedy = "set `graph` to a private graph" + ("" if is_chosen else ', and otherwise to "default"')
        yield _Flow(rule.path, rule.source_graphs, graph_name_for_rights(rule.graph), remedy, is_chosen)


def _list_flows(config: Config, sections: Mapping[type[Part[Any]], Any]) -> Iterator[_Flow]:
    yield from _list_alarm_flows(config, sections)
    for name, update in sections[AutomationPart].trigger_updates.items():
        for sources, target in dict.fromkeys(_list_trigger_copies(update, config)):
            private = _omit_revealed(sources, config.triggers[name].reveals, config)
            yield _Flow(
                f"triggers.{name}", private, target, f"insert it into a private graph, {_advise(private, target)}"
            )
    history_graphs = {name: history.graphs for name, history in sections[HistoriesPart].items()}
    for name, summary in sections[SummariesPart].items():
        private = _omit_revealed(_find_summary_sources(summary.query, history_graphs, config), summary.reveals, config)
        target = GRAPH_PREFIX + name
        remedy = f"remove the summary's graph from `read`, {_advise(private, target)}"
        yield _Flow(f"summaries.{name}", private, target, remedy)


def _omit_revealed(sources: GraphSet, revealed_names: Collection[str], config: Config) -> GraphSet:
    """Return the sources that a section's setting `reveals` does not list."""
    if "*" in revealed_names:
        return NO_GRAPHS
    if sources is None:
        return None
    iris = expand_selection(revealed_names, config.sparql.prefixes)
    return sources - {DEFAULT_GRAPH if iri == "default" else iri for iri in iris}


def _advise(sources: GraphSet, target: str | None) -> str:
    names = ["*"] if sources is None else [graph or "default" for graph in sorted(sources - {target})]
    return f"and otherwise add {json.dumps(names)} to `reveals`"


def _list_trigger_copies(update: TriggerUpdate, config: Config) -> Iterator[tuple[GraphSet, str | None]]:
    """Yield the sources and the target for each quad that a trigger inserts."""
    (operation,) = parse_operations(update.text, config.sparql.prefixes, config.sparql.base_iri)
    assert isinstance(operation, ModifyOperation)
    if operation.insert_template is None:
        return
    sources = update.analysis.list_graphs()
    for *_, graph in operation.insert_template.quads:
        if isinstance(graph, DefaultGraph):
            yield sources, graph_name_for_rights(operation.with_graph or graph)
        elif isinstance(graph, NamedNode):
            yield sources, graph.value
        elif isinstance(graph, TemplateVariable):
            yield _find_sources_beside(graph.name, update, config), None


def _find_sources_beside(variable: str, update: TriggerUpdate, config: Config) -> GraphSet:
    """Return the graphs that a trigger reads, apart from `GRAPH ?variable`, whose data stays in its graph."""
    parsed = parse_query(update.query.sparql, Prologue.get_cached(config.sparql.base_iri, config.sparql.prefixes))
    rewriter = SparqlTextRewriter(parsed)
    for pattern in _list_patterns_within(variable, parsed.syntax_tree.where):
        rewriter.replace(pattern.keyword_offset, pattern.group_pattern.end_offset, "{ }")
    return list_query_graphs(config, replace(update.query, sparql=rewriter.text()))


def _list_patterns_within(variable: str, node: tree.TreeNode) -> Iterator[tree.NamedGraphPattern]:
    """Yield the GRAPH patterns below a node that read nothing but the graph of `variable`."""
    if isinstance(node, tree.SubSelect) and variable not in tree.variables_in_scope(node):
        return  # the same name means another variable there
    if isinstance(node, tree.NamedGraphPattern) and node.graph_name == variable:
        inner_nodes = tree.walk(node.group_pattern)
        if not any(isinstance(inner, tree.NamedGraphPattern | tree.Service) for inner in inner_nodes):
            yield node
        return
    for child in tree.children_of(node):
        yield from _list_patterns_within(variable, child)


def _find_summary_sources(sparql: str, history_graphs: Mapping[str, GraphSet], config: Config) -> GraphSet:
    """Return the graphs that a query reads, either directly or through histories."""
    from triplewire.gates.history.sparql.clauses import split_query

    prologue = Prologue.get_cached(config.sparql.base_iri, config.sparql.prefixes)
    parsed = parse_query(sparql, prologue)
    rewriter = SparqlTextRewriter(parsed)
    for node in tree.walk(parsed.syntax_tree, services=False):
        if isinstance(node, tree.Service):  # the analysis would assume that it reads all graphs
            rewriter.replace(node.start_offset, node.group_pattern.end_offset, "{ }")
    graphs = list_query_graphs(config, Query(rewriter.text()))
    for clause in split_query(sparql, prologue).clauses:
        graphs = unite_names(graphs, history_graphs[clause.name])
    return graphs
