"""The workarounds for columns: the order of `SELECT *`, columns that use earlier columns, and renamed group keys."""

from __future__ import annotations

from triplewire.broker.sparql.diagnosis import syntax_error
from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter, unused_variable_names
from triplewire.broker.sparql.tree import (
    AGGREGATES,
    VOLATILE_FUNCTIONS,
    Column,
    Expression,
    FunctionCall,
    PredicatePath,
    Select,
    TreeNode,
    TriplesBlock,
    Variable,
    list_alternatives,
    variables_in_scope,
    walk,
)

from .copies import OperandCopier
from .paths import needs_union_or_filter

# Columns that each use the one before twice would double in length each time. What other workarounds add to a column
# does not count, so that they cannot get a query refused.
_MAX_INLINED_EXPRESSION_CHARS = 20_000


def select_star_columns(parsed: ParsedSparql[Select]) -> list[str]:
    """List the variables that `*` stands for in the outermost query, in order of first appearance."""
    in_scope = variables_in_scope(parsed.syntax_tree.where)
    return [
        name for name in parsed.variable_names(parsed.syntax_tree.form_keyword_and_template_span[1]) if name in in_scope
    ]


def expand_select_star(parsed: ParsedSparql[Select], rewriter: SparqlTextRewriter) -> None:
    """Replace the outermost `SELECT *` by its variables.

    Oxigraph sorts them by name. The W3C's tests and SEPA's users expect them as they appear in the text.
    """
    select = parsed.syntax_tree
    if (
        select.form == "SELECT"
        and select.star_text_span is not None
        and not select.has_grouping
        and (names := select_star_columns(parsed))
    ):
        rewriter.replace(*select.star_text_span, " ".join(f"?{name}" for name in names))


def hide_added_variables(parsed: ParsedSparql[Select], rewriter: SparqlTextRewriter) -> None:
    """Name the columns of each `*`, which would otherwise include the variables that the translation adds."""
    query = parsed.syntax_tree
    for node in walk(query, services=False):
        # `*` with GROUP BY is an error that Oxigraph must see.
        if not isinstance(node, Select) or node.star_text_span is None or node.has_grouping:
            continue
        names = sorted(name for name in variables_in_scope(node) if not name.startswith("_:"))
        if not names:
            if _needs_variables_for_paths(node):
                # SPARQL cannot list no columns, so this one is always unbound.
                rewriter.replace(*node.star_text_span, f"?{next(unused_variable_names('_', parsed.variable_names()))}")
        elif node is not query or node.form != "SELECT":  # `expand_select_star` keeps the order of the outermost
            rewriter.replace(*node.star_text_span, " ".join(f"?{name}" for name in names))


def _needs_variables_for_paths(select: Select) -> bool:
    """Check whether the workaround for paths may add variables to a query that has none."""
    blocks = [node for node in walk(select, services=False) if isinstance(node, TriplesBlock)]
    paths = [path for block in blocks for _, path, _ in block.triple_patterns if needs_union_or_filter(path)]
    if paths and variables_in_scope(select):  # its blank nodes
        return True
    return not all(isinstance(branch, PredicatePath) for path in paths for branch in list_alternatives(path) or [path])


def rewrite_renamed_group_keys(node: TreeNode, rewriter: SparqlTextRewriter) -> None:
    """Make `GROUP BY (?a AS ?b)` bind ?b. Oxigraph ignores the new name unless the key is computed."""
    for key in node.group_by if isinstance(node, Select) else ():
        if isinstance(key, Column) and isinstance(key.expression, Variable) and key.expression.name != key.variable:
            rewriter.replace_expression(key.expression, f"COALESCE( ?{key.expression.name} )")


class SelectAliasInliner:
    """A rewriter that substitutes the expression of an earlier SELECT column where a later column uses its name.

    The standard allows `SELECT (COUNT(*) AS ?n) (?n + 1 AS ?m)`, but Oxigraph refuses it in a query with
    aggregates. Call `replace_alias_with_expression` for each expression in the order of `tree.walk`, so that a column
    is complete before it is copied.

    HAVING can use the name of a column too, as in Jena. The standard leaves that variable unbound. Inside
    an EXISTS, no aggregate can take the place of the name, so it stays unbound there.
    """

    def __init__(self, parsed: ParsedSparql[Select], rewriter: SparqlTextRewriter, copier: OperandCopier) -> None:
        self._copier = copier
        self._lengths_by_definition: dict[Expression, int] = {}
        self._query_text = parsed.text
        self._rewriter = rewriter
        # For a variable or a BOUND: the column's name and its definition.
        self._definitions_by_alias_use: dict[Expression, tuple[str, Expression]] = {}
        # HAVING is evaluated before the columns, so it cannot read a register that a column fills.
        self._definitions_without_register: set[Expression] = set()
        for node in walk(parsed.syntax_tree, services=False):
            if isinstance(node, Select) and node.is_aggregate:
                earlier: dict[str, Expression] = {}
                for item in node.columns:
                    if item.expression is not None:
                        self._find_alias_uses(item.expression, earlier)
                        earlier[item.variable] = item.expression
                        self._lengths_by_definition[item.expression] = self._measure_inlined(item.expression)
                for condition in node.having:
                    self._find_alias_uses(condition, earlier)
                    if not condition.variables.isdisjoint(earlier):
                        self._definitions_without_register.update(earlier.values())

    def _measure_inlined(self, definition: Expression) -> int:
        """Return the length of a column before its rewrites, together with the earlier columns that it uses."""
        uses = filter(None, map(self._definitions_by_alias_use.get, definition.subexpressions()))
        inlined_chars = sum(self._lengths_by_definition[earlier] - len(name) for name, earlier in uses)
        return len(self._rewriter.text_of(definition)) + inlined_chars

    def _find_alias_uses(self, expression: Expression, earlier: dict[str, Expression]) -> None:
        match expression:
            case Variable(name) | FunctionCall("BOUND", [Variable(name)]) if name in earlier:
                self._definitions_by_alias_use[expression] = (name, earlier[name])
            case FunctionCall(name) if name in AGGREGATES:
                pass  # inside an aggregate, the name is a variable of the pattern
            case _:
                for child in expression.children:
                    self._find_alias_uses(child, earlier)

    def replace_alias_with_expression(self, expression: Expression) -> None:
        """If `expression` refers to an earlier SELECT column by name, replace it with that column's definition.

        Raises:
            SparqlSyntaxError: The column cannot be copied. The message says what to write instead.
        """
        if expression not in self._definitions_by_alias_use:
            return
        name, definition = self._definitions_by_alias_use[expression]
        if (
            definition.called_function_names & VOLATILE_FUNCTIONS
            or definition.exists_patterns
            or self._lengths_by_definition[definition] > _MAX_INLINED_EXPRESSION_CHARS
        ):
            advice = (
                f"compute ?{name} in a subquery: SELECT … {{ {{ SELECT (… AS ?{name}) WHERE {{ … }} GROUP BY … }} }}"
            )
            reason = f"this expression cannot use ?{name} in a query with aggregates; {advice}"
            raise syntax_error(self._query_text, expression.start_offset, reason)
        may_share = definition not in self._definitions_without_register
        text = self._copier.repeat_column(definition, expression, may_share_register=may_share)
        if isinstance(expression, FunctionCall):
            # False exactly if evaluating it fails.
            text = f"COALESCE( IF( ISIRI{text} , true , true ) , false )"
        self._rewriter.replace(expression.start_offset, expression.end_offset, text)
