"""The preparation of queries for Oxigraph: check the limits, choose the graphs, translate, and cache the result."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import lru_cache, partial

from pyoxigraph import DefaultGraph, NamedNode

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.errors import SparqlSyntaxError
from triplewire.broker.model import Query, QueryTables, VariableValues
from triplewire.broker.readers.query import ValidatedQuery
from triplewire.broker.rights import DEFAULT_GRAPH, graph_name_to_term, resolve_readable_dataset
from triplewire.broker.sparql.budget import query_fingerprint
from triplewire.broker.sparql.geometry.calls import GEOMETRY_FUNCTION
from triplewire.broker.sparql.guard import check_query_limits, reject_jena_extensions
from triplewire.broker.sparql.internal_graphs import hide_internal_graphs
from triplewire.broker.sparql.joins.figures import Storage
from triplewire.broker.sparql.network_access import restrict_remote_access
from triplewire.broker.sparql.problem_search import QueryProblemSearch
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.tables import fill_in_tables
from triplewire.broker.sparql.texts import read_dataset_clauses
from triplewire.broker.sparql.top_rows.planning import Translator, plan_top_rows
from triplewire.broker.sparql.translation import TranslatedQuery, translate_query_for_oxigraph
from triplewire.broker.update.validation import parse_graph_parameter

from .figure_supply import FigureReader, FigureSupply, Prober

_MAX_CACHED_QUERY_CHARS = 4096
_HASH_JOIN_MEMORY_SHARE = 0.5  # of `limits.query_bytes`, or of its default if there is no limit


@dataclass(slots=True)
class _CacheSlot:
    """A mutable cache entry: a prepared query, after the `Statistics.version` from which it was planned.

    Both are in one tuple, so that threads read and replace them together without a lock.
    """

    content: tuple[int, ValidatedQuery] | None = None


class QueryPreparer:
    """A preparer of queries under one set of settings. Any thread may use it. Its methods raise `RequestError`."""

    def __init__(self, config: SparqlConfig, limits: LimitsConfig, supply: FigureSupply) -> None:
        self._config = config
        self._limits = limits
        self._supply = supply
        self._storage = Storage.DISK if supply.is_on_disk else Storage.MEMORY
        self._hash_join_bytes = int(_HASH_JOIN_MEMORY_SHARE * (limits.query_bytes or LimitsConfig().query_bytes))
        self._default_prologue = Prologue.get_cached(config.base_iri, config.prefixes)
        # `lru_cache` cannot replace a value, so it holds slots whose content changes with the statistics.
        self._get_slot = lru_cache(maxsize=1024)(lambda _query, _given: _CacheSlot())

    def prepare(
        self, query: Query, given: Sequence[VariableValues] | None = None, prober: Prober | None = None
    ) -> ValidatedQuery:
        """Validate a query, and translate it into the text that Oxigraph evaluates.

        Args:
            query: The query.
            given: The rows of values that the caller will supply for some variables. The joins start from those
                variables. Only their names matter here.
            prober: The way to measure missing statistics, if the caller may wait for that. Without it, the plan uses
                only cached statistics, unless the broker has no reader processes.
        """
        if query.tables is not None:
            return self._prepare_with_tables(replace(query, tables=None), query.tables, prober)
        given_names = frozenset(variable.value for variable in given[0]) if given else frozenset[str]()
        slot = self._find_slot(query, given_names)
        # Read the version first. If the statistics change during the translation, the next call then translates again.
        version = self._supply.statistics.version
        content = slot.content
        if content is not None and content[0] == version:
            validated = content[1]
            if not validated.incomplete_patterns:
                return validated
            if prober is None and self._supply.has_background_thread:
                # Ask again, because the earlier request may have been ignored or may have failed.
                self._supply.request_probes(validated.incomplete_patterns)
                return validated
        validated = self._validate_and_translate(query, given_names, FigureReader(self._supply, prober))
        slot.content = version, validated
        return validated

    def _prepare_with_tables(self, query: Query, tables: QueryTables, prober: Prober | None) -> ValidatedQuery:
        """Prepare a query with placeholders, and fill in its tables. No cache keeps their rows."""
        validated = self.prepare(query, prober=prober).with_clock(tables.now_ns).with_now_and_values_clause()
        search = validated.problem_search
        expected_keys = {}
        for keys_query, terms in tables.keys.items():
            text = self.prepare(replace(query, sparql=keys_query), prober=prober).text
            expected_keys[text] = {str(term) for term in terms}
        return replace(
            validated,
            text=fill_in_tables(validated.text, tables.rows),
            oxigraph_translation=None,
            marked_text=None,
            top_rows=None,
            problem_search=None if search is None else search._replace(tables=tables),
            fallback=None,
            original_text=query.original_sparql,
            expected_keys=expected_keys,
        )

    def prepare_for_check(self, query: Query) -> ValidatedQuery:
        """Validate a query and translate it, for a check that evaluates nothing and so needs no statistics."""
        slot = self._find_slot(query, None)  # None selects a slot that `prepare` never uses
        if slot.content is None:
            slot.content = 0, self._validate_and_translate(query, frozenset(), None)
        return slot.content[1]

    def _find_slot(self, query: Query, given: frozenset[str] | None) -> _CacheSlot:
        """Return the cache entry of a query. A long query gets a new entry that is not kept."""
        if len(query.sparql) > _MAX_CACHED_QUERY_CHARS:
            return _CacheSlot()
        # The key has only the names of the given variables, because subscriptions repeat a query with other values.
        return self._get_slot(query, given)

    def _validate_and_translate(
        self, query: Query, given: frozenset[str], figure_reader: FigureReader | None
    ) -> ValidatedQuery:
        config = self._config
        check_query_limits(query.sparql, self._limits)
        reject_jena_extensions(query.sparql)
        requested = self._find_requested_graphs(query)
        default_graphs, named_graphs = self._resolve_dataset(query, requested)
        # The text is filled in below. The translation needs the other fields first, to know which graphs to measure.
        validated = ValidatedQuery(
            "",
            config.base_iri,
            prefixes=config.prefixes,
            default_graphs=default_graphs,
            named_graphs=named_graphs,
            union_default_graph=config.union_default_graph and not query.ignores_union,
            original_text=query.sparql,
        )
        find_figures = None
        if figure_reader is not None:
            find_figures = partial(figure_reader.read, validated.build_oxigraph_options())
        merges_graphs = bool(requested[0]) and len(default_graphs or ()) > 1
        translate = partial(
            translate_query_for_oxigraph,
            defaults=self._default_prologue,
            merges_graphs=merges_graphs,
            given=given,
            find_figures=find_figures,
            storage=self._storage,
        )
        rewritten = hide_internal_graphs(query)
        try:
            translated = translate(rewritten.sparql)
        except SparqlSyntaxError:
            if rewritten is not query:
                translate(query.sparql)  # so that the error refers to the client's own text
            raise
        text = translated.build_text()
        restrict_remote_access(text, config)
        problem_search = None
        if query.is_request and GEOMETRY_FUNCTION.value in text:
            problem_search = QueryProblemSearch(rewritten.sparql, config.base_iri, config.prefixes, merges_graphs)
        validated = replace(
            validated,
            text=text,
            problem_search=problem_search,
            query_fingerprint=query_fingerprint(text),
            oxigraph_translation=translated,
            marked_text=translated.build_marked_text(),
            incomplete_patterns=() if figure_reader is None else figure_reader.incomplete_patterns,
        )
        if translated.large_rankings or translated.scan_chains:
            return self._plan_for_large_data(validated, rewritten.sparql, translated, translate)
        return validated

    def _plan_for_large_data(
        self, validated: ValidatedQuery, sparql: str, translated: TranslatedQuery, translate: Translator
    ) -> ValidatedQuery:
        """Return a query with a plan for its large rankings, or else with hash joins, where those pay."""
        with_hash_joins = partial(translate, hash_join_bytes=self._hash_join_bytes)
        if translated.large_rankings:
            top_rows = plan_top_rows(sparql, self._default_prologue, translated.large_rankings, with_hash_joins)
            if top_rows is not None:
                return replace(validated, top_rows=top_rows, fallback=validated if translated.scan_chains else None)
        hashed = with_hash_joins(sparql) if translated.scan_chains else translated
        if hashed == translated:
            return validated
        return replace(
            validated,
            text=hashed.build_text(),
            oxigraph_translation=hashed,
            marked_text=hashed.build_marked_text(),
            fallback=validated,
        )

    def _find_requested_graphs(self, query: Query) -> list[list[str]]:
        """Return the default and the named graphs of the request's parameters, or else of FROM, each graph once.

        Both lists are empty if the query selects no graphs. They are also empty for a single FROM clause, which
        Oxigraph handles itself, unless access rights or `union_default_graph` affect the dataset.
        """
        requested = (query.default_graphs, query.named_graphs)
        if not any(requested) and (
            query.readable_graphs is not None
            or self._config.union_default_graph
            or query.sparql.upper().count("FROM") > 1
        ):
            requested = read_dataset_clauses(query.sparql, self._default_prologue)
        # A query with restricted graphs may list the default graph among named ones, as the validation of data does.
        # The default graph's name is not an IRI.
        special_names = () if query.readable_graphs is None else (DEFAULT_GRAPH,)
        is_from_parameters = bool(query.default_graphs or query.named_graphs)
        for parameter, graphs in zip(("default-graph-uri", "named-graph-uri"), requested, strict=True):
            for graph in graphs:
                if graph not in special_names:
                    parse_graph_parameter(parameter if is_from_parameters else "FROM", graph)
        return [list(dict.fromkeys(graphs)) for graphs in requested]

    def _resolve_dataset(
        self, query: Query, requested: list[list[str]]
    ) -> tuple[tuple[NamedNode | DefaultGraph, ...] | None, tuple[NamedNode, ...] | None]:
        """Return the default and named graphs that a query may see, or two Nones if Oxigraph may choose them."""
        if query.readable_graphs is not None:
            is_union = self._config.union_default_graph and not query.ignores_union
            default, named = resolve_readable_dataset(query.readable_graphs, requested, (), union=is_union)
        elif any(requested):
            default, named = map(tuple, requested)
        else:
            return None, None
        return tuple(map(graph_name_to_term, default)), tuple(map(NamedNode, named))
