"""Static analysis of what a subscription's query depends on, cached for all queries that differ only in constants."""

from .analysis import ParameterizedQuery, QueryAnalysis, analyze_query
from .occurrence import GraphSet, PatternOccurrence

__all__ = ["GraphSet", "ParameterizedQuery", "PatternOccurrence", "QueryAnalysis", "analyze_query"]
