"""The warnings about *pagers*, which are the outputs whose queries list alarms. The checks need no data."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping

from pyoxigraph import NamedNode

from triplewire.broker.automation.alarms.rule import find_rule_graphs
from triplewire.broker.config import Config, OutputConfig
from triplewire.broker.errors import RequestError
from triplewire.broker.model import Query
from triplewire.broker.model.alarm_terms import ABOUT, NAMESPACE, OPEN_ALARM, RULE, SINCE
from triplewire.broker.model.derived_graphs import SourceGraph
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.guard import check_query_limits
from triplewire.broker.sparql.parser import parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.gates.connectors.events import list_placeholder_names
from triplewire.spu.analysis.analysis import analyze_query


def describe_pager_mistakes(config: Config, queries: Mapping[str, Query]) -> Iterator[str]:
    """Yield a warning for each way in which outputs would miss an alarm, or send a false all-clear.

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
        yield from _describe_unstable_rows(f"outputs.{name}", config.outputs[name], select)
    # Pagers may divide the graphs among themselves, as long as each rule has a pager, and each pager a rule.
    paged_rules = set().union(*rules_by_pager.values())
    for name, rules in rules_by_pager.items():
        for rule, graph in rule_graphs.items():
            if not rules or rule not in paged_rules:
                place = f"GRAPH {graph}" if isinstance(graph, NamedNode) else "the default graph"
                yield f"outputs.{name} sends no alarm of alarms.{rule}, because its query does not look in {place}"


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
    alarms = {object_ for _, predicate, object_ in patterns if predicate == str(OPEN_ALARM)}
    if not alarms:
        return
    selected = tree.variables_in_scope(select)
    selected.update(column.expression.name for column in select.columns if isinstance(column.expression, tree.Variable))
    if not any(name in alarms and not name.startswith("_:") for name in selected):
        yield (
            f"{path} does not select the alarm, so it can mistake a changed row for an all-clear, and retries no "
            "rejected page; select the object of tw:openAlarm"
        )
    if not output.body_removed:
        return
    own_terms: set[tree.SubjectOrObject] = set()
    joined_terms: set[tree.SubjectOrObject] = set()
    for subject, predicate, object_ in patterns:
        terms = own_terms if predicate.startswith(f"<{NAMESPACE}") else joined_terms
        terms.update((subject, object_))
    for name in sorted(set(list_placeholder_names(f"{output.url} {output.body} {output.body_removed}"))):
        if name in joined_terms - own_terms:
            yield f"{path} sends an all-clear if an open alarm loses its ?{name}; put that pattern into OPTIONAL"


def _list_required_patterns(node: tree.TreeNode) -> Iterator[tuple[tree.SubjectOrObject, str, tree.SubjectOrObject]]:
    """Yield the triple patterns outside OPTIONAL, negations and subqueries. A complex path has no predicate text."""
    if isinstance(node, tree.GroupGraphPattern | tree.NamedGraphPattern | tree.UnionPattern):
        for child in tree.children_of(node):
            yield from _list_required_patterns(child)
    elif isinstance(node, tree.TriplesBlock):
        for triple in node.triple_patterns:
            for subject, path, object_ in tree.split_sequence_path(triple, tree.unused_blank_nodes()):
                match path:
                    case tree.PredicatePath(tree.Constant(text=predicate)):
                        yield subject, predicate, object_
                    case _:
                        yield subject, "", object_
