"""The checks of *pagers*, which are the outputs whose queries list alarms. They need no data."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping

from pyoxigraph import NamedNode

from triplewire.broker.automation.alarms.rule import find_rule_graphs
from triplewire.broker.config import Config, OutputConfig
from triplewire.broker.config.problems import ProblemCollector
from triplewire.broker.errors import InvalidSetting, RequestError
from triplewire.broker.model import Query
from triplewire.broker.model.alarm_terms import ABOUT, NAMESPACE, OPEN_ALARM, RULE, SINCE
from triplewire.broker.model.derived_graphs import SourceGraph
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.guard import check_query_limits
from triplewire.broker.sparql.parser import parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.gates.connectors.events import list_placeholder_names
from triplewire.gates.connectors.outputs.alarm_query import (
    TriplePattern,
    find_alarm_term,
    list_selected_variables,
    split_patterns,
)
from triplewire.spu.analysis.analysis import analyze_query


def check_pagers(config: Config, queries: Mapping[str, Query], problems: ProblemCollector) -> None:
    """Record an error for each pager that can see no alarm at all.

    Any other way in which outputs would miss an alarm, or send a false all-clear, may be intended, and gets a warning.
    `queries` has the query of each output, by the output's name.
    """
    rule_graphs = find_rule_graphs(config)
    if not rule_graphs:
        return
    prologue = Prologue.get_cached(config.sparql.base_iri, config.sparql.prefixes)
    rules_by_pager = {}
    for name, query in queries.items():
        try:
            check_query_limits(query.sparql, config.limits)
            select = parse_query(query.sparql, prologue).syntax_tree
        except RequestError:  # the output's own check reports that
            continue
        if (rules := _find_visible_rules(query, rule_graphs, config)) is not None:
            rules_by_pager[name] = rules
        problems.warnings += _describe_unstable_rows(f"outputs.{name}", config.outputs[name], select)
    # Pagers may divide the graphs among themselves, as long as each rule has a pager, and each pager a rule.
    paged_rules = set().union(*rules_by_pager.values())
    for name, rules in rules_by_pager.items():
        for rule, graph in rule_graphs.items():
            if not rules or rule not in paged_rules:
                place = f"GRAPH {graph}" if isinstance(graph, NamedNode) else "the default graph"
                reason = f"it sends no alarm of alarms.{rule}, because its query does not look in {place}"
                if rules:
                    problems.warnings.append(f"outputs.{name}: {reason}")
                else:
                    problems.add(InvalidSetting(f"outputs.{name}", f"{reason}; match the alarms there"))


def _find_visible_rules(query: Query, rule_graphs: Mapping[str, SourceGraph], config: Config) -> set[str] | None:
    """Return the rules in whose graph a query looks for alarms, or None if the query does not look for alarms."""
    sparql = config.sparql
    analysis = analyze_query(query, sparql.base_iri, sparql.prefixes, union_default_graph=sparql.union_default_graph)
    rules_by_property: dict[object, set[str]] = defaultdict(set)
    for pattern in analysis.triple_patterns:
        if pattern.predicate in (OPEN_ALARM, ABOUT, RULE, SINCE):
            rules = {name for name, graph in rule_graphs.items() if graph in pattern.graphs}
            rules_by_property[pattern.predicate] |= rules
    return set.intersection(*rules_by_property.values()) if rules_by_property else None


def _describe_unstable_rows(path: str, output: OutputConfig, select: tree.Select) -> Iterator[str]:
    """Yield a warning for each reason why an output with a body cannot follow an open alarm through its rows."""
    if not (output.body or output.body_removed) or select.form != "SELECT":
        return
    if select.is_aggregate and not select.has_group_by:  # a total, such as the number of open alarms
        return
    patterns = list(_list_required_patterns(select.where))
    alarms = {find_alarm_term(*pattern) for pattern in patterns} - {None}
    if not alarms:
        return
    if alarms.isdisjoint(list_selected_variables(select)):
        yield (
            f"{path} does not select the alarm, so it can send a false all-clear and miss a short alarm, and retries "
            "no rejected page; select the subject of tw:about, or the object of tw:openAlarm"
        )
    if not output.body_removed:
        return
    own_terms: set[tree.SubjectOrObject] = set()
    joined_terms: set[tree.SubjectOrObject] = set()
    for subject, predicate, object_ in patterns:
        terms = own_terms if predicate is not None and predicate.text.startswith(f"<{NAMESPACE}") else joined_terms
        terms.update((subject, object_))
    for name in sorted(set(list_placeholder_names(f"{output.url} {output.body} {output.body_removed}"))):
        if name in joined_terms - own_terms:
            yield f"{path} sends no page for an alarm that has no ?{name}; put that pattern into OPTIONAL"


def _list_required_patterns(node: tree.TreeNode) -> Iterator[TriplePattern]:
    """Yield the triple patterns outside OPTIONAL, negations and subqueries."""
    if isinstance(node, tree.GroupGraphPattern | tree.NamedGraphPattern | tree.UnionPattern):
        for child in tree.children_of(node):
            yield from _list_required_patterns(child)
    elif isinstance(node, tree.TriplesBlock):
        yield from split_patterns(node)
