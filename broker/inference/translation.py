"""The translation of a rule's syntax tree into clauses.

Theory of operation. In SPARQL, the meaning of a FILTER, a BIND or a MINUS depends on which variables have a value at
its place. The translation settles that once. It multiplies a WHERE clause out into *branches*, each of which binds a
fixed set of variables: one for each side of a UNION, and for each set of columns that VALUES leaves undefined. A
variable that an expression cannot see is replaced with `UNBOUND`, and the variables that are local to an EXISTS or a
MINUS get names of their own. After that, the order of a branch's items does not matter.

An OPTIONAL has the branches of its pattern, and one in which that pattern is negated. A sub-SELECT has its own names
for the variables that it does not return. If it has groups, the rest of the rule reads their totals (`totals.py`).

A BIND has no value if its expression fails. If a pattern can bind the same variable, that case is a branch of its own.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from importlib.util import find_spec
from itertools import count
from types import MappingProxyType
from typing import NamedTuple, TypeGuard

from triplewire.broker.runtime.extras import describe_missing_extra
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.geometry.engine import NAMESPACE as GEOSPARQL_FUNCTIONS
from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter, unused_variable_names

from .clauses import (
    Aggregate,
    Atom,
    Clause,
    Compute,
    Exists,
    Item,
    Membership,
    Pack,
    Same,
    Total,
    can_unify,
    is_variable,
    list_variables,
)
from .defaults import resolve_own_negations
from .expressions import FALSE, TRUE, RuleExpression, read_constant
from .facts import UNBOUND, Fact, is_auxiliary
from .new_nodes import build_node_items
from .paths import Draft, Multiplicity, PathTranslator, check_branch_count, drop_multiplicities
from .totals import build_group_atoms, build_reading_items, compute_aggregate

_DISTANCE = f"<{GEOSPARQL_FUNCTIONS}distance>"


class InvalidRuleError(Exception):
    """A valid query that is not a valid rule. The arguments are the offset in its text, and the reason."""


class _Branch(NamedTuple):
    """One alternative of a group. `names` has the variables that it binds, as the rule spells them."""

    items: Draft = ()
    names: frozenset[str] = frozenset()

    def mark(self, *terms: str) -> _Branch:
        """Return the branch with a `Multiplicity`."""
        return _Branch((*self.items, Multiplicity(terms)), self.names)


class _Scope(NamedTuple):
    """The WHERE clause itself, a sub-SELECT, or the pattern of a negation or an EXISTS.

    Attributes:
        suffix: Follows the names of the scope's own variables.
        shared: The variables for the names that are bound outside the scope.
        substituted: Those of the shared names that expressions can see, because an EXISTS has fixed their values.
        context: Items that hold wherever the scope is evaluated.
        aggregates: For the clauses after GROUP BY, the term that has the value of each aggregate.
    """

    suffix: str
    shared: Mapping[str, str]
    substituted: frozenset[str]
    context: Draft
    aggregates: Mapping[tree.Expression, str] = MappingProxyType({})

    def get_variable(self, name: str) -> str:
        return self.shared.get(name) or f"?{name}{self.suffix}"


_WHOLE_RULE = _Scope("", {}, frozenset(), ())


class RuleTranslator:
    """The translation of one rule, which `rules` has checked. `new_predicates` are unused auxiliary predicates.

    With `has_outer_roots`, the patterns around a negation can select the roots of its paths, which saves pairs. With
    `breaks_cycles`, the rule's negations and totals read only asserted triples if they lie on a cycle (`defaults.py`).

    Attributes:
        head: The rule's template.
        cells: The auxiliary facts for its VALUES blocks, once `translate` has returned.
    """

    def __init__(
        self,
        location: str,
        parsed: ParsedSparql[tree.Select],
        new_predicates: Iterator[str],
        *,
        has_outer_roots: bool,
        breaks_cycles: bool = False,
    ) -> None:
        self.cells: list[Fact] = []
        self._has_outer_roots = has_outer_roots and not breaks_cycles
        self._breaks_cycles = breaks_cycles
        self._location = location
        self._parsed = parsed
        self._new_predicates = new_predicates
        self._new_variables = (f"?/{number}" for number in count())
        self._paths = PathTranslator(location, self._new_variables, new_predicates, self._may_select_roots)
        self._expressions: dict[tree.Expression, RuleExpression] = {}
        self._tables: dict[int, list[tuple[Mapping[str, str], frozenset[str]]]] = {}
        self._totals: dict[int, list[tuple[Total, list[str]]]] = {}
        self._member_clauses: list[Clause] = []
        query = parsed.syntax_tree
        self._binder_counts = _count_binders(query.where)
        assert query.construct_template is not None
        # A blank node of the template is never one of the WHERE clause, even with the same label.
        labels = [name for name in tree.variables_in_scope(query.construct_template) if _is_blank_node(name)]
        nodes = {label: f"?{label}/new" for label in labels}
        templates = self._translate_group(query.construct_template, _WHOLE_RULE._replace(shared=nodes))
        self.head = tuple(item for item in templates[0].items if isinstance(item, Atom))
        self._new_nodes = list(dict.fromkeys(term for atom in self.head for term in atom if term in nodes.values()))

    def translate(self) -> list[Clause]:
        """Return the rule's clauses.

        Raises:
            InvalidRuleError, TooManyBranchesError: The rule cannot be evaluated.
        """
        clauses = []
        for branch in self._translate_group(self._parsed.syntax_tree.where, _WHOLE_RULE):
            variables = [_WHOLE_RULE.get_variable(name) for name in branch.names if not _is_blank_node(name)]
            head = tuple(atom for atom in self.head if list_variables([atom]) <= {*variables, *self._new_nodes})
            nodes = {node: number for number, node in enumerate(self._new_nodes) if node in list_variables(head)}
            node_items = build_node_items(SparqlTextRewriter(self._parsed).text(), nodes, variables) if nodes else ()
            bodies = self._paths.complete(branch.items) if head else []
            clauses += [Clause(self._location, head, resolve_own_negations(head, body) + node_items) for body in bodies]
        clauses += self._member_clauses + self._paths.clauses
        return [replace(clause, breaks_cycles=self._breaks_cycles) for clause in clauses]

    def _read_term(self, node: tree.SubjectOrObject, scope: _Scope, offset: int) -> str:
        if isinstance(node, tree.TripleTerm):
            raise InvalidRuleError(offset, "a rule cannot look inside a triple term; use a trigger")
        return scope.get_variable(node) if isinstance(node, str) else read_constant(node)

    # --- graph patterns ---------------------------------------------------------------------------------------------

    def _translate_group(self, group: tree.GroupGraphPattern, scope: _Scope) -> list[_Branch]:
        # A FILTER applies to its whole group, wherever it stands (SPARQL 1.1 Query, 5.2.2).
        return self._add_conditions(self._translate_without_filters(group, scope), _list_filters(group), scope)

    def _translate_without_filters(self, group: tree.GroupGraphPattern, scope: _Scope) -> list[_Branch]:
        branches = [_Branch()]
        in_scope: set[str] = set()
        for element in group.elements:
            match element:
                case tree.TriplesBlock(triples):
                    for triple in triples:
                        branches = _join(branches, self._translate_triple(triple, scope, element.start_offset))
                case tree.UnionPattern(groups):
                    sides = [self._translate_group(each, scope) for each in groups]
                    branches = _join(branches, [each.mark(str(at)) for at, side in enumerate(sides) for each in side])
                case tree.OptionalPattern(inner):
                    branches = self._add_optional(branches, inner, scope)
                case tree.SubSelect(select):
                    branches = _join(branches, self._translate_select(select, scope))
                case tree.Values():
                    branches = _join(branches, self._translate_values(element, scope))
                case tree.Bind():
                    branches = [new for branch in branches for new in self._add_binding(branch, element, scope)]
                case tree.Minus(inner):
                    branches = [self._add_minus(branch, in_scope, inner, scope) for branch in branches]
            in_scope |= tree.variables_in_scope(element)
            check_branch_count(len(branches))
        return branches

    def _add_optional(self, branches: list[_Branch], group: tree.GroupGraphPattern, scope: _Scope) -> list[_Branch]:
        """Return the left join of some branches with a group, whose filters see both (SPARQL 1.1 Query, 18.2.2.6)."""
        filters = _list_filters(group)
        extended = self._add_conditions(_join(branches, self._translate_without_filters(group, scope)), filters, scope)
        for branch in branches:
            inner_scope = self._enter(group, branch, scope)._replace(substituted=scope.substituted)
            sides = _join([_Branch((), branch.names)], self._translate_without_filters(group, inner_scope))
            test = self._build_exists(group, self._add_conditions(sides, filters, inner_scope), inner_scope, FALSE)
            extended.append(_Branch((*branch.items, test), branch.names))
        return extended

    def _translate_triple(self, triple: tree.Triple, scope: _Scope, offset: int) -> list[_Branch]:
        subject, object_ = self._read_term(triple[0], scope, offset), self._read_term(triple[2], scope, offset)
        names = frozenset(tree.variables_of_triple(triple))
        match triple[1]:
            case tree.PredicatePath(str(name)):
                return [_Branch((Atom(subject, scope.get_variable(name), object_),), names)]
            case path:
                return [_Branch(draft, names) for draft in self._paths.translate(subject, path, object_)]

    def _translate_values(self, values: tree.Values, scope: _Scope) -> list[_Branch]:
        """Translate VALUES into patterns that link a row to its cells, so that it is joined like any data."""
        if values.start_offset not in self._tables:
            self._tables[values.start_offset] = self._store_cells(values)
        branches = []
        for predicates, names in self._tables[values.start_offset]:
            row = next(self._new_variables)
            atoms = tuple(Atom(row, predicates[name], scope.get_variable(name)) for name in sorted(names))
            branches.append(_Branch(atoms, names).mark(row if atoms else UNBOUND))
        return branches

    def _store_cells(self, values: tree.Values) -> list[tuple[Mapping[str, str], frozenset[str]]]:
        """Add the cells of VALUES to `cells`. For each set of defined columns, return their predicates and that set."""
        if values.rows is None:
            reason = f"VALUES can have at most {tree.MAX_STORED_VALUES_ROWS} rows in a rule; load the rows as data"
            raise InvalidRuleError(values.start_offset, reason)
        tables: dict[frozenset[str], dict[str, str]] = defaultdict(dict)
        for number, row in enumerate(values.rows):
            predicates = tables[frozenset(row)]
            for name, node in row.items():
                if name not in predicates:
                    predicates[name] = next(self._new_predicates)
                self.cells.append(
                    (str(number), predicates[name], self._read_term(node, _WHOLE_RULE, values.start_offset))
                )
        return [(predicates, names) for names, predicates in tables.items()]

    def _add_minus(self, branch: _Branch, in_scope: set[str], group: tree.GroupGraphPattern, scope: _Scope) -> _Branch:
        """Subtract a group from a branch. `in_scope` has the variables that are written before the MINUS."""
        inner_scope = self._enter(group, branch, scope)._replace(substituted=scope.substituted)
        # MINUS removes nothing unless both sides bind a variable that both have (SPARQL 1.1 Query, 18.5). Inside an
        # EXISTS, an outer variable is bound everywhere, as in a query (`workarounds.minus`).
        names = in_scope & tree.variables_in_scope(group) & (branch.names | scope.substituted)
        sides = [side for side in self._translate_group(group, inner_scope) if names & (side.names | scope.substituted)]
        if not sides:
            return branch
        return _Branch((*branch.items, self._build_exists(group, sides, inner_scope, FALSE)), branch.names)

    # --- sub-SELECTs ------------------------------------------------------------------------------------------------

    def _translate_select(self, select: tree.Select, scope: _Scope) -> list[_Branch]:
        returned = {name for name in tree.variables_in_scope(select) if not _is_blank_node(name)}
        _check_outer_variables(select, scope.substituted)
        shared = {name: scope.get_variable(name) for name in returned}
        inner_scope = _Scope(f"/{select.where.start_offset}", shared, frozenset(), scope.context)
        if select.has_grouping:
            parts = self._read_groups(select, inner_scope)
        else:
            parts = [(branch, inner_scope) for branch in self._translate_group(select.where, inner_scope)]
        results = []
        for first_branch, own_scope in parts:
            branches = self._add_conditions([first_branch], select.having, own_scope)
            for column in select.columns:
                if column.expression is not None:
                    bind = tree.Bind(column.expression, column.variable)
                    branches = [new for branch in branches for new in self._add_binding(branch, bind, own_scope)]
            for items, names in branches:
                if select.distinct:
                    results.append(_Branch(drop_multiplicities(items), names & returned).mark(_spell(names & returned)))
                else:
                    hidden = map(own_scope.get_variable, sorted(names - returned))
                    results.append(_Branch(items, names & returned).mark(*hidden))
        return results

    def _read_groups(self, select: tree.Select, scope: _Scope) -> list[tuple[_Branch, _Scope]]:
        """Return the branches whose solutions are the groups of a sub-SELECT, each with its aggregates."""
        calls = [
            part for each in select.expressions_outside_where for part in each.subexpressions() if _is_aggregate(part)
        ]
        if id(select) not in self._totals:
            self._totals[id(select)] = self._define_totals(select, calls)
        parts = []
        for number, (total, names) in enumerate(self._totals[id(select)]):
            keys = list(map(scope.get_variable, names))
            values = [next(self._new_variables) for _ in total.aggregates]
            items = build_reading_items(total, build_group_atoms(total, keys, values, next(self._new_variables)))
            branch = _Branch(items, frozenset(names)).mark(str(number))
            parts.append((branch, scope._replace(aggregates=dict(zip(calls, values, strict=False)))))
        if not select.has_group_by:  # then no members are a group too (SPARQL 1.1 Query, 18.5.1)
            test = self._build_exists(select.where, [branch], _WHOLE_RULE, FALSE)
            values = [compute_aggregate(aggregate, []) for aggregate in total.aggregates]
            parts.append((_Branch((test,)), scope._replace(aggregates=dict(zip(calls, values, strict=True)))))
        return parts

    def _define_totals(self, select: tree.Select, calls: Sequence[tree.FunctionCall]) -> list[tuple[Total, list[str]]]:
        """Add the clauses for the members of a sub-SELECT. Return a total for each set of keys that members bind."""
        branches = self._translate_group(select.where, _WHOLE_RULE)
        key_names = []
        for number, key in enumerate(select.group_by):
            column = key if isinstance(key, tree.Column) else tree.Column(f"/key{number}", key, -1, -1)
            key_names.append(column.variable)
            if column.expression is not None:
                bind = tree.Bind(column.expression, column.variable)
                branches = [new for branch in branches for new in self._add_binding(branch, bind, _WHOLE_RULE)]
        # The first key is the resource that a group is about (`recursions.py`).
        subjects = {atom.subject for atom in self.head}
        key_names = sorted(dict.fromkeys(key_names), key=lambda name: _WHOLE_RULE.get_variable(name) not in subjects)
        totals: dict[tuple[str, ...], Total] = {}
        for branch in branches:
            names = tuple(name for name in key_names if name in branch.names)
            if names not in totals:
                functions = [(call.name, call.distinct) for call in calls] or [("COUNT", False)]
                aggregates = tuple(Aggregate(*function, next(self._new_predicates)) for function in functions)
                key_predicates = tuple(next(self._new_predicates) for _ in names if len(names) > 1)
                totals[names] = Total(aggregates, key_predicates, next(self._new_predicates))
            self._add_member_clauses(totals[names], names, calls, branch)
        return [(total, list(names)) for names, total in totals.items()]

    def _add_member_clauses(
        self, total: Total, key_names: Sequence[str], calls: Sequence[tree.FunctionCall], branch: _Branch
    ) -> None:
        keys = tuple(map(_WHOLE_RULE.get_variable, key_names))
        multiplicities = [term for item in branch.items if isinstance(item, Multiplicity) for term in item.terms]
        variables = map(_WHOLE_RULE.get_variable, sorted(branch.names.difference(key_names)))
        identity = (_spell(branch.names), *variables, *multiplicities)
        draft, arguments = branch.items, []
        for call in calls:
            items, argument = self._translate_argument(call, branch)
            draft += items
            arguments.append(argument)
        membership = Membership(total, keys, identity, tuple(arguments or [TRUE]))
        values = [next(self._new_variables) for _ in total.aggregates]
        head = build_group_atoms(total, keys, values, next(self._new_variables))
        for items in self._paths.complete(draft):
            self._member_clauses.append(Clause(self._location, head, items, membership=membership))

    def _translate_argument(self, call: tree.FunctionCall, branch: _Branch) -> tuple[Draft, str]:
        """Return the term that has a member's value for an aggregate, and the items that compute it."""
        value = next(self._new_variables)
        match call.arguments:
            case [] if call.distinct:
                names = sorted(name for name in branch.names if not _is_blank_node(name))
                terms = (_spell(names), *map(_WHOLE_RULE.get_variable, names))
                return (Pack(terms, value, separator="\r"),), value  # it will be packed again
            case []:
                return (), TRUE
            case [tree.Variable(name)]:
                return (), _WHOLE_RULE.get_variable(name) if name in branch.names else UNBOUND
        tests, function, terms = self._translate_expression(call.arguments[0], branch, _WHOLE_RULE, is_condition=False)
        return (*tests, Compute(function, terms, value, may_fail=True)), value

    # --- expressions ------------------------------------------------------------------------------------------------

    def _add_binding(self, branch: _Branch, bind: tree.Bind, scope: _Scope) -> list[_Branch]:
        if bind.variable in scope.substituted:
            reason = f"?{bind.variable} has a value outside the EXISTS already; bind another variable, and compare both"
            raise InvalidRuleError(bind.expression.start_offset, reason)
        target, names = scope.get_variable(bind.variable), branch.names | {bind.variable}
        if isinstance(bind.expression, tree.Term):
            return [_Branch((*branch.items, Same((target, read_constant(bind.expression.constant)))), names)]
        # Only expressions and the template can read such a variable, so it may be `UNBOUND`.
        has_one_binder = self._binder_counts[bind.variable] <= 1
        if has_one_binder and bind.expression in scope.aggregates:
            return [_Branch((*branch.items, Same((target, scope.aggregates[bind.expression]))), names)]
        tests, expression, arguments = self._translate_expression(bind.expression, branch, scope, is_condition=False)
        items = (*branch.items, *tests)
        if has_one_binder:
            return [_Branch((*items, Compute(expression, arguments, target, may_fail=True)), names)]
        return [
            _Branch((*items, Compute(expression, arguments, target, may_fail=False)), names),
            _Branch((*items, Compute(expression, arguments, UNBOUND, may_fail=True)), branch.names),
        ]

    def _add_conditions(
        self, branches: list[_Branch], conditions: Sequence[tree.Expression], scope: _Scope
    ) -> list[_Branch]:
        for condition in (conjunct for each in conditions for conjunct in each.conjuncts()):
            branches = [new for branch in branches for new in self._add_condition(branch, condition, scope)]
            check_branch_count(len(branches))
        return branches

    def _add_condition(self, branch: _Branch, condition: tree.Expression, scope: _Scope) -> list[_Branch]:
        match condition:
            case tree.Exists(group, is_negated=False):
                # This is a join, and no negation. So a recursion may pass through it.
                inner_scope = self._enter(group, branch, scope)
                alternatives = self._complete(self._translate_group(group, inner_scope), inner_scope)
                return [_Branch(branch.items + items, branch.names) for items in alternatives]
            case tree.Exists(group) | tree.UnaryOperation("!", tree.Exists(group, is_negated=False)):
                items: Draft = (self._translate_exists(group, branch, scope, FALSE),)
            case _:
                tests, expression, arguments = self._translate_expression(condition, branch, scope, is_condition=True)
                items = (*tests, Compute(expression, arguments, TRUE, may_fail=False))
        return [_Branch(branch.items + items, branch.names)]

    def _translate_expression(
        self, expression: tree.Expression, branch: _Branch, scope: _Scope, *, is_condition: bool
    ) -> tuple[list[Exists], RuleExpression, tuple[str, ...]]:
        """Return an item for each EXISTS in an expression, the rest as a function, and that function's arguments."""
        parts = list(_iter_parts(expression))
        names = sorted({part.name for part in parts if isinstance(part, tree.Variable)})
        visible = branch.names | scope.substituted
        arguments = [scope.get_variable(name) if name in visible else UNBOUND for name in names]
        rewriter = SparqlTextRewriter(self._parsed)
        new_names = unused_variable_names("part", names)
        tests = []
        for part in parts:
            if part in scope.aggregates:
                names.append(next(new_names))
                arguments.append(scope.aggregates[part])
                rewriter.replace_expression(part, f"?{names[-1]}")
            elif isinstance(part, tree.Exists):
                names.append(next(new_names))
                arguments.append(next(self._new_variables))
                tests.append(self._translate_exists(part.group_pattern, branch, scope, arguments[-1]))
                rewriter.replace_expression(part, f"!?{names[-1]}" if part.is_negated else f"?{names[-1]}")
            elif isinstance(part, tree.FunctionCall) and part.name == _DISTANCE and find_spec("shapely") is None:
                raise InvalidRuleError(part.start_offset, describe_missing_extra("a distance in a rule", "geo"))
        if expression not in self._expressions:
            base_declaration = f"BASE <{self._parsed.prologue.base_iri}>"
            function = RuleExpression(rewriter.text_of(expression), names, base_declaration, is_condition=is_condition)
            try:
                function.evaluate_in_oxigraph([(UNBOUND,) * len(names)])
            except (RuntimeError, SyntaxError, ValueError) as error:
                raise InvalidRuleError(expression.start_offset, str(error)) from error
            self._expressions[expression] = function
        return tests, self._expressions[expression], tuple(arguments)

    def _translate_exists(self, group: tree.GroupGraphPattern, branch: _Branch, scope: _Scope, target: str) -> Exists:
        inner_scope = self._enter(group, branch, scope)
        return self._build_exists(group, self._translate_group(group, inner_scope), inner_scope, target)

    def _enter(self, group: tree.GroupGraphPattern, branch: _Branch, scope: _Scope) -> _Scope:
        """Return the scope of an EXISTS that is evaluated for the solutions of a branch."""
        visible = branch.names | scope.substituted
        context = scope.context + branch.items
        return _Scope(f"/{group.start_offset}", {name: scope.get_variable(name) for name in visible}, visible, context)

    def _may_select_roots(self, atom: Atom) -> bool:
        """Check that an outer pattern is unlikely to follow from the rule's results, as it must to select roots.

        Otherwise the roots of a negated path would close a cycle through the negation, which the rule itself lacks.
        """
        # With the same subject and predicate, a schema can make the one a superclass of the other.
        return is_auxiliary(atom.predicate) or (
            self._has_outer_roots
            and not any(atom[:2] == each[:2] or can_unify(atom.to_lookup(), each.to_lookup()) for each in self.head)
        )

    def _complete(self, branches: Sequence[_Branch], scope: _Scope) -> list[tuple[Item, ...]]:
        return [items for branch in branches for items in self._paths.complete(branch.items, scope.context)]

    def _build_exists(
        self, group: tree.GroupGraphPattern, branches: Sequence[_Branch], scope: _Scope, target: str
    ) -> Exists:
        alternatives = self._complete(branches, scope)
        arguments = set().union(*map(list_variables, alternatives)).intersection(scope.shared.values())
        tokens = []
        for offset, text in zip(self._parsed.token_start_offsets, self._parsed.normalized_token_texts, strict=True):
            if group.start_offset <= offset < group.end_offset:
                is_argument = is_variable(text) and scope.shared.get(text[1:]) in arguments
                tokens.append(scope.shared[text[1:]] if is_argument else text)
        return Exists(tuple(alternatives), tuple(sorted(arguments)), target, tuple(tokens))


def _join(left: Sequence[_Branch], right: Sequence[_Branch]) -> list[_Branch]:
    check_branch_count(len(left) * len(right))
    return [_Branch(one.items + other.items, one.names | other.names) for one in left for other in right]


def _count_binders(where: tree.GroupGraphPattern) -> Counter[str]:
    """Count the elements that can bind each variable, also inside EXISTS and MINUS."""
    binders = [node for node in tree.walk(where) if isinstance(node, tree.TriplesBlock | tree.Values | tree.Bind)]
    counts = Counter(name for node in binders for name in tree.variables_in_scope(node))
    for select in (node for node in tree.walk(where) if isinstance(node, tree.Select)):
        counts.update(each.variable for each in select.columns_and_named_group_keys if each.expression is not None)
    return counts


def _list_filters(group: tree.GroupGraphPattern) -> list[tree.Expression]:
    return [element.expression for element in group.elements if isinstance(element, tree.Filter)]


def _is_blank_node(name: str) -> bool:
    return name.startswith("_:")


def _is_aggregate(expression: tree.Expression) -> TypeGuard[tree.FunctionCall]:
    return isinstance(expression, tree.FunctionCall) and expression.name in tree.AGGREGATES


def _iter_parts(expression: tree.Expression) -> Iterator[tree.Expression]:
    """Yield the subexpressions and then the expression itself, without the arguments of aggregates."""
    for child in () if _is_aggregate(expression) else expression.children:
        yield from _iter_parts(child)
    yield expression


def _spell(names: Iterable[str]) -> str:
    """Return a constant that tells one set of variables from any other."""
    return f"({' '.join(sorted(names))})"


def _check_outer_variables(select: tree.Select, outer_names: frozenset[str]) -> None:
    """Refuse a sub-SELECT within an EXISTS if it uses an outer variable other than by returning it."""
    returned = tree.variables_in_scope(select) - {each.variable for each in select.columns if each.expression}
    nodes = list(tree.walk(select))
    names = {node.name for node in nodes if isinstance(node, tree.Variable)}.union(*map(tree.variables_in_scope, nodes))
    for name in sorted(outer_names & names - returned):
        reason = f"?{name} has a value outside the EXISTS; return it from this sub-SELECT, or use another name here"
        raise InvalidRuleError(select.where.start_offset, reason)
