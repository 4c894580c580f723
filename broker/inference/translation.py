"""The translation of a rule's syntax tree into clauses.

Theory of operation. In SPARQL, the meaning of a FILTER, a BIND or a MINUS depends on which variables have a value at
its place. The translation settles that once. It multiplies a WHERE clause out into *branches*, each of which binds a
fixed set of variables: one for each side of a UNION, and for each set of columns that VALUES leaves undefined. A
variable that an expression cannot see is replaced with `UNBOUND`, and the variables that are local to an EXISTS or a
MINUS get names of their own. After that, the order of a branch's items does not matter.

An OPTIONAL has the branches of its pattern, and one in which that pattern is negated.

A BIND has no value if its expression fails. If a pattern can bind the same variable, that case is a branch of its own.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from importlib.util import find_spec
from itertools import count

from triplewire.broker.runtime.extras import describe_missing_extra
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.geometry.engine import NAMESPACE as GEOSPARQL_FUNCTIONS
from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter, unused_variable_names

from .branches import WHOLE_RULE, Branch, InvalidRuleError, Scope, is_aggregate, is_blank_node
from .clauses import (
    Atom,
    Clause,
    Compute,
    Exists,
    Item,
    Same,
    can_unify,
    is_variable,
    list_variables,
)
from .defaults import resolve_own_negations
from .expressions import FALSE, TRUE, Function, RuleExpression, read_constant
from .facts import UNBOUND, Fact, is_auxiliary
from .new_nodes import NEW_TERM_FUNCTIONS, build_new_term, build_node_items
from .paths import Draft, PathTranslator, check_branch_count
from .sub_selects import SelectTranslator

_DISTANCE = f"<{GEOSPARQL_FUNCTIONS}distance>"


class RuleTranslator:
    """The translation of one rule, which `rules` has checked. `new_predicates` are unused auxiliary predicates.

    With `has_outer_roots`, the patterns around a negation can select the roots of its paths, which saves pairs. With
    `breaks_cycles`, the rule's negations and totals read only asserted triples if they lie on a cycle (`defaults.py`).
    `tests` has functions of one variable, by their IRI, whose call can be a whole FILTER.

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
        tests: Mapping[str, Function] | None = None,
    ) -> None:
        self._tests = tests or {}
        self.cells: list[Fact] = []
        self._has_outer_roots = has_outer_roots and not breaks_cycles
        self._breaks_cycles = breaks_cycles
        self.location = location
        self._parsed = parsed
        self.new_predicates = new_predicates
        self.new_variables: Iterator[str] = (f"?/{number}" for number in count())
        self.paths = PathTranslator(location, self.new_variables, new_predicates, self._may_select_roots)
        self._expressions: dict[tree.Expression, RuleExpression] = {}
        self._tables: dict[int, list[tuple[Mapping[str, str], frozenset[str]]]] = {}
        self._selects = SelectTranslator(self)
        query = parsed.syntax_tree
        self._binder_counts = _count_binders(query.where)
        assert query.construct_template is not None
        # A blank node of the template is never one of the WHERE clause, even with the same label.
        labels = [name for name in tree.variables_in_scope(query.construct_template) if is_blank_node(name)]
        nodes = {label: f"?{label}/new" for label in labels}
        templates = self.translate_group(query.construct_template, WHOLE_RULE._replace(shared=nodes))
        self.head = tuple(item for item in templates[0].items if isinstance(item, Atom))
        self._new_nodes = list(dict.fromkeys(term for atom in self.head for term in atom if term in nodes.values()))

    def translate(self) -> list[Clause]:
        """Return the rule's clauses.

        Raises:
            InvalidRuleError, TooManyBranchesError: The rule cannot be evaluated.
        """
        clauses = []
        for branch in self.translate_group(self._parsed.syntax_tree.where, WHOLE_RULE):
            variables = [WHOLE_RULE.get_variable(name) for name in branch.names if not is_blank_node(name)]
            head = tuple(atom for atom in self.head if list_variables([atom]) <= {*variables, *self._new_nodes})
            nodes = {node: number for number, node in enumerate(self._new_nodes) if node in list_variables(head)}
            node_items = build_node_items(SparqlTextRewriter(self._parsed).text(), nodes, variables) if nodes else ()
            bodies = self.paths.complete(branch.items) if head else []
            clauses += [Clause(self.location, head, resolve_own_negations(head, body) + node_items) for body in bodies]
        clauses += self._selects.clauses + self.paths.clauses
        return [replace(clause, breaks_cycles=self._breaks_cycles) for clause in clauses]

    def _read_term(self, node: tree.SubjectOrObject, scope: Scope, offset: int) -> str:
        if isinstance(node, tree.TripleTerm):
            raise InvalidRuleError(offset, "a rule cannot look inside a triple term; use a trigger")
        return scope.get_variable(node) if isinstance(node, str) else read_constant(node)

    # --- graph patterns ---------------------------------------------------------------------------------------------

    def translate_group(self, group: tree.GroupGraphPattern, scope: Scope) -> list[Branch]:
        """Implement `PatternTranslator`."""
        # A FILTER applies to its whole group, wherever it stands (SPARQL 1.1 Query, 5.2.2).
        return self.add_conditions(self._translate_without_filters(group, scope), _list_filters(group), scope)

    def _translate_without_filters(self, group: tree.GroupGraphPattern, scope: Scope) -> list[Branch]:
        branches = [Branch()]
        in_scope: set[str] = set()
        for element in group.elements:
            match element:
                case tree.TriplesBlock(triples):
                    for triple in triples:
                        branches = _join(branches, self._translate_triple(triple, scope, element.start_offset))
                case tree.UnionPattern(groups):
                    sides = [self.translate_group(each, scope) for each in groups]
                    branches = _join(branches, [each.mark(str(at)) for at, side in enumerate(sides) for each in side])
                case tree.OptionalPattern(inner):
                    branches = self._add_optional(branches, inner, scope)
                case tree.SubSelect(select):
                    branches = _join(branches, self._selects.translate(select, scope))
                case tree.Values():
                    branches = _join(branches, self._translate_values(element, scope))
                case tree.Bind():
                    branches = [new for branch in branches for new in self.add_binding(branch, element, scope)]
                case tree.Minus(inner):
                    branches = [self._add_minus(branch, in_scope, inner, scope) for branch in branches]
            in_scope |= tree.variables_in_scope(element)
            check_branch_count(len(branches))
        return branches

    def _add_optional(self, branches: list[Branch], group: tree.GroupGraphPattern, scope: Scope) -> list[Branch]:
        """Return the left join of some branches with a group, whose filters see both (SPARQL 1.1 Query, 18.2.2.6)."""
        filters = _list_filters(group)
        extended = self.add_conditions(_join(branches, self._translate_without_filters(group, scope)), filters, scope)
        for branch in branches:
            inner_scope = self._enter(group, branch, scope)._replace(substituted=scope.substituted)
            sides = _join([Branch((), branch.names)], self._translate_without_filters(group, inner_scope))
            test = self.build_exists(group, self.add_conditions(sides, filters, inner_scope), inner_scope, FALSE)
            extended.append(Branch((*branch.items, test), branch.names))
        return extended

    def _translate_triple(self, triple: tree.Triple, scope: Scope, offset: int) -> list[Branch]:
        subject, object_ = self._read_term(triple[0], scope, offset), self._read_term(triple[2], scope, offset)
        names = frozenset(tree.variables_of_triple(triple))
        match triple[1]:
            case tree.PredicatePath(str(name)):
                return [Branch((Atom(subject, scope.get_variable(name), object_),), names)]
            case path:
                return [Branch(draft, names) for draft in self.paths.translate(subject, path, object_)]

    def _translate_values(self, values: tree.Values, scope: Scope) -> list[Branch]:
        """Translate VALUES into patterns that link a row to its cells, so that it is joined like any data."""
        if values.start_offset not in self._tables:
            self._tables[values.start_offset] = self._store_cells(values)
        branches = []
        for predicates, names in self._tables[values.start_offset]:
            row = next(self.new_variables)
            atoms = tuple(Atom(row, predicates[name], scope.get_variable(name)) for name in sorted(names))
            branches.append(Branch(atoms, names).mark(row if atoms else UNBOUND))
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
                    predicates[name] = next(self.new_predicates)
                self.cells.append(
                    (str(number), predicates[name], self._read_term(node, WHOLE_RULE, values.start_offset))
                )
        return [(predicates, names) for names, predicates in tables.items()]

    def _add_minus(self, branch: Branch, in_scope: set[str], group: tree.GroupGraphPattern, scope: Scope) -> Branch:
        """Subtract a group from a branch. `in_scope` has the variables that are written before the MINUS."""
        inner_scope = self._enter(group, branch, scope)._replace(substituted=scope.substituted)
        # MINUS removes nothing unless both sides bind a variable that both have (SPARQL 1.1 Query, 18.5). Inside an
        # EXISTS, an outer variable is bound everywhere, as in a query (`workarounds.minus`).
        names = in_scope & tree.variables_in_scope(group) & (branch.names | scope.substituted)
        sides = [side for side in self.translate_group(group, inner_scope) if names & (side.names | scope.substituted)]
        if not sides:
            return branch
        return Branch((*branch.items, self.build_exists(group, sides, inner_scope, FALSE)), branch.names)

    # --- expressions ------------------------------------------------------------------------------------------------

    def add_binding(self, branch: Branch, bind: tree.Bind, scope: Scope) -> list[Branch]:
        """Implement `PatternTranslator`."""
        if bind.variable in scope.substituted:
            reason = f"?{bind.variable} has a value outside the EXISTS already; bind another variable, and compare both"
            raise InvalidRuleError(bind.expression.start_offset, reason)
        target, names = scope.get_variable(bind.variable), branch.names | {bind.variable}
        if isinstance(bind.expression, tree.Term):
            return [Branch((*branch.items, Same((target, read_constant(bind.expression.constant)))), names)]
        # Only expressions and the template can read such a variable, so it may be `UNBOUND`.
        has_one_binder = self._binder_counts[bind.variable] <= 1
        if has_one_binder and bind.expression in scope.aggregates:
            return [Branch((*branch.items, Same((target, scope.aggregates[bind.expression]))), names)]
        tests, expression, arguments = self.translate_expression(bind.expression, branch, scope, is_condition=False)
        items = (*branch.items, *tests)
        if has_one_binder:
            return [Branch((*items, Compute(expression, arguments, target, may_fail=True)), names)]
        return [
            Branch((*items, Compute(expression, arguments, target, may_fail=False)), names),
            Branch((*items, Compute(expression, arguments, UNBOUND, may_fail=True)), branch.names),
        ]

    def add_conditions(
        self, branches: list[Branch], conditions: Sequence[tree.Expression], scope: Scope
    ) -> list[Branch]:
        """Implement `PatternTranslator`."""
        for condition in (conjunct for each in conditions for conjunct in each.conjuncts()):
            branches = [new for branch in branches for new in self._add_condition(branch, condition, scope)]
            check_branch_count(len(branches))
        return branches

    def _add_condition(self, branch: Branch, condition: tree.Expression, scope: Scope) -> list[Branch]:
        match condition:
            case tree.Exists(group, is_negated=False):
                # This is a join, and no negation. So a recursion may pass through it.
                inner_scope = self._enter(group, branch, scope)
                alternatives = self._complete(self.translate_group(group, inner_scope), inner_scope)
                return [Branch(branch.items + items, branch.names) for items in alternatives]
            case tree.Exists(group) | tree.UnaryOperation("!", tree.Exists(group, is_negated=False)):
                items: Draft = (self._translate_exists(group, branch, scope, FALSE),)
            case tree.FunctionCall(function, [tree.Variable(name)]) if function in self._tests:
                items = (Compute(self._tests[function], (scope.get_variable(name),), TRUE, may_fail=False),)
            case _:
                tests, expression, arguments = self.translate_expression(condition, branch, scope, is_condition=True)
                items = (*tests, Compute(expression, arguments, TRUE, may_fail=False))
        return [Branch(branch.items + items, branch.names)]

    def translate_expression(
        self, expression: tree.Expression, branch: Branch, scope: Scope, *, is_condition: bool
    ) -> tuple[list[Item], RuleExpression, tuple[str, ...]]:
        """Implement `PatternTranslator`."""
        parts = list(_iter_parts(expression))
        names = sorted({part.name for part in parts if isinstance(part, tree.Variable)})
        visible = branch.names | scope.substituted
        arguments = [scope.get_variable(name) if name in visible else UNBOUND for name in names]
        rewriter = SparqlTextRewriter(self._parsed)
        new_names = unused_variable_names("part", names)
        tests: list[Item] = []
        for part in parts:
            if part in scope.aggregates:
                names.append(next(new_names))
                arguments.append(scope.aggregates[part])
                rewriter.replace_expression(part, f"?{names[-1]}")
            elif isinstance(part, tree.Exists):
                names.append(next(new_names))
                arguments.append(next(self.new_variables))
                tests.append(self._translate_exists(part.group_pattern, branch, scope, arguments[-1]))
                rewriter.replace_expression(part, f"!?{names[-1]}" if part.is_negated else f"?{names[-1]}")
            elif isinstance(part, tree.FunctionCall) and part.name in NEW_TERM_FUNCTIONS:
                names.append(next(new_names))
                arguments.append(next(self.new_variables))
                tests.append(self._translate_new_term(part, map(scope.get_variable, visible), arguments[-1]))
                rewriter.replace_expression(part, f"?{names[-1]}")
            elif isinstance(part, tree.FunctionCall) and part.name == _DISTANCE and find_spec("shapely") is None:
                raise InvalidRuleError(part.start_offset, describe_missing_extra("a distance in a rule", "geo"))
        if expression not in self._expressions:
            base_iri = self._parsed.prologue.base_iri
            base_declaration = f"BASE <{base_iri}>" if base_iri else ""
            function = RuleExpression(rewriter.text_of(expression), names, base_declaration, is_condition=is_condition)
            try:
                function.evaluate_in_oxigraph([(UNBOUND,) * len(names)])
            except (RuntimeError, SyntaxError, ValueError) as error:
                raise InvalidRuleError(expression.start_offset, str(error)) from error
            self._expressions[expression] = function
        return tests, self._expressions[expression], tuple(arguments)

    def _translate_new_term(self, call: tree.FunctionCall, variables: Iterable[str], target: str) -> Compute:
        if call.arguments:
            raise InvalidRuleError(call.start_offset, "a rule cannot call BNODE() with an argument; leave that out")
        call_text = f"{SparqlTextRewriter(self._parsed).text()} {call.start_offset}"
        named_variables = [variable for variable in variables if not is_blank_node(variable[1:])]
        return build_new_term(call.name, call_text, named_variables, target)

    def _translate_exists(self, group: tree.GroupGraphPattern, branch: Branch, scope: Scope, target: str) -> Exists:
        inner_scope = self._enter(group, branch, scope)
        return self.build_exists(group, self.translate_group(group, inner_scope), inner_scope, target)

    def _enter(self, group: tree.GroupGraphPattern, branch: Branch, scope: Scope) -> Scope:
        """Return the scope of an EXISTS that is evaluated for the solutions of a branch."""
        visible = branch.names | scope.substituted
        context = scope.context + branch.items
        return Scope(f"/{group.start_offset}", {name: scope.get_variable(name) for name in visible}, visible, context)

    def _may_select_roots(self, atom: Atom) -> bool:
        """Check that an outer pattern is unlikely to follow from the rule's results, as it must to select roots.

        Otherwise the roots of a negated path would close a cycle through the negation, which the rule itself lacks.
        """
        # With the same subject and predicate, a schema can make the one a superclass of the other.
        return is_auxiliary(atom.predicate) or (
            self._has_outer_roots
            and not any(atom[:2] == each[:2] or can_unify(atom.to_lookup(), each.to_lookup()) for each in self.head)
        )

    def _complete(self, branches: Sequence[Branch], scope: Scope) -> list[tuple[Item, ...]]:
        return [items for branch in branches for items in self.paths.complete(branch.items, scope.context)]

    def build_exists(
        self, group: tree.GroupGraphPattern, branches: Sequence[Branch], scope: Scope, target: str
    ) -> Exists:
        """Implement `PatternTranslator`."""
        alternatives = self._complete(branches, scope)
        arguments = set().union(*map(list_variables, alternatives)).intersection(scope.shared.values())
        tokens = []
        for offset, text in zip(self._parsed.token_start_offsets, self._parsed.normalized_token_texts, strict=True):
            if group.start_offset <= offset < group.end_offset:
                is_argument = is_variable(text) and scope.shared.get(text[1:]) in arguments
                tokens.append(scope.shared[text[1:]] if is_argument else text)
        return Exists(tuple(alternatives), tuple(sorted(arguments)), target, tuple(tokens))


def _join(left: Sequence[Branch], right: Sequence[Branch]) -> list[Branch]:
    check_branch_count(len(left) * len(right))
    return [Branch(one.items + other.items, one.names | other.names) for one in left for other in right]


def _count_binders(where: tree.GroupGraphPattern) -> Counter[str]:
    """Count the elements that can bind each variable, also inside EXISTS and MINUS."""
    binders = [node for node in tree.walk(where) if isinstance(node, tree.TriplesBlock | tree.Values | tree.Bind)]
    counts = Counter(name for node in binders for name in tree.variables_in_scope(node))
    for select in (node for node in tree.walk(where) if isinstance(node, tree.Select)):
        counts.update(each.variable for each in select.columns_and_named_group_keys if each.expression is not None)
    return counts


def _list_filters(group: tree.GroupGraphPattern) -> list[tree.Expression]:
    return [element.expression for element in group.elements if isinstance(element, tree.Filter)]


def _iter_parts(expression: tree.Expression) -> Iterator[tree.Expression]:
    """Yield the subexpressions and then the expression itself, without the arguments of aggregates."""
    for child in () if is_aggregate(expression) else expression.children:
        yield from _iter_parts(child)
    yield expression
