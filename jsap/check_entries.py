"""Validation of one query or update of a profile: its forced bindings, its prefixes, and its syntax after binding.

The syntax check evaluates nothing, so neither SERVICE nor LOAD reaches the network.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from pyoxigraph import Store

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import ProfileError, RequestError, SparqlSyntaxError
from triplewire.broker.sparql.guard import check_query_limits, check_update_limits
from triplewire.broker.sparql.lexer import is_variable_name, replace_text_spans, tokens
from triplewire.broker.sparql.mistakes import Findings, MistakeKind
from triplewire.broker.sparql.parser import parse_query_or_where_clauses
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.regex.calls import find_pattern_arguments
from triplewire.broker.sparql.texts import first_keyword
from triplewire.broker.sparql.texts import is_update as is_update_text
from triplewire.broker.sparql.tree import Variable, walk
from triplewire.broker.sparql.validation import check_syntax
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import INTEGER_DATATYPES, XSD_DATATYPE_NAMES

from . import prologue, variable_scan
from .entries import Entry
from .forced_bindings import TextEdit, compute_binding_edits, format_did_you_mean_hint
from .json_members import join_dotted_path
from .lexical import to_lexical_form
from .problems import Problem, line_and_column, make_error, make_warning
from .terms import FORCED_BINDING_TYPE_NAMES, ForcedBinding, expand_iri, format_term

# Common URI schemes, which must not be reported as undeclared prefixes.
_COMMON_URI_SCHEME_PATTERN = re.compile(
    r"https?|urn|mailto|tel|file|ftp|data|did|geo|info|tag|wss?|mqtts?|coaps?|sip", re.IGNORECASE
)

_SAMPLE_LITERAL_BY_DATATYPE = {
    **dict.fromkeys(INTEGER_DATATYPES | {XSD + "decimal", XSD + "double", XSD + "float"}, "1"),
    XSD + "boolean": "true",
    XSD + "dateTime": "2000-01-01T00:00:00Z",
    XSD + "dateTimeStamp": "2000-01-01T00:00:00Z",
    XSD + "date": "2000-01-01",
    XSD + "time": "00:00:00",
}

# Relative IRIs need a base; which one does not matter here.
_DUMMY_BASE_IRI = "http://localhost/"
_EMPTY_STORE = Store()
# A text that exceeds the broker's default limits could crash this process too.
_DEFAULT_BROKER_LIMITS = LimitsConfig()


def check_query_or_update(entry: Entry, namespaces: Mapping[str, str], *, is_update: bool) -> Iterator[Problem]:
    """Yield the errors and warnings for the parameters (forced bindings), prefixes and syntax of a query or update."""
    variable_names = variable_scan.scan_variables(entry.sparql).variable_names()
    binding_problems = [
        problem
        for name, declared in entry.forced_bindings.items()
        for problem in _check_forced_binding(
            name, declared, variable_names, namespaces, f"{entry.path}.forcedBindings.{name}"
        )
    ]
    yield from binding_problems
    undeclared = _find_undeclared_prefixes(entry.sparql, namespaces, join_dotted_path(entry.path, "sparql"))
    yield from undeclared.values()
    if not any(problem.severity == "error" for problem in binding_problems):
        # So that a missing prefix does not hide what else is wrong with the text.
        all_namespaces = {**namespaces, **{prefix: f"urn:undeclared:{prefix}:" for prefix in undeclared}}
        yield from _check_syntax_after_binding(entry, all_namespaces, is_update=is_update)


def _check_forced_binding(
    name: str,
    binding: ForcedBinding,
    variable_names: frozenset[str],
    namespaces: Mapping[str, str],
    path: str,
) -> Iterator[Problem]:
    if not is_variable_name(name):
        yield make_error(path, f"{name!r} is not the name of a variable")
    elif name not in variable_names:
        yield make_warning(path, f"?{name} does not occur in the text{format_did_you_mean_hint(name, variable_names)}")
    if binding.type not in FORCED_BINDING_TYPE_NAMES:
        yield make_error(
            join_dotted_path(path, "type"),
            f"{binding.type!r} is not a type; expected one of {', '.join(FORCED_BINDING_TYPE_NAMES)}",
        )
        return
    if binding.datatype is not None:
        yield from _check_datatype(binding.datatype, namespaces, join_dotted_path(path, "datatype"))
    yield from _check_binding_default_value(name, binding, namespaces, path)


def _check_datatype(datatype: str, namespaces: Mapping[str, str], path: str) -> Iterator[Problem]:
    try:
        datatype_iri = expand_iri(datatype, namespaces)
    except ValueError:
        return  # `_check_binding_default_value` reports the invalid datatype
    yield from _check_iri_prefix(datatype, namespaces, path)
    local_name = datatype_iri.removeprefix(XSD)
    if datatype_iri.startswith(XSD) and local_name not in XSD_DATATYPE_NAMES:
        suggestion = next((xsd_name for xsd_name in XSD_DATATYPE_NAMES if xsd_name.lower() == local_name.lower()), None)
        hint = (
            f"; did you mean xsd:{suggestion}?"
            if suggestion
            else format_did_you_mean_hint(local_name, XSD_DATATYPE_NAMES)
        )
        yield make_warning(path, f"XSD has no datatype {local_name}{hint}")


def _check_binding_default_value(
    name: str, binding: ForcedBinding, namespaces: Mapping[str, str], path: str
) -> Iterator[Problem]:
    value = _make_sample_binding_value(name, binding, namespaces) if binding.is_required else binding.value
    values = value if isinstance(value, tuple) else (value,)
    for item in values:
        try:
            format_term(item, binding, namespaces)
        except ProfileError as problem:
            yield make_error(join_dotted_path(path, "value"), problem.description)
            continue
        if isinstance(item, str) and binding.type == "uri" and not binding.is_required:
            yield from _check_iri_prefix(item, namespaces, join_dotted_path(path, "value"))
        if binding.type in {"literal", "typed-literal"} and binding.datatype:
            yield from _check_lexical_form(
                item, expand_iri(binding.datatype, namespaces), join_dotted_path(path, "value")
            )


def _check_lexical_form(value: object, datatype: str, path: str) -> Iterator[Problem]:
    if isinstance(value, Mapping):
        return
    lexical_form = value if isinstance(value, str) else to_lexical_form(value, datatype)[0]
    if not is_valid_lexical_form(lexical_form, datatype):
        yield make_warning(path, f"{lexical_form!r} is not a value of {datatype.replace(XSD, 'xsd:')}")


def _check_iri_prefix(iri_text: str, namespaces: Mapping[str, str], path: str) -> Iterator[Problem]:
    prefix, colon, local_name = iri_text.partition(":")
    if iri_text.startswith("<"):
        return  # angle brackets mark a full IRI
    if (
        colon
        and prefix not in namespaces
        and not _COMMON_URI_SCHEME_PATTERN.fullmatch(prefix)
        and not local_name.startswith("//")
    ):
        yield make_warning(path, f"{prefix} is not a declared prefix; {iri_text!r} is treated as a full IRI")


def _find_undeclared_prefixes(sparql: str, namespaces: Mapping[str, str], path: str) -> dict[str, Problem]:
    declared_prefixes = namespaces.keys() | prologue.all_declared_prefixes(sparql)
    return {
        prefix: make_error(
            path,
            f"the prefix {prefix}: is not declared{format_did_you_mean_hint(prefix, declared_prefixes)}",
            *line_and_column(sparql, token.start_offset),
        )
        for prefix, token in prologue.used_prefixes(sparql).items()
        if prefix not in declared_prefixes
    }


def _check_syntax_after_binding(entry: Entry, namespaces: Mapping[str, str], *, is_update: bool) -> Iterator[Problem]:
    path = join_dotted_path(entry.path, "sparql")
    values = make_sample_binding_values(entry, namespaces)
    try:
        edits = compute_binding_edits(
            entry.sparql, entry.forced_bindings, values, namespaces, path=f"{entry.path}.forcedBindings"
        )
        bound_sparql = replace_text_spans(entry.sparql, edits)
        prefixes = prologue.build_missing_prefix_declarations(bound_sparql, namespaces)
    except ProfileError as problem:
        yield make_error(problem.path, problem.description)
        return
    if not first_keyword(bound_sparql):
        yield make_error(path, f"the SPARQL text contains no {'update' if is_update else 'query'}")
        return
    find_fault, find_fault_as_other_kind = (
        (find_update_syntax_error, find_query_syntax_error)
        if is_update
        else (find_query_syntax_error, find_update_syntax_error)
    )
    fault = find_fault(prefixes + bound_sparql)
    if fault is None:
        roots = parse_query_or_where_clauses(prefixes + bound_sparql, Prologue(_DUMMY_BASE_IRI), update=is_update)
        for kind, message in Findings(roots).list_mistakes():
            yield make_error(path, message) if kind is MistakeKind.MISPLACED_AGGREGATE else make_warning(path, message)
        return
    if find_fault_as_other_kind(prefixes + bound_sparql) is None:
        actual_kind, correct_section = ("a query", "queries") if is_update else ("an update", "updates")
        yield make_error(path, f"this is {actual_kind}; it belongs under {correct_section}")
    elif fault.offset is None:
        yield make_error(path, fault.reason)
    else:
        offset = map_offset_to_unedited_text(edits, fault.offset - len(prefixes))
        yield make_error(
            path,
            fault.reason + _describe_bound_variable(entry, offset),
            *line_and_column(entry.sparql, offset),
        )


def _describe_bound_variable(entry: Entry, offset: int) -> str:
    """Return ", a value of ?name" for an error message if a caller-supplied variable is at `offset`, otherwise ""."""
    variable_tokens = (
        token for token in tokens(entry.sparql) if token.kind == "variable" and token.start_offset == offset
    )
    name = next((token.text[1:] for token in variable_tokens), None)
    return f", a value of ?{name}" if name in entry.forced_bindings else ""


def map_offset_to_unedited_text(edits: list[TextEdit], offset: int) -> int:
    """Map an offset in the edited text back to the offset in the original text."""
    growth = 0
    for start, end, replacement in edits:
        if offset < start + growth:
            break
        if offset < start + growth + len(replacement):
            return start
        growth += len(replacement) - (end - start)
    return max(0, offset - growth)


def make_sample_binding_values(entry: Entry, namespaces: Mapping[str, str]) -> dict[str, object]:
    """Return an arbitrary value of the declared type for each parameter of a query or update that has no default."""
    flag_names = _list_flag_variables(entry.sparql)
    return {
        name: "i" if name in flag_names else _make_sample_binding_value(name, binding, namespaces)
        for name, binding in entry.forced_bindings.items()
        if binding.is_required
    }


def _list_flag_variables(sparql: str) -> set[str]:
    """Return the variables that are the flags of REGEX or REPLACE, for which a sample must not be a mistake."""
    if not re.search("REGEX|REPLACE", sparql, re.IGNORECASE):
        return set()
    try:
        check_query_limits(sparql, _DEFAULT_BROKER_LIMITS)
        roots = parse_query_or_where_clauses(sparql, update=is_update_text(sparql))
    except RequestError:
        return set()
    calls = (find_pattern_arguments(node) for root in roots for node in walk(root))
    return {call.flags.name for call in calls if call is not None and isinstance(call.flags, Variable)}


def _make_sample_binding_value(name: str, binding: ForcedBinding, namespaces: Mapping[str, str]) -> str:
    """Return an arbitrary IRI, blank node or literal that fits the type that `binding` declares for a variable."""
    match binding.type:
        case "uri":
            return f"<urn:sample:{name}>"
        case "bnode":
            return "_:sample"
    try:
        datatype = expand_iri(binding.datatype or "xsd:string", namespaces)
    except ValueError:
        datatype = ""  # `format_term` reports the invalid datatype
    return _SAMPLE_LITERAL_BY_DATATYPE.get(datatype, "sample")


class SyntaxErrorDetails(NamedTuple):
    """The reason why a text is not valid SPARQL, and the offset of the mistake if it is known."""

    reason: str
    offset: int | None


def find_query_syntax_error(text: str) -> SyntaxErrorDetails | None:
    """Return the syntax error or exceeded limit of a query, or None if the query is valid."""
    return _find_sparql_syntax_error(text, update=False)


def find_update_syntax_error(text: str) -> SyntaxErrorDetails | None:
    """Return the syntax error or exceeded limit of an update, or None if the update is valid."""
    return _find_sparql_syntax_error(text, update=True)


def _find_sparql_syntax_error(text: str, *, update: bool) -> SyntaxErrorDetails | None:
    try:
        (check_update_limits if update else check_query_limits)(text, _DEFAULT_BROKER_LIMITS)
        check_syntax(text.rstrip(), Prologue(_DUMMY_BASE_IRI), update=update)
    except SparqlSyntaxError as error:
        return SyntaxErrorDetails(error.reason, error.offset)
    except RequestError as error:
        return SyntaxErrorDetails(error.description, None)
    return None


def is_valid_lexical_form(lexical: str, datatype: str) -> bool:
    """Return whether Oxigraph can cast a lexical form to a datatype. Unknown datatypes accept every form."""
    escaped = "".join(f"\\U{ord(character):08X}" for character in lexical)
    try:
        can_cast = _EMPTY_STORE.query(f'ASK {{ BIND(<{datatype}>("{escaped}") AS ?value) FILTER(BOUND(?value)) }}')
    except (SyntaxError, RuntimeError):
        return True
    return bool(can_cast)
