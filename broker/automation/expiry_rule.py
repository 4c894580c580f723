"""The settings of a retention policy, as the rule that says which quads are times and when they expire."""

from __future__ import annotations

from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad

from triplewire.broker.config import RetentionConfig
from triplewire.broker.errors import InvalidSetting
from triplewire.broker.model import GraphName, QuadMatcher
from triplewire.broker.model.derived_graphs import DASHBOARDS_GRAPH, is_derived_graph
from triplewire.broker.sparql.expressions.times import lacks_zone
from triplewire.broker.sparql.prologue import WELL_KNOWN_PREFIXES, Prologue
from triplewire.broker.values.durations import parse_duration_ns
from triplewire.broker.values.graph_names import has_undeclared_prefix, parse_graph_iri
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.zones import MAX_XSD_OFFSET
from triplewire.spu.deadlines import NS_PER_SECOND, now_comparison_deadlines

from .dependents import SubjectInGraph

# The length of the period that a literal of each datatype stands for.
_PERIOD_NS_BY_DATATYPE = {
    NamedNode(f"{XSD}dateTime"): 0,
    NamedNode(f"{XSD}dateTimeStamp"): 0,
    NamedNode(f"{XSD}date"): 86_400 * NS_PER_SECOND,
}


def is_spared_by_default(graph: GraphName) -> bool:
    """Check whether a policy that lists no graphs leaves a graph alone."""
    return graph == DASHBOARDS_GRAPH or is_derived_graph(graph)


class ExpiryRule:
    """The parsed settings at `path`, such as `retention.old`. An empty set of `graphs` stands for all graphs.

    Attributes:
        subject_prefix: If it is not empty, only the subjects whose IRIs begin with it expire.
        deletes_dependents: Whether the dependents of a subject (`dependents.py`) expire with it.

    Raises:
        InvalidSetting: An IRI or the duration is invalid.
    """

    subject_prefix = ""
    deletes_dependents = True

    def __init__(self, path: str, config: RetentionConfig, prologue: Prologue) -> None:
        self.path = path
        self.time_property = parse_iri_setting(f"{path}.time_property", config.time_property, prologue)
        self.graphs = {
            DefaultGraph() if graph == "default" else parse_iri_setting(f"{path}.graphs", graph, prologue)
            for graph in config.graphs
        }
        self.max_age_ns = parse_duration_ns(config.max_age) or 0
        if self.max_age_ns <= 0:
            raise InvalidSetting(
                f"{path}.max_age",
                f"{config.max_age!r:.80} is not a positive duration of a fixed length; "
                'write it like "30d", "12h" or "P30D", and a year as "365d"',
            )

    def covers_graph(self, graph: GraphName) -> bool:
        """Check whether the policy deletes from a graph."""
        return graph in self.graphs if self.graphs else not is_spared_by_default(graph)

    def describe_reach(self) -> dict[str, object]:
        """Return what the rule deletes, as a value for JSON."""
        graphs = self._list_graph_names()
        return {"time_property": self.time_property.value, "graphs": graphs, "max_age_ns": self.max_age_ns}

    def is_within(self, reach: object) -> bool:
        """Check whether a rule with this result of `describe_reach` is certain to delete all that this rule deletes."""
        match reach:
            case {"time_property": self.time_property.value, "graphs": list(graphs), "max_age_ns": int(max_age_ns)}:
                if graphs:
                    covers_graphs = bool(self.graphs) and all(name in graphs for name in self._list_graph_names())
                else:
                    covers_graphs = not any(map(is_spared_by_default, self.graphs))
                return covers_graphs and max_age_ns <= self.max_age_ns
        return False

    def _list_graph_names(self) -> list[str]:
        return sorted(graph.value if isinstance(graph, NamedNode) else "default" for graph in self.graphs)

    def is_time_quad(self, quad: Quad) -> bool:
        """Check whether a quad has the time property, with a subject and in a graph that the policy covers."""
        if quad.predicate != self.time_property or not self.covers_graph(quad.graph_name):
            return False
        return not self.subject_prefix or str(quad.subject).startswith(f"<{self.subject_prefix}")

    def find_expiry_second(self, quad: Quad) -> int | None:
        """Return the first whole second at which a quad's object is too old, or None if that is no time.

        A time without a zone must be too old in every zone.
        """
        term = quad.object
        period_ns = _PERIOD_NS_BY_DATATYPE.get(term.datatype) if isinstance(term, Literal) else None
        if period_ns is None or not isinstance(term, Literal):
            return None
        if lacks_zone(term):
            period_ns += int(MAX_XSD_OFFSET.total_seconds()) * NS_PER_SECOND
        expiry_ns = max(now_comparison_deadlines(term, (period_ns + self.max_age_ns,)), default=None)
        return None if expiry_ns is None else -(-expiry_ns // NS_PER_SECOND)

    def find_times(self, match_quads: QuadMatcher, subject: SubjectInGraph) -> list[tuple[int, Quad]]:
        """Return the valid times of a subject, each after the second at which it expires."""
        quads = list(match_quads(subject[0], self.time_property, None, subject[1]))
        return [(second, quad) for quad in quads if (second := self.find_expiry_second(quad)) is not None]


def parse_iri_setting(setting: str, text: str, prologue: Prologue) -> NamedNode:
    """Read an IRI in full, in angle brackets, or with a prefix from `sparql.prefixes`."""
    if has_undeclared_prefix(text, prologue.prefixes):
        prefix = text.partition(":")[0]
        example = f' as {prefix} = "{WELL_KNOWN_PREFIXES[prefix]}"' if prefix in WELL_KNOWN_PREFIXES else ""
        raise InvalidSetting(
            setting, f"write {text!r:.200} in full, or declare its prefix in [sparql.prefixes]{example}"
        )
    try:
        return NamedNode(parse_graph_iri(text, prologue.prefixes))
    except ValueError as error:
        raise InvalidSetting(setting, str(error)) from error
