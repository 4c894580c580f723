"""Authorization of update operations for a client that may not read or write every graph.

Operations on whole graphs are authorized here from their text, before the store is read. Single quads are
authorized later, once they are known (staged.py). A WHERE clause sees only the graphs that the client may
read, whatever WITH and USING say. So a client can neither copy data out of other graphs, nor infer their
content from whether an update is rejected.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace

from pyoxigraph import DefaultGraph, NamedNode

from triplewire.broker.errors import Forbidden
from triplewire.broker.model import QuadDelta
from triplewire.broker.model.derived_graphs import is_derived_graph, refuse_derived_graphs
from triplewire.broker.model.quad_sets import list_graphs
from triplewire.broker.rights import DEFAULT_GRAPH, GraphSet, Rights, graph_name_for_rights, unite_names
from triplewire.broker.sparql import placeholders
from triplewire.broker.sparql.parser import SparqlTextRewriter, parse_group_pattern
from triplewire.broker.sparql.texts import parse_named_node
from triplewire.broker.sparql.tree import (
    Bind,
    Column,
    Constant,
    Exists,
    Minus,
    NamedGraphPattern,
    OptionalPattern,
    Select,
    Service,
    SubjectOrObject,
    Term,
    TermKind,
    TreeNode,
    TriplesBlock,
    Values,
    children_of,
    variables_in_scope,
    walk,
)

from .operations import (
    ClearOperation,
    CreateOperation,
    GraphTransferOperation,
    GraphWildcard,
    LoadOperation,
    ModifyOperation,
    Operation,
    VisibleGraphs,
)
from .templates import GraphRef, TemplateVariable

# Stands for a graph that the client may not read. It is always empty, because no client can know its random name.
UNREADABLE_GRAPH_PLACEHOLDER = NamedNode(f"{placeholders.IRI_NAMESPACE}nowhere")


def authorize_operation(operation: Operation, rights: Rights) -> Operation:
    """Check that a client may perform an update operation, and return it restricted to the graphs it may read.

    Raises:
        Forbidden: The client may not perform the operation, whatever the store contains.
    """
    match operation:
        case ModifyOperation():
            if rights.readable_graphs is None:
                return operation
            _refuse_reading_write_only_graphs(operation, rights)
            return replace(operation, visible_graphs=_compute_visible_graphs(operation, rights.readable_graphs))
        case ClearOperation(target_graph=target):
            if isinstance(target, GraphWildcard):
                if rights.writable_graphs is not None:
                    raise Forbidden(f"{target.value} includes graphs that this client may not write")
                return operation
            check_graph_permission(target, rights.may_write, "emptied")
            return replace(operation, silent=operation.silent or not rights.may_read(graph_name_for_rights(target)))
        case CreateOperation(graph=graph):
            check_graph_permission(graph, rights.may_append, "created")
            refuse_derived_graphs([graph])
            return replace(operation, silent=operation.silent or not rights.may_read(graph.value))
        case LoadOperation(target_graph=target):
            check_graph_permission(target, rights.may_append, "added to")
        case GraphTransferOperation(kind, source, target):
            check_graph_permission(source, rights.may_read, "read")
            check_graph_permission(target, rights.may_append if kind == "ADD" else rights.may_write, "written")
            if kind == "MOVE":
                check_graph_permission(source, rights.may_write, "emptied")
    return operation


def _refuse_reading_write_only_graphs(operation: ModifyOperation, rights: Rights) -> None:
    """Raise `Forbidden` if the WHERE clause names a graph that the client may change but not read.

    The clause would find nothing there, so an update that should replace a value would add a second one, and a guard
    with NOT EXISTS would always pass. A graph that the client may only append to counts if the operation inserts there.
    """
    if not rights.may_change_unreadable_graph:
        return
    default_graphs: Iterable[GraphRef] = operation.using_graphs
    if not (operation.using_graphs or operation.using_named_graphs):
        default_graphs = [operation.with_graph or DefaultGraph()]
    where = parse_group_pattern(operation.where_text).syntax_tree
    assigned_iris = _collect_assigned_iris(where)
    if _may_miss_own_target(operation, where, assigned_iris, rights):
        raise Forbidden(
            "a variable in the WHERE clause can stand for a graph that the update changes, but that this client may "
            "not read; name the graphs with VALUES or USING NAMED, add them to `read` in the permissions, or use a "
            "named update"
        )
    for graph in _list_read_graphs(where, default_graphs, assigned_iris):
        name = graph_name_for_rights(graph)
        if rights.may_read(name):
            continue
        if rights.may_write(name) or (rights.may_append(name) and _may_insert_into(operation, graph)):
            raise Forbidden(
                f"the WHERE clause reads {_describe_graph(name)}, which this client may change but not read; "
                "add the graph to `read` in the permissions, or use a named update"
            )


def _may_miss_own_target(
    operation: ModifyOperation, where: TreeNode, assigned_iris: Mapping[str, list[str]], rights: Rights
) -> bool:
    """Check whether `GRAPH ?g` can stand for an unreadable graph that the operation changes, whatever the data is.

    A variable that only lists the graphs with a match does not count, because that is how a client copies what it sees.
    """
    computed = _collect_computed_variables(where)
    tests = [node for node in walk(where, services=False) if isinstance(node, OptionalPattern | Minus | Exists)]
    tested = {name for test in tests for name in _list_graph_variables(test) if name not in assigned_iris}
    if not tested and computed.isdisjoint(_list_graph_variables(where)):
        return False
    targets: GraphSet = frozenset()
    for template in filter(None, (operation.delete_template, operation.insert_template)):
        for *_, term in template.quads:
            if not isinstance(term, TemplateVariable):
                graph = operation.with_graph if isinstance(term, DefaultGraph) else term
                names = [graph.value] if isinstance(graph, NamedNode) else []
            elif term.name in computed:
                targets = None
                continue
            else:  # GRAPH itself binds the variable only to readable graphs
                names = [parse_named_node(iri).value for iri in assigned_iris.get(term.name, [])]
            targets = unite_names(targets, frozenset(names))
    if operation.using_graphs or operation.using_named_graphs:
        listed = frozenset(graph.value for graph in operation.using_named_graphs)
        targets = listed if targets is None else targets & listed
    if targets is None:
        targets = unite_names(rights.writable_graphs, rights.appendable_graphs)
    return targets is None or any(
        name != DEFAULT_GRAPH and rights.may_append(name) and not rights.may_read(name) for name in targets
    )


def _list_graph_variables(root: TreeNode) -> Iterator[str]:
    for node in walk(root, services=False):
        if isinstance(node, NamedGraphPattern) and isinstance(node.graph_name, str):
            yield node.graph_name


def _collect_computed_variables(where: TreeNode) -> set[str]:
    """Return the variables that can get a value from the data or from an expression."""
    names: set[str] = set()
    for node in walk(where, services=False):
        match node:
            case Bind(Term()):
                pass
            case TriplesBlock() | Bind() | Values(rows=None):
                names |= variables_in_scope(node)
            case Service(variables):
                names |= variables
            case Select():
                columns = [column for column in (*node.columns, *node.group_by) if isinstance(column, Column)]
                names.update(column.variable for column in columns if column.expression is not None)
    return names


def _may_insert_into(operation: ModifyOperation, graph: GraphRef) -> bool:
    """Check whether the INSERT template has a quad in a graph, or in the graph of a variable."""
    if operation.insert_template is None:
        return False
    default_graph = operation.with_graph or DefaultGraph()
    for *_, term in operation.insert_template.quads:
        target = default_graph if isinstance(term, DefaultGraph) else term
        if target == graph or (isinstance(target, TemplateVariable) and isinstance(graph, NamedNode)):
            return True
    return False


def _collect_assigned_iris(where: TreeNode) -> dict[str, list[str]]:
    """Map each variable to the texts of the IRIs that VALUES or BIND gives it as constants."""
    iris: dict[str, list[str]] = {}
    for node in walk(where, services=False):
        assignments: list[tuple[str, SubjectOrObject]] = []
        match node:
            case Values(rows=list(rows)):
                assignments = [pair for row in rows for pair in row.items()]
            case Bind(Term(constant), variable):
                assignments = [(variable, constant)]
        for variable, value in assignments:
            if isinstance(value, Constant) and value.kind is TermKind.IRI:
                iris.setdefault(variable, []).append(value.text)
    return iris


def _list_read_graphs(
    node: TreeNode, active_graphs: Iterable[GraphRef], assigned_iris: Mapping[str, list[str]]
) -> Iterator[GraphRef]:
    """Yield the graphs in which the triple patterns below a node are matched, as far as the text names them."""
    match node:
        case TriplesBlock():
            yield from active_graphs
            return
        case Service():
            return
        case NamedGraphPattern(graph_name=name):
            iris = assigned_iris.get(name, []) if isinstance(name, str) else [name.text]
            active_graphs = [parse_named_node(iri) for iri in dict.fromkeys(iris)]
    for child in children_of(node):
        yield from _list_read_graphs(child, active_graphs, assigned_iris)


def silence_hidden_graphs(operation: Operation, rights: Rights) -> Operation:
    """Return an operation of a trusted update so that it does not reveal whether an unreadable graph exists."""
    match operation:
        case CreateOperation(graph=graph):
            refuse_derived_graphs([graph])
            return replace(operation, silent=operation.silent or not rights.may_read(graph.value))
        case ClearOperation(target_graph=NamedNode(value=name)) | GraphTransferOperation(source=NamedNode(value=name)):
            return replace(operation, silent=operation.silent or not rights.may_read(name))
    return operation


def check_graph_permission(graph: GraphRef, is_permitted: Callable[[str], bool], action: str) -> None:
    """Raise `Forbidden` unless `is_permitted` accepts the graph. `action` is a participle for the message."""
    name = graph_name_for_rights(graph)
    if not is_permitted(name):
        raise Forbidden(f"{_describe_graph(name)} may not be {action} by this client")


def _describe_graph(name: str) -> str:
    return f"the graph <{name}>" if name else "the default graph"


def _compute_visible_graphs(operation: ModifyOperation, readable_graphs: frozenset[str]) -> VisibleGraphs:
    """Return the readable part of the dataset that the operation's WHERE clause uses (SPARQL 1.1 Update, 3.1.3)."""
    named_graphs: Iterable[NamedNode] = [NamedNode(name) for name in sorted(readable_graphs) if name != DEFAULT_GRAPH]
    default_graphs: Iterable[GraphRef]
    if operation.using_graphs or operation.using_named_graphs:
        default_graphs = operation.using_graphs
        named_graphs = operation.using_named_graphs
    else:
        default_graphs = (operation.with_graph or DefaultGraph(),)
    return VisibleGraphs(
        tuple(graph for graph in default_graphs if graph_name_for_rights(graph) in readable_graphs),
        tuple(graph for graph in named_graphs if graph.value in readable_graphs),
    )


def restrict_named_graphs(where: str, named: Iterable[NamedNode]) -> str:
    """Rewrite the normalized text of a WHERE clause so that its GRAPH patterns see only the `named` graphs.

    `VALUES ?g { .. } GRAPH ?g { P }` equals `GRAPH ?g { P }` over those graphs in any position, because joins are
    associative.

    Raises:
        SyntaxError: The name of a graph is not a valid IRI.
    """
    readable = frozenset(named)
    values = " ".join(sorted(map(str, readable)))
    parsed = parse_group_pattern(where)
    rewriter = SparqlTextRewriter(parsed)
    for node in walk(parsed.syntax_tree):
        if not isinstance(node, NamedGraphPattern):
            continue
        if isinstance(node.graph_name, str):
            rewriter.insert_before(node.keyword_offset, f"VALUES ?{node.graph_name} {{ {values} }}")
        elif parse_named_node(node.graph_name.text) not in readable:
            rewriter.replace(
                node.graph_name.start_offset, node.graph_name.end_offset, str(UNREADABLE_GRAPH_PLACEHOLDER)
            )
    return rewriter.text()


def needs_right_to_append(delta: QuadDelta, rights: Rights) -> bool:
    """Check whether a client inserts into a graph that it may append to, but not write."""
    if rights.writable_graphs is None:
        return False
    graphs = {graph for each in (delta, *delta.displaced) for graph in list_graphs(each.inserted)}
    return any(not rights.may_write(graph_name_for_rights(graph)) and not is_derived_graph(graph) for graph in graphs)
