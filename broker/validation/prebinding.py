"""The rewriting of a SPARQL constraint's query for one focus node into one query for all focus nodes.

Theory of operation. SHACL evaluates the query once for each focus node, with `$this` *pre-bound*: each basic graph
pattern is joined with that one binding (appendix A). The standard forbids what would make this ambiguous, and requires
each SELECT to return `$this`. So no operator mixes the solutions of two focus nodes, and joining a pattern for all
focus nodes in the same places gives the solutions of all those evaluations together.

Most of the joins are redundant, and are left out. The outermost one restricts `$this` for everything below it. A nested
group needs its own only if it uses `$this` before one of its triple patterns binds that variable. Inside EXISTS, the
solution that is tested supplies the value.
"""

from __future__ import annotations

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import RequestError
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.guard import check_query_limits, reject_jena_extensions
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.sparql.mistakes import Findings, MistakeKind
from triplewire.broker.sparql.oxigraph.results import Solutions
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter, parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.broker.sparql.validation import check_syntax

from .shapes_graph import MalformedValue

THIS = "this"
_FORBIDDEN_KEYWORDS = {tree.Minus: "MINUS", tree.Values: "VALUES"}
_UNSUPPORTED_KEYWORDS = {tree.Service: "SERVICE", tree.NamedGraphPattern: "GRAPH", tree.Lateral: "LATERAL"}


class UnsupportedFeature(Exception):
    """A well-formed constraint or target uses something that the broker does not evaluate. The message names it."""


def parse_select(text: str, prologue: Prologue, limits: LimitsConfig) -> ParsedSparql[tree.Select]:
    """Parse the value of `sh:select`.

    Raises:
        MalformedValue: The text is not a SELECT query that returns `$this`, or has a mistake.
        UnsupportedFeature: The query reads something other than the data graph.
    """
    try:
        check_query_limits(text, limits)
        reject_jena_extensions(text)
        check_syntax(text, prologue, update=False)
        parsed = parse_query(text, prologue)
    except RequestError as error:
        raise MalformedValue(error.description) from error
    select = parsed.syntax_tree
    if select.form != "SELECT" or THIS not in tree.variables_in_scope(select):
        raise MalformedValue("expected a SELECT query that returns $this")
    reject_shape_variables(parsed)
    for node in tree.walk(select):
        if keyword := _UNSUPPORTED_KEYWORDS.get(type(node)):
            raise UnsupportedFeature(keyword)
    if select.default_graphs or select.named_graphs:
        raise UnsupportedFeature("FROM")
    for mistake in Findings([select]).list_mistakes():
        if mistake.kind is not MistakeKind.OUTER_VARIABLE:  # every group sees the pre-bound `$this`
            raise MalformedValue(mistake.message)
    return parsed


def reject_shape_variables(parsed: ParsedSparql[tree.Select]) -> None:
    """Raise `UnsupportedFeature` if a query uses a pre-bound variable other than `$this`."""
    for name in {"shapesGraph", "currentShape"}.intersection(parsed.variable_names()):
        raise UnsupportedFeature(f"${name}")


def check_evaluation(text: str, limits: LimitsConfig) -> None:
    """Raise `MalformedValue` if the broker would refuse a rewritten query, as it does for an unknown function."""
    try:
        check_query_limits(text, limits)
        translated = translate_query_for_oxigraph(text, Prologue.get_cached())
        solutions = run_translated_query(OxigraphStore(), translated.build_text())
        assert isinstance(solutions, Solutions)
        next(solutions, None)
    except (RequestError, RuntimeError, SyntaxError, ValueError) as error:
        raise MalformedValue(str(error)) from error


def substitute_path(text: str, path: str) -> str:
    """Replace each `$PATH` in a query with a property path (5.3.1)."""
    for token in reversed(list(tokens(text))):
        if token.kind == "variable" and token.text[1:] == "PATH":
            text = f"{text[: token.start_offset]} {path} {text[token.end_offset :]}"
    return text


def format_as_pattern(parsed: ParsedSparql[tree.Select]) -> str:
    """Return a query as a sub-SELECT with full IRIs."""
    start = parsed.syntax_tree.form_keyword_and_template_span[0]
    return f"{{ {SparqlTextRewriter(parsed).text_between(start, len(parsed.text))} }}"


def check_prebinding(parsed: ParsedSparql[tree.Select]) -> None:
    """Raise `MalformedValue` or `UnsupportedFeature` if `$this` cannot be pre-bound in a query (appendix A)."""
    root = parsed.syntax_tree
    for node in tree.walk(root):
        if keyword := _FORBIDDEN_KEYWORDS.get(type(node)):
            raise MalformedValue(f"SHACL does not allow {keyword} in a constraint")
        check_scope_of_this(node)
        if isinstance(node, tree.Select) and (node.offset is not None or (node.limit is not None and node is not root)):
            raise UnsupportedFeature("OFFSET, or LIMIT in a sub-SELECT")


def check_scope_of_this(node: tree.TreeNode) -> None:
    """Raise `MalformedValue` if a node of a query assigns `$this` or hides it."""
    if _assigns_this(node):
        raise MalformedValue("SHACL does not allow AS $this")
    if isinstance(node, tree.Select) and THIS not in tree.variables_in_scope(node):
        raise MalformedValue("SHACL requires each sub-SELECT to return $this")


def _assigns_this(node: tree.TreeNode) -> bool:
    if isinstance(node, tree.Select):
        columns = node.columns_and_named_group_keys
        return any(column.variable == THIS and column.expression is not None for column in columns)
    return isinstance(node, tree.Bind) and node.variable == THIS


def bind_focus_nodes(parsed: ParsedSparql[tree.Select], focus_pattern: str, outermost_pattern: str = "") -> str:
    """Return the query for all focus nodes, to each of which `focus_pattern` must bind `?this` exactly once.

    The query must have passed `check_prebinding`. Its LIMIT is dropped, because that applies to each focus node. If
    `outermost_pattern` is given, it selects the focus nodes, and `focus_pattern` may allow further nodes.
    """
    rewriter, select = SparqlTextRewriter(parsed), parsed.syntax_tree
    for group in [*_list_unbound_groups(parsed, select.where, None), select.where]:
        is_sub_select = any(isinstance(element, tree.SubSelect) for element in group.elements)
        pattern = outermost_pattern if outermost_pattern and group is select.where else focus_pattern
        rewriter.enclose_content(group, f"{pattern} {'{' * is_sub_select}", "}" * is_sub_select)
    if select.limit is not None and int(select.limit.text):
        keyword_offset = max(offset for offset in parsed.token_start_offsets if offset < select.limit.start_offset)
        rewriter.replace(keyword_offset, select.limit.end_offset, "")
    return rewriter.text()


def _list_unbound_groups(
    parsed: ParsedSparql[tree.Select], node: tree.TreeNode, parent: tree.TreeNode | None, *, is_tested: bool = False
) -> list[tree.GroupGraphPattern]:
    """Return the nested groups that need the focus pattern, inner ones first. `is_tested` is true inside EXISTS."""
    is_tested = isinstance(node, tree.Exists) or (is_tested and not isinstance(node, tree.Select))
    groups = [
        group
        for child in tree.children_of(node)
        for group in _list_unbound_groups(parsed, child, node, is_tested=is_tested)
    ]
    if isinstance(node, tree.GroupGraphPattern) and parent and not is_tested and _lacks_this(parsed, node, parent):
        groups.append(node)
    return groups


def _lacks_this(parsed: ParsedSparql[tree.Select], group: tree.GroupGraphPattern, parent: tree.TreeNode) -> bool:
    """Return whether a group needs a value of `$this` before its own triple patterns provide one."""

    def uses_this(part: tree.Expression | tree.GroupGraphPattern) -> bool:
        return THIS in parsed.variable_names(part.start_offset, part.end_offset)

    for element in group.elements:
        match element:
            case tree.TriplesBlock() if THIS in tree.variables_in_scope(element):
                return False
            case tree.Bind(part) | tree.OptionalPattern(part) if uses_this(part):
                return True
    if isinstance(parent, tree.OptionalPattern):  # its filters also see the solution on its left
        return False
    filters = (element.expression for element in group.elements if isinstance(element, tree.Filter))
    return isinstance(parent, tree.Select) or any(map(uses_this, filters))
