"""The check of alarm rules, triggers and summaries that copy data to clients who may not read its source.

Such a copy is often intended, so it gets only a warning if the settings say where it goes. An alarm rule without
`graph` does not say that, and is refused.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from pyoxigraph import DefaultGraph, NamedNode

from triplewire.broker.automation.summaries import GRAPH_PREFIX
from triplewire.broker.config import Config
from triplewire.broker.config.problems import ProblemCollector
from triplewire.broker.errors import InvalidSetting
from triplewire.broker.model import Query
from triplewire.broker.rights import DEFAULT_GRAPH, GraphSet, Rights, graph_name_for_rights, unite_names
from triplewire.broker.security.permissions import Permissions
from triplewire.broker.security.roles import DASHBOARDS_GRAPH
from triplewire.broker.server.parts.automation import AutomationPart
from triplewire.broker.server.parts.histories import HistoriesPart
from triplewire.broker.server.parts.named_updates import NamedUpdatesPart, writes_own_graphs
from triplewire.broker.server.parts.part import Part
from triplewire.broker.server.parts.summaries import SummariesPart
from triplewire.broker.server.streams.broker_streams import list_query_graphs
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.parser import SparqlTextRewriter, parse_group_pattern, parse_query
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
    is_target_chosen: bool = True

    def reveals_data_to(self, rights: Rights) -> bool:
        if rights.readable_graphs is None or rights.may_read_all(self.sources):
            return False
        if self.target is None:
            return bool(rights.readable_graphs - {DEFAULT_GRAPH, DASHBOARDS_GRAPH})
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
        if flow.is_target_chosen:
            problems.warnings.append(f"{flow.section} {description}")
        else:
            problems.add(InvalidSetting(flow.section, description))


def check_running_alarm_rules(config: Config, sections: Mapping[type[Part[Any]], Any]) -> None:
    """Raise `ConfigError` if the permissions file, as it is now, refuses an alarm rule of the settings in force."""
    if config.alarms and sections and (permissions := check_permissions(config, ProblemCollector())):
        problems = ProblemCollector()
        check_spreading_data(config, sections, permissions, problems)
        problems.raise_if_any()


def check_alarm_graphs_for_grants(config: Config, sections: Mapping[type[Part[Any]], Any]) -> None:
    """Raise `InvalidSetting` if an alarm rule without `graph` reads other graphs than the one that it writes.

    This is for a broker whose host application grants the rights, so that the broker cannot know them in advance.
    """
    for flow in _list_alarm_flows(config, sections):
        if not flow.is_target_chosen and flow.reveals_data_to(Rights(frozenset({DEFAULT_GRAPH}))):
            raise InvalidSetting(flow.section, flow.describe("a user whom `authorize` admits"))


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
        for target in dict.fromkeys(_list_trigger_targets(update.text, config)):
            yield _Flow(f"triggers.{name}", update.analysis.list_graphs(), target, "insert it into a private graph")
    history_graphs = {name: history.graphs for name, history in sections[HistoriesPart].items()}
    for name, summary in sections[SummariesPart].items():
        sources = _find_summary_sources(summary.query, history_graphs, config)
        yield _Flow(f"summaries.{name}", sources, GRAPH_PREFIX + name, "remove the summary's graph from `read`")


def _list_trigger_targets(sparql: str, config: Config) -> Iterator[str | None]:
    (operation,) = parse_operations(sparql, config.sparql.prefixes, config.sparql.base_iri)
    assert isinstance(operation, ModifyOperation)
    if operation.insert_template is None:
        return
    read_graphs = parse_group_pattern(operation.where_text).graph_names
    for *_, graph in operation.insert_template.quads:
        if isinstance(graph, DefaultGraph):
            yield graph_name_for_rights(operation.with_graph or graph)
        elif isinstance(graph, NamedNode):
            yield graph.value
        elif isinstance(graph, TemplateVariable) and read_graphs != [graph.name]:  # or else the data stays in its graph
            yield None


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
