"""Substitution of forced bindings: replacing the variables of a SPARQL text by terms.

The text is tokenized, so strings, comments, IRIs and longer names are never changed, and every value becomes
exactly one term. In positions where SPARQL requires a variable, the syntax is adapted:

    SELECT ?v             SELECT (term AS ?v)      keeps the column; a subselect drops the constant column
    GROUP BY ?v           GROUP BY (term)          likewise ORDER BY
    BOUND(?v)             (true)
    LIMIT ?v              LIMIT 10                 likewise OFFSET; only a non-negative integer is accepted
    expr AS ?v, VALUES ?v                          rejected, because the text itself assigns ?v

If a variable of a query has several values, the variable stays, and `VALUES ?v { ... }` is inserted at the
start of the WHERE group. In `IN (?v)` and `NOT IN (?v)`, in updates too, the values become the members of the list.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import TypeAlias

from triplewire.broker.errors import ProfileError
from triplewire.broker.sparql.lexer import replace_text_spans
from triplewire.broker.sparql.prologue import has_scheme
from triplewire.broker.values.listings import shorten_listing
from triplewire.broker.values.xsd import INTEGER_DATATYPES

from .json_members import join_dotted_path
from .terms import ForcedBinding, format_term
from .variable_scan import VariableRole, VariableScanResult, VariableScope, VariableUse, scan_variables

TextEdit: TypeAlias = tuple[int, int, str]  # start offset, end offset, replacement

_MAX_NAMES_IN_ERROR_MESSAGE = 10
# Oxigraph evaluates `?s NOT IN ()` to an error if ?s is an IRI, so an empty list gets a member that matches nothing.
_EMPTY_IN_LIST_PLACEHOLDER = "<urn:triplewire:empty-list>"
_INTEGER_LITERAL = re.compile(r'"\+?([0-9]+)"(?:\^\^<(.*)>)?')  # a literal as `term` writes it


def bind(
    sparql: str,
    forced_bindings: Mapping[str, ForcedBinding],
    values: Mapping[str, object],
    namespaces: Mapping[str, str],
    *,
    path: str = "",
) -> str:
    """Replace the variables that `forced_bindings` declares in a SPARQL text by the given values or their defaults.

    Args:
        sparql: A query or an update.
        forced_bindings: The type and default of each variable to replace.
        values: The values by variable name. A missing value or None selects the default. A list, tuple or set gives
            several values.
        namespaces: The prefixes that values and datatypes may use.
        path: Prefix for the paths in error messages.

    Returns:
        The text with the values substituted.

    Raises:
        ProfileError: A value is missing, does not fit its type, or belongs to no forced binding; or the text assigns
            the variable itself.
    """
    return replace_text_spans(sparql, compute_binding_edits(sparql, forced_bindings, values, namespaces, path=path))


def check_variable_names(sparql: str, names: Iterable[str]) -> None:
    """Raise ProfileError if the name of a value is not a variable of the SPARQL text, instead of ignoring the value."""
    for name in names:
        variable_names = scan_variables(sparql).variable_names()
        if name.startswith(("?", "$")):
            raise ProfileError(name, f"write the name of the variable without {name[0]}, as {name[1:]!r}")
        if name not in variable_names:
            raise ProfileError(
                name,
                f"there is no ?{name} in the SPARQL text{format_similar_or_all_names_hint(name, variable_names)}",
            )


def compute_binding_edits(
    sparql: str,
    forced_bindings: Mapping[str, ForcedBinding],
    values: Mapping[str, object],
    namespaces: Mapping[str, str],
    *,
    path: str = "",
) -> list[TextEdit]:
    """Return the (start, end, replacement) edits that substitute values for a SPARQL text's variables, by offset.

    These are the edits that `bind` applies.
    """
    resolved_values = _apply_default_binding_values(forced_bindings, values, path)
    if not resolved_values:
        return []
    single_terms: dict[str, str] = {}
    term_lists: dict[str, list[str]] = {}
    for name, value in resolved_values.items():
        binding = forced_bindings[name]
        binding_path = join_dotted_path(path, name)
        if isinstance(value, list | tuple):
            term_lists[name] = [format_term(item, binding, namespaces, binding_path) for item in value]
        elif isinstance(value, set | frozenset):
            term_lists[name] = sorted(format_term(item, binding, namespaces, binding_path) for item in value)
        else:
            single_terms[name] = format_term(value, binding, namespaces, binding_path)
    scan = scan_variables(sparql)
    _reject_relative_iris(scan, single_terms, values, path)
    return _compute_term_edits(scan, single_terms, term_lists, path)


def substitute_terms(sparql: str, single_terms: Mapping[str, str], term_lists: Mapping[str, list[str]]) -> str:
    """Like `bind`, but replace variables by terms that the caller has already written in SPARQL's syntax."""
    return replace_text_spans(sparql, _compute_term_edits(scan_variables(sparql), single_terms, term_lists, ""))


def _compute_term_edits(
    scan: VariableScanResult, single_terms: Mapping[str, str], term_lists: Mapping[str, list[str]], path: str
) -> list[TextEdit]:
    edits = [
        *_SingleValueVariableBinder(scan, single_terms, path).iter_sparql_text_edits(),
        *_MultiValueVariableBinder(scan, term_lists, path).iter_sparql_text_edits(),
    ]
    return sorted(edits, key=lambda edit: edit[:2])


def format_did_you_mean_hint(name: str, candidates: Iterable[str]) -> str:
    """Return a message suffix that suggests candidates similar to `name`, or an empty string if none is similar."""
    close_matches = difflib.get_close_matches(name, candidates, n=3, cutoff=0.6)
    return f"; did you mean {' or '.join(close_matches)}?" if close_matches else ""


def format_similar_or_all_names_hint(name: str, candidates: Iterable[str]) -> str:
    """Return a message suffix that suggests candidates similar to `name`, or else lists the candidates."""
    names = list(candidates)
    if hint := format_did_you_mean_hint(name, names):
        return hint
    listing = ", ".join(shorten_listing(sorted(names), _MAX_NAMES_IN_ERROR_MESSAGE))
    return f"; there are {listing or 'none'}"


def _apply_default_binding_values(
    forced_bindings: Mapping[str, ForcedBinding], values: Mapping[str, object], path: str
) -> dict[str, object]:
    """Return the value for each variable in `forced_bindings`: the caller's from `values`, otherwise the default."""
    for name in values:
        if name not in forced_bindings:
            raise ProfileError(
                join_dotted_path(path, name),
                f"no forced binding is called {name!r}{format_similar_or_all_names_hint(name, forced_bindings)}",
            )
    resolved_values: dict[str, object] = {}
    for name, binding in forced_bindings.items():
        value = values.get(name)
        if value is None:
            if binding.is_required:
                raise ProfileError(join_dotted_path(path, name), f"?{name} needs a value; it has no default")
            value = binding.value
        resolved_values[name] = value
    return resolved_values


def _reject_relative_iris(
    scan: VariableScanResult, terms: Mapping[str, str], caller_values: Mapping[str, object], path: str
) -> None:
    """Raise ProfileError if the caller gave a relative IRI, such as `room1`, and the text has no BASE to resolve it."""
    for name, term_text in terms.items():
        if term_text.startswith("<") and caller_values.get(name) is not None and not has_scheme(term_text):
            if any(token.is_keyword("BASE") for token in scan.tokens):
                return
            raise ProfileError(
                join_dotted_path(path, name),
                f"{term_text} is not an absolute IRI, and the SPARQL text has no BASE to resolve it against",
            )


@dataclass
class _SingleValueVariableBinder:
    """Generator of the edits that substitute values into a SPARQL text, for the variables that have one value each."""

    variable_scan: VariableScanResult
    term_by_variable: Mapping[str, str]
    path_for_error_messages: str

    def iter_sparql_text_edits(self) -> Iterable[TextEdit]:
        """Yield the edits to the SPARQL text that replace each use of a variable by its value, in text order."""
        for use in self.variable_scan.variable_uses:
            term_text = self.term_by_variable.get(use.name)
            if term_text is not None and (term_text != "UNDEF" or use.role is VariableRole.IN_VALUES_DATA):
                yield self._build_edit_for_variable_use(use, term_text)

    def _build_edit_for_variable_use(self, use: VariableUse, term_text: str) -> TextEdit:
        if use.role is VariableRole.AS_OR_VALUES_TARGET:
            raise ProfileError(
                join_dotted_path(self.path_for_error_messages, use.name),
                f"?{use.name} can't be bound: the SPARQL text assigns it with AS or VALUES",
            )
        if use.role is VariableRole.LIMIT_OR_OFFSET:
            return self._build_token_replacement_edit(
                use.token_index, use.token_index, self._format_limit_or_offset(use, term_text)
            )
        if term_text.startswith("_:"):
            self._check_blank_node_is_allowed(use, term_text)
        if use.role is VariableRole.BOUND_ARGUMENT:
            # FILTER requires the parentheses.
            return self._build_token_replacement_edit(use.token_index - 2, use.token_index + 1, "(true)")
        if use.role is VariableRole.GROUP_OR_ORDER_KEY:
            return self._build_token_replacement_edit(use.token_index, use.token_index, f"({term_text})")
        if use.role is VariableRole.PROJECTED:
            return self._build_token_replacement_edit(
                use.token_index, use.token_index, self._format_select_column(use, term_text)
            )
        return self._build_token_replacement_edit(use.token_index, use.token_index, term_text)

    def _format_limit_or_offset(self, use: VariableUse, term_text: str) -> str:
        """Convert an integer or digit-string literal to the bare digits that LIMIT and OFFSET require."""
        match = _INTEGER_LITERAL.fullmatch(term_text)
        if match is None or (match[2] is not None and match[2] not in INTEGER_DATATYPES):
            raise ProfileError(
                join_dotted_path(self.path_for_error_messages, use.name),
                f"LIMIT and OFFSET take a non-negative xsd:integer, not {term_text:.100}",
            )
        return match[1]

    def _check_blank_node_is_allowed(self, use: VariableUse, term_text: str) -> None:
        """Raise ProfileError if a blank node would replace a variable outside an INSERT or CONSTRUCT block.

        In a pattern, the blank node would match any term.
        """
        binding_path = join_dotted_path(self.path_for_error_messages, use.name)
        if use.role in {VariableRole.PROJECTED, VariableRole.GROUP_OR_ORDER_KEY}:
            raise ProfileError(
                binding_path, f"a blank node is not allowed {use.role.value} ({term_text} for ?{use.name})"
            )
        if not self.variable_scan.is_in_insert_or_construct_block(use.token_index):
            raise ProfileError(
                binding_path,
                f"SPARQL can't name a blank node: {term_text} would match any term; give the node an IRI, "
                "or find it by "
                "its properties",
            )

    def _format_select_column(self, use: VariableUse, term_text: str) -> str:
        if use.scope_index == 0:
            return f"({term_text} AS ?{use.name})"
        # The variable is replaced outside the subselect too, and an outer column may already have its name.
        scope = self.variable_scan.scopes[use.scope_index]
        if self._projects_any_unreplaced_column(scope) or use.name != scope.projected_variables[0]:
            return ""
        return f"({term_text} AS ?{self._unused_variable_name(use.name)})"

    def _projects_any_unreplaced_column(self, scope: VariableScope) -> bool:
        return scope.projects_expressions or any(
            self.term_by_variable.get(name, "UNDEF") == "UNDEF" for name in scope.projected_variables
        )

    def _unused_variable_name(self, name: str) -> str:
        while name in self.variable_scan.variable_names():
            name += "_"
        return name

    def _build_token_replacement_edit(self, first: int, last: int, replacement: str) -> TextEdit:
        """Build the edit that replaces the tokens from `first` to `last`, adding spaces to separate adjacent tokens."""
        tokens = self.variable_scan.tokens
        start = tokens[first].start_offset
        end = tokens[last].end_offset
        touches_before = first > 0 and tokens[first - 1].end_offset == start and tokens[first - 1].text not in "({,"
        touches_after = (
            last + 1 < len(tokens) and tokens[last + 1].start_offset == end and tokens[last + 1].text not in ")},"
        )
        return start, end, " " * touches_before + replacement + " " * touches_after


@dataclass
class _MultiValueVariableBinder:
    """Generator of the edits that add VALUES blocks to a SPARQL text, for the variables that have several values.

    The block is inserted at the start of the WHERE group of the query or subselect that uses the variable. A
    name that is used both inside and outside a subselect is one variable only if the subselect projects it. Otherwise
    no block could keep both uses equal, and the binding is rejected.
    """

    variable_scan: VariableScanResult
    terms_by_variable: Mapping[str, list[str]]
    path_for_error_messages: str

    def iter_sparql_text_edits(self) -> Iterator[TextEdit]:
        """Yield the edits to the SPARQL text that bind each variable to its several values, in no particular order.

        Raises:
            ProfileError: The text uses a variable in a position that does not allow several values.
        """
        blocks: dict[int, str] = {}
        for name, terms in self.terms_by_variable.items():
            if any(term.startswith("_:") for term in terms):
                raise ProfileError(
                    join_dotted_path(self.path_for_error_messages, name),
                    "a blank node can't be one of several values",
                )
            yield from self._replace_variable_with_all_values(name, " ".join(terms))
            yield from self._expand_in_operator_lists(name, terms)
            for scope in self._scopes_needing_values_block(name):
                blocks[scope] = blocks.get(scope, "") + f" VALUES ?{name} {{ {' '.join(terms)} }}"
        for scope, block in blocks.items():
            yield from self._insert_values_block(self.variable_scan.scopes[scope], block)

    def _replace_variable_with_all_values(self, name: str, terms: str) -> Iterator[TextEdit]:
        """Replace a variable by all its values where SPARQL allows several terms: in VALUES data and after DESCRIBE."""
        for use in self.variable_scan.variable_uses:
            if use.name == name and (
                use.role is VariableRole.IN_VALUES_DATA or self._is_describe_without_where(use.scope_index)
            ):
                token = self.variable_scan.tokens[use.token_index]
                yield token.start_offset, token.end_offset, terms

    def _is_expanded_into_in_list(self, use: VariableUse) -> bool:
        """Return whether this occurrence of a variable is in an IN or NOT IN list and is replaced by all of its values.

        A query that returns, groups or sorts by the variable asks which of the values matched.  There IN keeps the
        variable, and compares with one value in each row.
        """
        if use.name not in self.terms_by_variable or use.role not in {
            VariableRole.IN_LIST,
            VariableRole.NOT_IN_LIST,
        }:
            return False
        return use.role is VariableRole.NOT_IN_LIST or not any(
            other.name == use.name and other.role in {VariableRole.PROJECTED, VariableRole.GROUP_OR_ORDER_KEY}
            for other in self.variable_scan.variable_uses
        )

    def _expand_in_operator_lists(self, name: str, terms: list[str]) -> Iterator[TextEdit]:
        """Yield the text edits that replace a variable in `IN (...)` or `NOT IN (...)` by all of its values."""
        tokens = self.variable_scan.tokens
        for use in self.variable_scan.variable_uses:
            if use.name == name and self._is_expanded_into_in_list(use):
                if "UNDEF" in terms:
                    raise ProfileError(
                        join_dotted_path(self.path_for_error_messages, name),
                        f"UNDEF is not allowed {use.role.value}",
                    )
                yield (
                    tokens[use.token_index].start_offset,
                    tokens[use.token_index].end_offset,
                    ", ".join(terms) or _EMPTY_IN_LIST_PLACEHOLDER,
                )

    def _scopes_needing_values_block(self, name: str) -> list[int]:
        """Return the scope indexes of the query and subselects whose WHERE clause needs a VALUES block for `name`."""
        uses = [
            use
            for use in self.variable_scan.variable_uses
            if use.name == name
            and use.role is not VariableRole.IN_VALUES_DATA
            and not self._is_expanded_into_in_list(use)
        ]
        if any(use.role is VariableRole.LIMIT_OR_OFFSET for use in uses):
            raise ProfileError(join_dotted_path(self.path_for_error_messages, name), "LIMIT and OFFSET take one value")
        if any(use.role is VariableRole.AS_OR_VALUES_TARGET for use in uses):
            raise ProfileError(
                join_dotted_path(self.path_for_error_messages, name),
                f"?{name} can't be bound: the SPARQL text assigns it with AS or VALUES",
            )
        scope_indexes = sorted(
            {use.scope_index for use in uses if not self._is_describe_without_where(use.scope_index)}
        )
        scopes = [self.variable_scan.scopes[index] for index in scope_indexes]
        if not all(scope.query_form for scope in scopes):
            raise ProfileError(
                join_dotted_path(self.path_for_error_messages, name), "an update takes one value at a time"
            )
        non_projecting_scopes = [
            scope
            for scope in scopes
            if scope.brace_depth and not (scope.projects_all or name in scope.projected_variables)
        ]
        if non_projecting_scopes and len(scopes) > 1:
            raise ProfileError(
                join_dotted_path(self.path_for_error_messages, name),
                f"?{name} can take only one value, because a subselect uses it without selecting it",
            )
        return scope_indexes

    def _is_describe_without_where(self, index: int) -> bool:
        scope = self.variable_scan.scopes[index]
        return scope.query_form == "DESCRIBE" and scope.where_opening_token_index is None

    def _insert_values_block(self, scope: VariableScope, block: str) -> Iterator[TextEdit]:
        tokens = self.variable_scan.tokens
        opening = scope.where_opening_token_index
        closing = scope.where_closing_token_index
        if opening is None or closing is None:
            return  # unbalanced braces, which the parser reports later
        start = tokens[opening].end_offset
        end = tokens[closing].start_offset
        if scope.query_form == "CONSTRUCT" and scope.construct_template_token_index is None:
            # CONSTRUCT WHERE { } takes triples only; VALUES may end every query.
            yield tokens[-1].end_offset, tokens[-1].end_offset, block
        elif self.variable_scan.has_keyword_at(opening + 1, "SELECT"):
            yield start, start, f"{block} {{"
            yield end, end, "}"
        else:
            yield start, start, f"{block} "
