"""The variables of an output's query, against which its key and its templates are checked at the start."""

from __future__ import annotations

from collections.abc import Mapping

from triplewire.broker.errors import ConfigError, RequestError
from triplewire.broker.sparql.parser import parse_query
from triplewire.broker.sparql.tree import variables_in_scope
from triplewire.jsap.forced_bindings import format_similar_or_all_names_hint
from triplewire.jsap.variable_scan import scan_variables

_TRIPLE_COLUMNS = {"subject", "predicate", "object"}
_COLUMNS_BY_QUERY_FORM = {"ASK": {"boolean"}, "CONSTRUCT": _TRIPLE_COLUMNS, "DESCRIBE": _TRIPLE_COLUMNS}


class QueryVariables:
    """The variables of a query. `columns` has those in its results, and `names` also those in its text."""

    def __init__(self, sparql: str) -> None:
        in_text = set(scan_variables(sparql).variable_names())
        try:
            query = parse_query(sparql).syntax_tree
        except RequestError:  # the dialect of a remote store
            self.columns = in_text
        else:
            self.columns = _COLUMNS_BY_QUERY_FORM.get(query.form) or variables_in_scope(query) & in_text
        self.names = in_text | self.columns

    def check_selected(self, path: str, settings_by_variable: Mapping[str, str]) -> None:
        """Raise `ConfigError` if a setting of the output `path` uses a variable that the query's results lack."""
        for name, setting in settings_by_variable.items():
            if name in self.columns:
                continue
            if name in self.names:
                raise ConfigError(f"{path}.{setting} uses ?{name}, but the query does not select it")
            hint = format_similar_or_all_names_hint(name, self.columns)
            raise ConfigError(f"{path}.{setting} uses ?{name}, but the query's results have no such variable{hint}")
