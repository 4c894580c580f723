"""What all queries of a shape have in common; found once, at the cost of reading one of them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import islice

from triplewire.broker.errors import QueryTooComplex, SparqlSyntaxError
from triplewire.broker.sparql.parser import parse_query, unused_names
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.shapes import Shape
from triplewire.broker.sparql.tree import (
    Constant,
    Element,
    Feature,
    Filter,
    Group,
    InGraph,
    Node,
    Path,
    Select,
    Term,
    Triples,
    is_plain_triple,
)

from . import rewriting
from .algebra import Found, Pattern, Reader
from .occurrence import NotUnderstood
from .outwards import Context, Way, way
from .rewriting import Aggregate, Comparison, Text

# What one triple pattern alone names may be a value that many have.
_LEAF = 10


@dataclass(frozen=True, slots=True)
class Lifting:
    """The shape with its liftable constants as variables, and without the FILTERs that are comparisons."""

    text: Text
    variables: tuple[str, ...]
    constants: tuple[Constant, ...]
    comparisons: tuple[Comparison, ...]
    columns: tuple[str | Constant, ...]  # those of the query: a column of the text, or always the same


@dataclass(frozen=True, slots=True)
class Template:
    """A shape that was understood."""

    text: str
    holes: tuple[tuple[int, int, int], ...]
    base_iri: str | None
    features: frozenset[Feature]
    variable_names: tuple[str, ...]  # all of the text
    template_names: tuple[str, ...] | None  # those of the template, if CONSTRUCT has one of its own
    select: Select
    found: Found
    columns: tuple[str, ...]
    visible: tuple[str, ...]
    allowed: frozenset[str]  # variables that may be keys
    certain: frozenset[str]
    ways: tuple[Way | None, ...]  # of each pattern to a key that it has not itself
    contexts: tuple[Context, ...]  # in which its patterns, and those on the ways, look
    liftable: tuple[Constant, ...]

    @property
    def aggregates(self) -> tuple[Aggregate, ...] | None:
        """See `rewriting.aggregates`; lifted variables are group keys that the columns of a case do not show."""
        return rewriting.aggregates(self.select)

    @property
    def triples(self) -> list[tuple[Node, Path, Node]] | None:
        """Those of the WHERE, where there are but FILTERs beside, in one graph or in each; in the order of the patterns."""
        elements = _without_filters(self.select.where)
        if len(elements) == 1 and isinstance(elements[0], InGraph):
            elements = _without_filters(elements[0].group)
        items = []
        for element in elements:
            if not isinstance(element, Triples):
                return None
            items += element.items
        return items if items and all(map(is_plain_triple, items)) else None

    def asking(self, names: tuple[str, ...]) -> Text:
        """The shape as a SELECT with more columns."""
        shown = self.visible if self.template_names is None else self.template_names
        have = {"SELECT": self.columns, "CONSTRUCT": shown}.get(self.select.form, ())
        new = tuple(name for name in names if name not in have)
        return rewriting.cut(self.text, self.holes, rewriting.asking(self.select, new, shown))

    def regrouped(self, columns: str, modifiers: str) -> Text:
        """Other columns of the solutions of its WHERE, with other groups, order and the like."""
        select = self.select
        end = select.star[1] if select.star is not None else select.items[-1].end
        changes = [
            (select.head[1], end, f" {columns} "),
            (select.where_end, len(self.text), f" {modifiers} "),
        ]
        return rewriting.cut(self.text, self.holes, changes)


@lru_cache(maxsize=1024)
def template(shape: Shape, defaults: Prologue) -> Template | str:
    """What is known of the shape; words where it is not understood."""
    try:
        return _template(shape, defaults)
    except SparqlSyntaxError as error:
        return error.reason
    except NotUnderstood as reason:
        return str(reason)
    except (RecursionError, QueryTooComplex):
        return "the query is nested too deeply"


def _template(shape: Shape, defaults: Prologue) -> Template:
    parsed = parse_query(shape.example(), defaults, shape.slots())
    if parsed.features & {Feature.LATERAL, Feature.REIFIER}:
        raise NotUnderstood("LATERAL" if Feature.LATERAL in parsed.features else "a reifier or an annotation")
    select = parsed.root
    found = Reader().query(select)
    visible = tuple(name for name in parsed.variable_names(select.head[1]) if name in found.visible)
    has_template = select.template is not None and not select.is_construct_where
    columns = rewriting.columns(select, visible)
    allowed = _allowed(select, found, columns)
    if found.varying:
        allowed = _center(found.patterns, allowed)
    certain = {name for name in found.certain if not name.startswith("_:")}
    if select.form == "SELECT":
        certain &= set(columns)
    liftable = () if found.reasons or found.volatile or found.varying else tuple(rewriting.liftable(select))
    ways = tuple(_ways(found.patterns, allowed))
    for pattern in found.patterns:
        pattern.around.clear()  # there may be very many shapes
    contexts = dict.fromkeys(pattern.context for pattern in found.patterns)
    contexts.update(dict.fromkeys(tie.context for one in ways if one is not None for tie in one.ties))
    return Template(
        parsed.text,
        tuple(shape.holes()),
        parsed.prologue.base_iri,
        frozenset(parsed.features),
        tuple(parsed.variable_names()),
        tuple(parsed.variable_names(*select.head)) if has_template else None,
        select,
        found,
        columns,
        visible,
        frozenset(allowed),
        frozenset(certain),
        ways,
        tuple(contexts),
        liftable,
    )


@lru_cache(maxsize=1024)
def lifting(shape: Shape, defaults: Prologue, alike: tuple[int, ...]) -> Lifting | None:
    """The shape's lifting, where there is one; `alike` tells of each liftable constant the first that is equal to it.

    What is named twice stays one: two variables in its place would be a product.
    """
    of = template(shape, defaults)
    assert isinstance(of, Template), "it was understood"
    select, found = of.select, of.found
    if select.form not in {"SELECT", "ASK"} or found.reasons or found.volatile:
        return None
    constants = of.liftable
    filters = rewriting.liftable_filters(select, of.certain if select.distinct else found.certain)
    if not (constants or filters) or any(pattern.closure for pattern in found.patterns):
        return None
    firsts = list(dict.fromkeys(alike))
    fresh = tuple(islice(unused_names("lifted", of.variable_names), len(firsts)))
    put = {constants[number].start: fresh[firsts.index(first)] for number, first in enumerate(alike)}
    if not rewriting.is_connected(select.where, put):
        return None
    dropped = rewriting.constant_items(select) if select.form == "SELECT" else []
    changes = [(constant.start, constant.end, f" ?{put[constant.start]} ") for constant in constants]
    comparisons = [comparison for one in filters for comparison in rewriting.comparisons_of(one.expression)]
    compared = tuple(dict.fromkeys(comparison.variable for comparison in comparisons))
    changes += [(one.start, one.end, " . " if one.after_triples else " ") for one in filters]
    have = of.columns if select.form == "SELECT" else ()
    also = tuple(name for name in compared if name not in have)
    changes += rewriting.asking(select, (*fresh, *also), of.visible, dropped)
    if select.grouped:
        more = "".join(f" ?{name}" for name in fresh)
        changes.append((select.group_end, select.group_end, f"{more} "))
    same = {item.variable: item.expression.constant for item in dropped if isinstance(item.expression, Term)}
    columns = tuple(same.get(name) or name for name in have)
    return Lifting(
        rewriting.cut(of.text, of.holes, changes),
        fresh,
        tuple(constants[first] for first in firsts),
        tuple(comparisons),
        columns,
    )


def _center(patterns: Sequence[Pattern], allowed: set[str]) -> set[str]:
    """The one key that all patterns lead to, by the shortest ways; empty where there is none."""
    costs = {}
    for name in sorted(allowed):
        ways = [way(filter(None, pattern.ends), pattern.around, {name: 0}) for pattern in patterns]
        found = [one for one in ways if one is not None]
        if len(found) == len(patterns):
            costs[name] = sum(tie.cost for one in found for tie in one.ties)
    return {min(costs, key=costs.__getitem__)} if costs else set()


def _ways(patterns: Sequence[Pattern], allowed: set[str]) -> Iterator[Way | None]:
    """To a key, for each pattern that has none itself, or only such that nothing else names: many may have that value."""
    named = Counter(end for pattern in patterns for end in pattern.ends)
    for pattern in patterns:
        own = pattern.keys & allowed
        others = {end for end in pattern.ends if end is not None} - own
        if own and (not others or any(named[name] > 1 for name in own)):
            yield None
        else:
            keys = {name: 0 if named[name] > 1 else _LEAF for name in allowed - own}
            yield way(sorted(others), pattern.around, keys)


def _without_filters(group: Group) -> list[Element]:
    return [element for element in group.elements if not isinstance(element, Filter)]


def _allowed(select: Select, found: Found, columns: tuple[str, ...]) -> set[str]:
    """Variables that can be given to the store, and tell which rows can change."""
    if select.form == "DESCRIBE":
        return set()
    allowed = {name for name in found.certain - found.unsafe if not name.startswith("_:")}
    if select.form == "SELECT" and select.distinct:
        return allowed & set(columns)
    if select.grouped:
        return allowed & set(select.group_keys)
    return allowed
