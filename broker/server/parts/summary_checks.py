"""The checks of the summaries' queries, and of the alarm rules that read their graphs. They need no data."""

from __future__ import annotations

from triplewire.broker.automation.summaries import GRAPH_PREFIX
from triplewire.broker.config import Config
from triplewire.broker.config.problems import ProblemCollector, translate_setting_errors
from triplewire.broker.errors import InvalidSetting, RequestError
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.guard import check_query_limits
from triplewire.broker.sparql.parser import ParsedSparql, parse_query
from triplewire.broker.sparql.prologue import Prologue


def check_summary(name: str, config: Config) -> None:
    """Raise `InvalidSetting` unless the summary has a CONSTRUCT that the broker can run."""
    from triplewire.gates.history.sparql.checking import check_query

    setting = f"summaries.{name}.query"
    sparql = config.summaries[name].query
    with translate_setting_errors(setting):
        check_query(sparql, config)
        template = _parse(sparql, config).syntax_tree.construct_template
    if template is None:
        raise InvalidSetting(setting, "write a CONSTRUCT query, whose triples become the summary's graph")


def check_alarms_of_summaries(config: Config, problems: ProblemCollector) -> None:
    """Record an error for each alarm rule that reads the graph of a summary which the settings lack."""
    graphs = {f"<{GRAPH_PREFIX}{name}>" for name, summary in config.summaries.items() if summary.is_enabled}
    graphs.add(f"<{GRAPH_PREFIX}>")  # the declaration of a prefix
    for name, alarm in config.alarms.items():
        try:
            tokens = _parse(alarm.query, config).normalized_token_texts
        except RequestError:  # the rule's own check reports that
            continue
        missing = {token for token in tokens if token.startswith(f"<{GRAPH_PREFIX}")} - graphs
        for graph in sorted(missing):
            reason = f"it reads {graph}, but there is no such summary; correct the name, or add that section"
            problems.add(InvalidSetting(f"alarms.{name}.query", reason))


def _parse(sparql: str, config: Config) -> ParsedSparql[tree.Select]:
    check_query_limits(sparql, config.limits)
    return parse_query(sparql, Prologue.get_cached(config.sparql.base_iri, config.sparql.prefixes))
