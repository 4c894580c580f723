"""What an update will change, exactly, before anything is written (`Store.update` says nothing of it).

Theory of operation.  Each operation is turned into the quads that it deletes and inserts, staged over the store:
what is already so is no change, and several operations net out.  Only the solutions of WHERE need the store's engine:

- The first pattern of a request sees the store as it is: it is asked as a SELECT of the variables that the templates
  need, over the dataset that WITH or USING name.
- A later pattern sees what the operations before it did.  Oxigraph is the only one who knows how to evaluate that, so
  the request is given to it once, as a *rehearsal*: each WHERE ends in a call of a function of ours that writes down
  the solution, and the request ends in an operation that fails, which takes everything back.  Blank nodes of templates
  are made by a function of ours too, so that a later pattern that meets them meets the ones that will be written.

Functions like NOW() or UUID() are evaluated once: the solutions that are written down are the ones that are used.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple, TypeAlias

import pyoxigraph
from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad, QuerySolutions

from triplewire.broker.errors import RequestError, RequestTooLarge
from triplewire.broker.model import QuadDelta, Term
from triplewire.broker.readers.rehearsal import BLANK, NOTE, rehearsed
from triplewire.broker.rights import ALL, Rights
from triplewire.broker.sparql import placeholders
from triplewire.broker.sparql.long_values import LongValues
from triplewire.broker.sparql.translation import translate_pattern

from .canonical import check_lengths
from .operations import All, Clear, Create, Data, Load, Modify, Operation, Transfer
from .restriction import NOWHERE, only_named
from .staged import StagedChanges
from .templates import GraphRef, without_placeholders

Solution: TypeAlias = Mapping[str, Term | None]
Solve: TypeAlias = Callable[[str, Mapping[str, Any]], Iterable[Iterable[Term | None]]]

_UNBOUND = NamedNode(f"{placeholders.NAMESPACE}unbound")
_BLANK_VARIABLE = "triplewire_blank_"


class Solving(NamedTuple):
    """How patterns are solved: by text and Oxigraph's options; what lets others go on; rows that were taken out.

    `rehearse` does what `rehearsed` does.
    """

    solve: Solve
    rehearse: Solve
    pause: Callable[[], None] | None = None
    rows: LongValues | None = None


def solved(
    store: pyoxigraph.Store, sparql: str, options: Mapping[str, Any]
) -> Iterable[Iterable[Term | None]]:
    """The solutions of a SELECT."""
    found = store.query(sparql, **options)
    assert isinstance(found, QuerySolutions)
    return found


class _NeedsRehearsalError(Exception):
    """A pattern comes after a change."""


class UpdatePlan:
    """One request's operations over one store."""

    def __init__(  # noqa: PLR0913, PLR0917 - all that it depends on
        self,
        store: pyoxigraph.Store,
        prologue: str,
        operations: Sequence[Operation],
        base_iri: str,
        rights: Rights = ALL,
        solving: Solving | None = None,
    ) -> None:
        """What whoever has these `rights` may not do has been taken out of the `operations` (`restriction`).

        `prologue` has the declarations that the rows of `solving` need. Without `solving` patterns are solved here, however long that takes.
        """
        self._solve, self._rehearse, self._pause, self._rows = solving or Solving(
            partial(solved, store), partial(rehearsed, store)
        )
        self._store = store
        self._prologue = prologue
        self._operations = operations
        self._base_iri = base_iri
        self._rights = rights
        self._staged = StagedChanges(store, rights, self._pause)
        self._rehearsed: dict[int, list[Solution]] | None = None

    def delta(self) -> QuadDelta:
        """The net change.

        Raises:
            RequestError: an operation fails (a graph that is not there, or there already; a term that is too long).
            SyntaxError: a WHERE is not one (Oxigraph's own error).
        """
        try:
            return self._net()
        except _NeedsRehearsalError:
            if self._rows is not None:
                raise RequestTooLarge(
                    "so many rows of VALUES must be in the first operation that has a WHERE"
                ) from None
            self._rehearsed = self._rehearsal()
            self._staged = StagedChanges(self._store, self._rights, self._pause)
            return self._net()

    def _rehearsal(self) -> dict[int, list[Solution]]:
        """Have Oxigraph carry the request out and take it back: the solutions that came by, by their operation's place."""
        parts = [_written(number, one) for number, one in enumerate(self._operations)]
        base = next(
            (one.prologue for one in self._operations if isinstance(one, Modify) and one.prologue), ""
        )
        try:
            rows = self._rehearse(f"{base} {' ; '.join(parts)}", {"base_iri": self._base_iri})
        except RuntimeError as error:
            raise _failed(f"{error!s:.300}") from error
        noted: dict[int, list[Solution]] = defaultdict(list)
        for number, *values in rows:
            assert isinstance(number, Literal)
            check_lengths(values)
            place = int(number.value)
            pairs = zip(_noted_names(self._operations[place]), values, strict=True)
            noted[place].append({name: None if value == _UNBOUND else value for name, value in pairs})
        return dict(noted)

    def _net(self) -> QuadDelta:
        for number, operation in enumerate(self._operations):
            match operation:
                case Data():
                    self._data(number, operation)
                case Modify():
                    self._modify(number, operation)
                case Clear():
                    self._clear(operation)
                case Create():
                    self._create(operation)
                case Transfer():
                    self._transfer(operation)
                case Load():
                    raise AssertionError("documents are fetched before a plan is made")
        return self._staged.delta()

    def _data(self, number: int, operation: Data) -> None:
        values: Solution = {}
        if self._rehearsed is not None and operation.template.blanks:
            (values,) = self._rehearsed[number]
        quads = operation.template.fill(values, DefaultGraph())
        if operation.insert:
            self._staged.insert(without_placeholders(quads))
        else:
            self._staged.delete(quads)

    def _modify(self, number: int, operation: Modify) -> None:
        default = operation.with_graph or DefaultGraph()
        delete, insert = operation.delete, operation.insert
        solutions = self._solutions(number, operation)
        if delete is not None and insert is not None:
            solutions = list(solutions)
        if delete is not None:
            self._staged.delete(quad for row in solutions for quad in delete.fill(row, default))
        if insert is not None:
            self._staged.insert(
                without_placeholders(quad for row in solutions for quad in insert.fill(row, default))
            )

    def _solutions(self, number: int, operation: Modify) -> Iterable[Solution]:
        if self._rehearsed is not None:
            return self._rehearsed.get(number, [])
        found = self._looked_up(operation)
        if found is not None:
            return found
        if not self._staged.is_empty:
            raise _NeedsRehearsalError
        return self._select(operation)

    def _looked_up(self, operation: Modify) -> Iterable[Solution] | None:
        if operation.lookup is None or self._rows is not None:
            return None
        if operation.seen is not None or operation.using or operation.using_named:
            return None
        each = sum(len(one.quads) for one in operation.templates)
        return operation.lookup.solutions(self._staged, operation.with_graph or DefaultGraph(), each)

    def _select(self, operation: Modify) -> Iterator[Solution]:
        variables = operation.variables
        names = " ".join([f"?{name}" for name in variables]) or "(1 AS ?solution)"
        options: dict[str, Any] = {"base_iri": self._base_iri}
        if operation.seen is not None:
            options["default_graph"] = list(operation.seen.default)
            options["named_graphs"] = list(operation.seen.named)
        elif operation.using or operation.using_named:
            options["default_graph"] = list(operation.using)
            options["named_graphs"] = list(operation.using_named)
        elif operation.with_graph is not None:
            options["default_graph"] = operation.with_graph
        translated = translate_pattern(operation.where)
        for where in [translated] if self._rows is None else self._rows.parts(translated):
            for row in self._solve(
                f"{self._prologue} {operation.prologue} SELECT {names} WHERE {where}", options
            ):
                check_lengths(row)
                yield dict(zip(variables, row, strict=False))

    def _clear(self, operation: Clear) -> None:
        if isinstance(operation.target, All):
            targets: list[Any] = list(self._staged.named_graphs())
            if operation.target is All.ALL:
                targets.append(DefaultGraph())
        else:
            targets = [operation.target]
            if not operation.silent:
                self._must_be_there(operation.target)
        for graph in targets:
            if operation.drop:
                self._staged.drop(graph)
            else:
                self._staged.clear(graph)

    def _create(self, operation: Create) -> None:
        if self._staged.has_graph(operation.graph) and not operation.silent:
            raise _failed(f"the graph {operation.graph} already exists")
        self._staged.create(operation.graph)

    def _transfer(self, operation: Transfer) -> None:
        """SPARQL 1.1 Update, 3.2.3 to 3.2.5; a graph onto itself is nothing at all."""
        source, target = operation.source, operation.target
        if source == target:
            return
        quads = [
            Quad(quad.subject, quad.predicate, quad.object, target) for quad in self._staged.quads(source)
        ]
        if operation.kind != "ADD":
            self._staged.drop(target)
        self._staged.insert(quads)
        if operation.kind == "MOVE":
            if not operation.silent:
                self._must_be_there(source)
            self._staged.drop(source)

    def _must_be_there(self, graph: GraphRef) -> None:
        if not self._staged.has_graph(graph):
            raise _failed(f"the graph {graph} does not exist")


def _failed(reason: str) -> RequestError:
    return RequestError(f"the update failed: {reason}", code="update_failed")


def _written(number: int, operation: Operation) -> str:
    """An operation as it stands in a rehearsal; `number` is its place in the request."""
    match operation:
        case Modify():
            return _noting(number, operation)
        case Data(insert=True, template=template) if template.blanks:
            return _noting(number, Modify(None, template, "{}"))
        case Data(insert, template):
            return f"{'INSERT' if insert else 'DELETE'} DATA {{ {template.text('')} }}"
        case Clear(target, drop, silent):
            return f"{'DROP' if drop else 'CLEAR'} {_silent(silent)} {_graph(target)}"
        case Create(graph, silent):
            return f"CREATE {_silent(silent)} {_graph(graph)}"
        case Transfer(kind, source, target, silent):
            return f"{kind} {_silent(silent)} {_graph(source)} TO {_graph(target)}"
        case Load():
            raise AssertionError("documents are fetched before a plan is made")


def _noting(number: int, operation: Modify) -> str:
    """The operation with a WHERE that makes its blank nodes and writes down each solution."""
    blanks = operation.insert.blanks if operation.insert is not None else ()
    made = [f"BIND({BLANK}({place}) AS ?{_BLANK_VARIABLE}{name[1:]})" for place, name in enumerate(blanks)]
    values = [f"COALESCE(?{name}, <{_UNBOUND.value}>)" for name in operation.variables]
    values += [f"?{_BLANK_VARIABLE}{name[1:]}" for name in blanks]
    arguments = ", ".join([str(number), *values])
    names = " ".join(f"?{name}" for name in operation.variables) or "(1 AS ?triplewire_solution)"
    note = f"BIND({NOTE}({arguments}) AS ?triplewire_noted)"
    parts = [f"WITH {operation.with_graph}"] if operation.with_graph is not None else []
    if operation.delete is not None:
        parts.append(f"DELETE {{ {operation.delete.text('')} }}")
    if operation.insert is not None:
        parts.append(f"INSERT {{ {operation.insert.text(_BLANK_VARIABLE)} }}")
    using, where = _dataset(operation)
    where = translate_pattern(where)
    parts += using
    parts.append(f"WHERE {{ {{ SELECT {names} WHERE {where} }} {' '.join(made)} {note} }}")
    return " ".join(parts)


def _dataset(operation: Modify) -> tuple[list[str], str]:
    """USING and USING NAMED, and the pattern."""
    default, named = operation.using, operation.using_named
    if operation.seen is not None:
        if DefaultGraph() in operation.seen.default:  # which USING has no name for
            return [], only_named(operation.where, operation.seen.named)
        default = tuple(graph for graph in operation.seen.default if isinstance(graph, NamedNode))
        default, named = default or (NOWHERE,), operation.seen.named
    using = [f"USING {graph}" for graph in default] + [f"USING NAMED {graph}" for graph in named]
    return using, operation.where


def _noted_names(operation: Operation) -> tuple[str, ...]:
    if isinstance(operation, Data):
        return operation.template.blanks
    assert isinstance(operation, Modify)
    return (*operation.variables, *(operation.insert.blanks if operation.insert is not None else ()))


def _silent(silent: bool) -> str:
    return "SILENT" if silent else ""


def _graph(graph: GraphRef | All) -> str:
    if isinstance(graph, All):
        return graph.value
    return f"GRAPH {graph}" if isinstance(graph, NamedNode) else "DEFAULT"
