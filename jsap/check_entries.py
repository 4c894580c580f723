"""Finds the problems of a query or an update: its forced bindings, its prefixes, and whether it is SPARQL once it is bound.

Oxigraph tells the last, without evaluating anything.  A query is given a value for a variable that it does not have, so
it is refused once it is parsed, and no SERVICE reaches the network.  An update is parsed behind an operation that fails,
so none of its own is run, LOAD included.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal, NamedTuple, TypeAlias

from pyoxigraph import Store

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import ProfileError, RequestError, SparqlSyntaxError
from triplewire.broker.sparql.guard import check_query, check_update
from triplewire.broker.sparql.lexer import is_variable_name, splice, tokens
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.texts import first_word
from triplewire.broker.sparql.validation import check_syntax

from . import places, prologue
from .entries import Entry
from .forced_bindings import changes, did_you_mean
from .lexical import INTEGERS, XSD, XSD_NAMES, lexical
from .shape import at
from .terms import TYPES, ForcedBinding, iri, term

if TYPE_CHECKING:
    from .forced_bindings import Change

Severity: TypeAlias = Literal["error", "warning"]

# What begins an IRI and is no prefix somebody forgot to declare.
_SCHEMES = re.compile(
    r"https?|urn|mailto|tel|file|ftp|data|did|geo|info|tag|wss?|mqtts?|coaps?|sip", re.IGNORECASE
)

_SAMPLES = {
    **dict.fromkeys(INTEGERS | {XSD + "decimal", XSD + "double", XSD + "float"}, "1"),
    XSD + "boolean": "true",
    XSD + "dateTime": "2000-01-01T00:00:00Z",
    XSD + "dateTimeStamp": "2000-01-01T00:00:00Z",
    XSD + "date": "2000-01-01",
    XSD + "time": "00:00:00",
}

# Relative IRIs need a base; which one does not matter here.
_BASE = "http://localhost/"
_EMPTY = Store()
# What a broker would refuse by its defaults would end this process, too.
_LIMITS = LimitsConfig()


@dataclass(frozen=True, slots=True)
class Problem:
    """Something wrong at `path` of the document; with an error, something of the profile can't be used.

    Line and column count from 1, in the text at `path`, or in the file where the path is empty.
    """

    path: str
    severity: Severity
    message: str
    line: int | None = None
    column: int | None = None

    def __str__(self) -> str:
        place = "" if self.line is None else f"line {self.line}, column {self.column}"
        where = ", ".join(part for part in (self.path, place) if part)
        return f"{self.severity}: {where}: {self.message}" if where else f"{self.severity}: {self.message}"


def error(path: str, message: str, line: int | None = None, column: int | None = None) -> Problem:
    """A problem that makes something unusable."""
    return Problem(path, "error", message, line, column)


def warning(path: str, message: str, line: int | None = None, column: int | None = None) -> Problem:
    """A problem that may be meant."""
    return Problem(path, "warning", message, line, column)


def entry_problems(entry: Entry, namespaces: Mapping[str, str], *, is_update: bool) -> Iterator[Problem]:
    """Everything that is wrong with an entry of the right shape."""
    names = places.read(entry.sparql).names()
    bindings = [
        problem
        for name, declared in entry.forced_bindings.items()
        for problem in _binding(name, declared, names, namespaces, f"{entry.path}.forcedBindings.{name}")
    ]
    yield from bindings
    undeclared = _undeclared(entry.sparql, namespaces, at(entry.path, "sparql"))
    yield from undeclared.values()
    if not any(problem.severity == "error" for problem in bindings):
        # So that a missing prefix does not hide what else is wrong with the text.
        known = {**namespaces, **{prefix: f"urn:undeclared:{prefix}:" for prefix in undeclared}}
        yield from _text(entry, known, is_update=is_update)


def _binding(
    name: str, declared: ForcedBinding, names: frozenset[str], namespaces: Mapping[str, str], path: str
) -> Iterator[Problem]:
    if not is_variable_name(name):
        yield error(path, f"{name!r} is not the name of a variable")
    elif name not in names:
        yield warning(path, f"?{name} does not occur in the text{did_you_mean(name, names)}")
    if declared.type not in TYPES:
        yield error(at(path, "type"), f"{declared.type!r} is not a type; there are {', '.join(TYPES)}")
        return
    if declared.datatype is not None:
        yield from _datatype(declared.datatype, namespaces, at(path, "datatype"))
    yield from _default(name, declared, namespaces, path)


def _datatype(datatype: str, namespaces: Mapping[str, str], path: str) -> Iterator[Problem]:
    try:
        full = iri(datatype, namespaces)
    except ValueError:
        return  # the default, or the sample, can't be written with it either: reported there
    yield from _forgotten_prefix(datatype, namespaces, path)
    local = full.removeprefix(XSD)
    if full.startswith(XSD) and local not in XSD_NAMES:
        meant = next((known for known in XSD_NAMES if known.lower() == local.lower()), None)
        hint = f"; did you mean xsd:{meant}?" if meant else did_you_mean(local, XSD_NAMES)
        yield warning(path, f"XSD has no datatype {local}{hint}")


def _default(
    name: str, declared: ForcedBinding, namespaces: Mapping[str, str], path: str
) -> Iterator[Problem]:
    value = _sample(name, declared, namespaces) if declared.is_required else declared.value
    values = value if isinstance(value, tuple) else (value,)
    for item in values:
        try:
            term(item, declared, namespaces)
        except ProfileError as problem:
            yield error(at(path, "value"), problem.description)
            continue
        if isinstance(item, str) and declared.type == "uri" and not declared.is_required:
            yield from _forgotten_prefix(item, namespaces, at(path, "value"))
        if declared.type in {"literal", "typed-literal"} and declared.datatype:
            yield from _form(item, iri(declared.datatype, namespaces), at(path, "value"))


def _form(value: object, datatype: str, path: str) -> Iterator[Problem]:
    if isinstance(value, Mapping):
        return
    form = value if isinstance(value, str) else lexical(value, datatype)[0]
    if not is_valid(form, datatype):
        yield warning(path, f"{form!r} is not a value of {datatype.replace(XSD, 'xsd:')}")


def _forgotten_prefix(written: str, namespaces: Mapping[str, str], path: str) -> Iterator[Problem]:
    prefix, colon, local = written.partition(":")
    if written.startswith("<"):
        return  # it says itself that it is a full IRI
    if colon and prefix not in namespaces and not _SCHEMES.fullmatch(prefix) and not local.startswith("//"):
        yield warning(path, f"{prefix} is not a declared prefix; {written!r} is taken for a full IRI")


def _undeclared(sparql: str, namespaces: Mapping[str, str], path: str) -> dict[str, Problem]:
    known = namespaces.keys() | prologue.declared_anywhere(sparql)
    return {
        prefix: error(
            path,
            f"the prefix {prefix}: is not declared{did_you_mean(prefix, known)}",
            *place(sparql, token.start),
        )
        for prefix, token in prologue.used(sparql).items()
        if prefix not in known
    }


def _text(entry: Entry, namespaces: Mapping[str, str], *, is_update: bool) -> Iterator[Problem]:
    path, values = at(entry.path, "sparql"), sample_values(entry, namespaces)
    try:
        done = changes(
            entry.sparql, entry.forced_bindings, values, namespaces, path=f"{entry.path}.forcedBindings"
        )
        bound = splice(entry.sparql, done)
        prefixes = prologue.missing(bound, namespaces)
    except ProfileError as problem:
        yield error(problem.path, problem.description)
        return
    if not first_word(bound):
        yield error(path, f"there is no {'update' if is_update else 'query'} in it")
        return
    fault_of, as_the_other = (update_fault, query_fault) if is_update else (query_fault, update_fault)
    fault = fault_of(prefixes + bound)
    if fault is None:
        return
    if as_the_other(prefixes + bound) is None:
        here, there = ("a query", "queries") if is_update else ("an update", "updates")
        yield error(path, f"this is {here}; it belongs under {there}")
    elif fault.offset is None:
        yield error(path, fault.reason)
    else:
        offset = source_offset(done, fault.offset - len(prefixes))
        yield error(path, fault.reason + _bound_here(entry, offset), *place(entry.sparql, offset))


def _bound_here(entry: Entry, offset: int) -> str:
    """Whose value the text found there is, as it is not in the source."""
    found = (token for token in tokens(entry.sparql) if token.kind == "variable" and token.start == offset)
    name = next((token.text[1:] for token in found), None)
    return f", a value of ?{name}" if name in entry.forced_bindings else ""


def source_offset(done: list[Change], offset: int) -> int:
    """The place in the source of a place in the text that these changes made of it."""
    grown = 0
    for start, end, replacement in done:
        if offset < start + grown:
            break
        if offset < start + grown + len(replacement):
            return start
        grown += len(replacement) - (end - start)
    return max(0, offset - grown)


def sample_values(entry: Entry, namespaces: Mapping[str, str]) -> dict[str, object]:
    """A value for each variable that has no default."""
    return {
        name: _sample(name, declared, namespaces)
        for name, declared in entry.forced_bindings.items()
        if declared.is_required
    }


def _sample(name: str, declared: ForcedBinding, namespaces: Mapping[str, str]) -> str:
    """Some value of the declared type, for a variable that has no default."""
    match declared.type:
        case "uri":
            return f"<urn:sample:{name}>"
        case "bnode":
            return "_:sample"
    try:
        datatype = iri(declared.datatype or "xsd:string", namespaces)
    except ValueError:
        datatype = ""  # `term` will say so
    return _SAMPLES.get(datatype, "sample")


class Fault(NamedTuple):
    """Why a text is not SPARQL; `offset` is the place in it, None where it is the whole."""

    reason: str
    offset: int | None


def query_fault(text: str) -> Fault | None:
    """Find what is wrong with a query. Return None if nothing is."""
    return _fault(text, update=False)


def update_fault(text: str) -> Fault | None:
    """Find what is wrong with an update. Return None if nothing is."""
    return _fault(text, update=True)


def _fault(text: str, *, update: bool) -> Fault | None:
    try:
        (check_update if update else check_query)(text, _LIMITS)
        check_syntax(text.rstrip(), Prologue(_BASE), update=update)
    except SparqlSyntaxError as error:
        return Fault(error.reason, error.offset)
    except RequestError as error:
        return Fault(error.description, None)
    return None


def is_valid(lexical: str, datatype: str) -> bool:
    """Whether `lexical` is a form of this datatype; where Oxigraph does not know the datatype, it is."""
    escaped = "".join(f"\\U{ord(character):08X}" for character in lexical)
    try:
        answer = _EMPTY.query(f'ASK {{ BIND(<{datatype}>("{escaped}") AS ?value) FILTER(BOUND(?value)) }}')
    except (SyntaxError, RuntimeError):
        return True
    return bool(answer)


def place(text: str, offset: int) -> tuple[int, int]:
    """Line and column of an offset, counted from 1."""
    before = text[:offset]
    return before.count("\n") + 1, offset - (before.rfind("\n") + 1) + 1
