"""The translation of a rule's syntax tree into clauses.

Theory of operation. In SPARQL, the meaning of a FILTER, a BIND or a MINUS depends on which variables have a value at
its place. The translation settles that once. It multiplies a WHERE clause out into *branches*, each of which binds a
fixed set of variables: one for each side of a UNION, and for each set of columns that VALUES leaves undefined. A
variable that an expression cannot see is replaced with `UNBOUND`, and the variables that are local to an EXISTS or a
MINUS get names of their own. After that, the order of a branch's items does not matter.

A BIND has no value if its expression fails. If a pattern can bind the same variable, that case is a branch of its own.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from importlib.util import find_spec
from itertools import count
from typing import NamedTuple

from triplewire.broker.runtime.extras import describe_missing_extra
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.geometry.engine import NAMESPACE as GEOSPARQL_FUNCTIONS
from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter, unused_variable_names

from .clauses import Atom, Clause, Compute, Exists, Item, Same, can_unify, is_variable, list_variables
from .expressions import FALSE, TRUE, RuleExpression, read_constant
from .facts import UNBOUND, Fact, is_auxiliary
from .paths import Draft, PathTranslator, check_branch_count

_DISTANCE = f"<{GEOSPARQL_FUNCTIONS}distance>"


class InvalidRuleError(Exception):
    """A valid query that is not a valid rule. The arguments are the offset in its text, and the reason."""


class _Branch(NamedTuple):
    """One alternative of a group. `names` has the variables that it binds, as the rule spells them."""

    items: Draft = ()
    names: frozenset[str] = frozenset()


class _Scope(NamedTuple):
    """The WHERE clause itself, or the pattern of an EXISTS or a MINUS.

    Attributes:
        suffix: Follows the names of the scope's own variables.
        shared: The variables for the names that are bound outside the scope.
        substituted: Those of the shared names that expressions can see, because an EXISTS has fixed their values.
        context: Items that hold wherever the scope is evaluated.
    """

    suffix: str
    shared: Mapping[str, str]
    substituted: frozenset[str]
    context: Draft

    def get_variable(self, name: str) -> str:
        return self.shared.get(name) or f"?{name}{self.suffix}"


_WHOLE_RULE = _Scope("", {}, frozenset(), ())


class RuleTranslator:
    """The translation of one rule, which `rules` has checked. `new_predicates` are unused auxiliary predicates.

    With `has_outer_roots`, the patterns around a negation can select the roots of its paths, which saves pairs.

    Attributes:
        head: The rule's template.
        cells: The auxiliary facts for its VALUES blocks, once `translate` has returned.
    """

    def __init__(
        self, location: str, parsed: ParsedSparql[tree.Select], new_predicates: Iterator[str], *, has_outer_roots: bool
    ) -> None:
        self.cells: list[Fact] = []
        self._has_outer_roots = has_outer_roots
        self._location = location
        self._parsed = parsed
        self._new_predicates = new_predicates
        self._new_variables = (f"?/{number}" for number in count())
        self._paths = PathTranslator(location, self._new_variables, new_predicates, self._may_select_roots)
        self._expressions: dict[tree.Expression, RuleExpression] = {}
        self._tables: dict[int, list[tuple[Mapping[str, str], frozenset[str]]]] = {}
        query = parsed.syntax_tree
        self._binder_counts = _count_binders(query.where)
        assert query.construct_template is not None
        templates = self._translate_group(query.construct_template, _WHOLE_RULE)
        self.head = tuple(item for item in templates[0].items if isinstance(item, Atom))

    def translate(self) -> list[Clause]:
        """Return the rule's clauses.

        Raises:
            InvalidRuleError, TooManyBranchesError: The rule cannot be evaluated.
        """
        clauses = []
        for branch in self._translate_group(self._parsed.syntax_tree.where, _WHOLE_RULE):
            variables = set(map(_WHOLE_RULE.get_variable, branch.names))
            if head := tuple(atom for atom in self.head if list_variables([atom]) <= variables):
                clauses += [Clause(self._location, head, items) for items in self._paths.complete(branch.items)]
        return clauses + self._paths.clauses

    def _read_term(self, node: tree.SubjectOrObject, scope: _Scope, offset: int) -> str:
        if isinstance(node, tree.TripleTerm):
            raise InvalidRuleError(offset, "a rule cannot look inside a triple term; use a trigger")
        return scope.get_variable(node) if isinstance(node, str) else read_constant(node)

    # --- graph patterns ---------------------------------------------------------------------------------------------

    def _translate_group(self, group: tree.GroupGraphPattern, scope: _Scope) -> list[_Branch]:
        branches = [_Branch()]
        conditions: list[tree.Expression] = []
        in_scope: set[str] = set()
        for element in group.elements:
            match element:
                case tree.TriplesBlock(triples):
                    for triple in triples:
                        branches = _join(branches, self._translate_triple(triple, scope, element.start_offset))
                case tree.UnionPattern(groups):
                    sides = [branch for each in groups for branch in self._translate_group(each, scope)]
                    branches = _join(branches, sides)
                case tree.Values():
                    branches = _join(branches, self._translate_values(element, scope))
                case tree.Bind():
                    branches = [new for branch in branches for new in self._add_binding(branch, element, scope)]
                case tree.Minus(inner):
                    branches = [self._add_minus(branch, in_scope, inner, scope) for branch in branches]
                case tree.Filter(expression):
                    conditions += expression.conjuncts()
            in_scope |= tree.variables_in_scope(element)
            check_branch_count(len(branches))
        # A FILTER applies to its whole group, wherever it stands (SPARQL 1.1 Query, 5.2.2).
        for condition in conditions:
            branches = [new for branch in branches for new in self._add_condition(branch, condition, scope)]
            check_branch_count(len(branches))
        return branches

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
            branches.append(_Branch(atoms, names))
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

    # --- expressions ------------------------------------------------------------------------------------------------

    def _add_binding(self, branch: _Branch, bind: tree.Bind, scope: _Scope) -> list[_Branch]:
        if bind.variable in scope.substituted:
            reason = f"?{bind.variable} has a value outside the EXISTS already; bind another variable, and compare both"
            raise InvalidRuleError(bind.expression.start_offset, reason)
        target, names = scope.get_variable(bind.variable), branch.names | {bind.variable}
        if isinstance(bind.expression, tree.Term):
            return [_Branch((*branch.items, Same((target, read_constant(bind.expression.constant)))), names)]
        tests, expression, arguments = self._translate_expression(bind.expression, branch, scope, is_condition=False)
        items = (*branch.items, *tests)
        if self._binder_counts[bind.variable] == 1:  # only expressions and the template can read the variable
            return [_Branch((*items, Compute(expression, arguments, target, may_fail=True)), names)]
        return [
            _Branch((*items, Compute(expression, arguments, target, may_fail=False)), names),
            _Branch((*items, Compute(expression, arguments, UNBOUND, may_fail=True)), branch.names),
        ]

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
        names = sorted(expression.variables)
        visible = branch.names | scope.substituted
        arguments = [scope.get_variable(name) if name in visible else UNBOUND for name in names]
        rewriter = SparqlTextRewriter(self._parsed)
        new_names = unused_variable_names("exists", names)
        tests = []
        for part in expression.subexpressions():
            if isinstance(part, tree.Exists):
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
    return Counter(name for node in binders for name in tree.variables_in_scope(node))
