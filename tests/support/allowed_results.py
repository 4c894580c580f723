"""Random queries in which SPARQL leaves choices, with all results that it allows. Nothing here uses the product.

A query is a chain of layers. Each takes a bag of (player, number) pairs, and returns every bag that it may give.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from fractions import Fraction
from functools import cache, partial
from itertools import combinations, permutations
from typing import NamedTuple

INTEGER, DECIMAL, DOUBLE = range(3)  # in the order of type promotion
PLAYERS = [":p0", ":p1", ":p2", ":p3"]
ROOMS = [":hall", ":attic"]
NUMBER_POOLS = [
    ["1", "2"],
    ["1", "1", "2", "3"],
    ["0.1e0", "0.2e0", "0.3e0", "0.7e0"],
    ["1", "1.0", "1e0", "0.5", "2"],
]


class Number(NamedTuple):
    value: Fraction
    kind: int


def parse_number(text):
    if "e" in text:
        return Number(Fraction(float(text)), DOUBLE)
    return Number(Fraction(text), DECIMAL if "." in text else INTEGER)


def read_row(row):
    """Convert the terms of a result row to the oracle's values."""
    player, number = row[0], row[-1]
    kind = ["integer", "decimal", "double"].index(number.datatype.value.rpartition("#")[2])
    value = Fraction(float(number.value)) if kind == DOUBLE else Fraction(number.value)
    return f":{player.value.rpartition('/')[2]}", Number(value, kind)


def _add(left, right):
    kind = max(left.kind, right.kind)
    return Number(
        Fraction(float(left.value) + float(right.value)) if kind == DOUBLE else left.value + right.value, kind
    )


@cache
def _list_sums(numbers):
    """Return the sum for each order of the additions."""
    if not numbers:
        return {Number(Fraction(), INTEGER)}
    rests = {number: numbers[:at] + numbers[at + 1 :] for at, number in enumerate(numbers)}
    return {_add(total, last) for last, rest in rests.items() for total in _list_sums(rest)}


def _list_means(numbers):
    sums = _list_sums(tuple(Number(number.value, DOUBLE) for number in numbers))
    return {Number(Fraction(float(total.value) / len(numbers)), DOUBLE) for total in sums}


def _list_concatenations(numbers, *, is_distinct):
    digits = ["2" if number.value > 1 else "1" for number in numbers]
    orders = set(permutations(set(digits) if is_distinct else digits))
    return {Number(Fraction("0".join(order)), INTEGER) for order in orders}


_CONCATENATION = "xsd:integer(GROUP_CONCAT(%s IF({} > 1, 2, 1); SEPARATOR='0'))"
AGGREGATES = {
    "SAMPLE({})": set,
    _CONCATENATION % "": partial(_list_concatenations, is_distinct=False),
    _CONCATENATION % "DISTINCT": partial(_list_concatenations, is_distinct=True),
    "COUNT({})": lambda numbers: {Number(Fraction(len(numbers)), INTEGER)},
    "SUM({})": _list_sums,
    "SUM(DISTINCT {})": lambda numbers: _list_sums(tuple(sorted(set(numbers)))),
    "AVG({} * 1e0)": _list_means,
    "MIN({})": lambda numbers: {number for number in numbers if number.value == numbers[0].value},
    "MAX({})": lambda numbers: {number for number in numbers if number.value == numbers[-1].value},
}


class Chain(NamedTuple):
    """A graph pattern that binds two variables, and a function from triples and a room to its allowed bags."""

    text: str
    player: str
    number: str
    list_results: Callable

    def extend(self, text, step, player=None, number=None):
        """Add a layer. `step` takes the triples and one sorted bag, and yields each bag that the layer may give."""

        def list_results(triples, room):
            bags = self.list_results(triples, room)
            return {tuple(sorted(result)) for bag in bags for result in step(triples, bag)}

        return Chain(text, player or self.player, number or self.number, list_results)


def _find_objects(triples, subject, predicate):
    return [object_ for s, p, object_ in triples if (s, p) == (subject, predicate)]


def _list_scores(triples, room):
    scores = [(s, parse_number(o)) for s, p, o in triples if p == ":score" and (s, ":in", room) in triples]
    return {tuple(sorted(scores))}


def _add_ranking(rng, chain, _):
    distinct, descending = rng.random() < 0.4, rng.random() < 0.5
    offset, limit = rng.choice([0, 0, 1]), rng.randint(1, 3)

    def step(_, bag):
        rows = set(bag) if distinct else bag
        values = sorted((number.value for _, number in rows), reverse=descending)[offset : offset + limit]
        results = [()]
        for value, count in Counter(values).items():
            choices = set(combinations(sorted(row for row in rows if row[1].value == value), count))
            results = [result + choice for result in results for choice in choices]
        return results

    order = f"ORDER BY {'DESC' if descending else 'ASC'}({chain.number}) LIMIT {limit} OFFSET {offset}"
    text = f"{{ SELECT {'DISTINCT ' * distinct}{chain.player} {chain.number} {{ {chain.text} }} {order} }}"
    return chain.extend(text, step)


def _add_aggregate(rng, chain, name):
    call = rng.choice(list(AGGREGATES))

    def step(_, bag):
        results = [()]
        for player in {player for player, _ in bag}:
            values = AGGREGATES[call](tuple(number for other, number in bag if other == player))
            results = [(*result, (player, value)) for result in results for value in values]
        return results

    columns = f"{chain.player} ({call.format(chain.number)} AS {name})"
    if rng.random() < 0.3:
        key = f"(IRI(STR({chain.player})) AS {name}k)"
        text = f"{{ SELECT {columns.replace(chain.player, f'{name}k', 1)} {{ {chain.text} }} GROUP BY {key} }}"
        return chain.extend(text, step, f"{name}k", name)
    return chain.extend(f"{{ SELECT {columns} {{ {chain.text} }} GROUP BY {chain.player} }}", step, number=name)


def _add_slice(rng, chain, _):
    distinct, offset, limit = rng.random() < 0.4, rng.choice([0, 0, 1]), rng.randint(1, 3)

    def step(_, bag):
        rows = sorted(set(bag)) if distinct else bag
        return set(combinations(rows, len(rows[offset : offset + limit])))

    columns = f"{'DISTINCT ' * distinct}{chain.player} {chain.number}"
    return chain.extend(f"{{ SELECT {columns} {{ {chain.text} }} LIMIT {limit} OFFSET {offset} }}", step)


def _add_reduced(_, chain, __):
    def step(_, bag):
        results = [()]
        for row, count in Counter(bag).items():
            results = [result + (row,) * copies for result in results for copies in range(1, count + 1)]
        return results

    return chain.extend(f"{{ SELECT REDUCED {chain.player} {chain.number} {{ {chain.text} }} }}", step)


def _add_link(_, chain, name):
    def step(triples, bag):
        yield [(other, number) for player, number in bag for other in _find_objects(triples, player, ":link")]

    return chain.extend(f"{chain.text} {chain.player} :link {name} .", step, player=name)


def _add_optional_link(_, chain, name):
    def step(triples, bag):
        yield [(other, n) for player, n in bag for other in _find_objects(triples, player, ":link") or [player]]

    optional = f"OPTIONAL {{ {chain.player} :link {name}o }} BIND(COALESCE({name}o, {chain.player}) AS {name})"
    return chain.extend(f"{{ {chain.text} {optional} }}", step, player=name)


def _add_bonus(_, chain, name):
    def step(triples, bag):
        yield [(player, parse_number(bonus)) for player, _ in bag for bonus in _find_objects(triples, player, ":bonus")]

    return chain.extend(f"{chain.text} {chain.player} :bonus {name} .", step, number=name)


def _add_same_bonus(_, chain, __):
    def step(triples, bag):
        yield [row for row in bag if row[1] in map(parse_number, _find_objects(triples, row[0], ":bonus"))]

    return chain.extend(f"{chain.text} {chain.player} :bonus {chain.number} .", step)


def _add_absence(_, chain, name):
    def step(triples, bag):
        yield [row for row in bag if not _find_objects(triples, row[0], ":bonus")]

    return chain.extend(f"{{ {chain.text} FILTER NOT EXISTS {{ {chain.player} :bonus {name} }} }}", step)


def _add_distinct(_, chain, __):
    text = f"{{ SELECT DISTINCT {chain.player} {chain.number} {{ {chain.text} }} }}"
    return chain.extend(text, lambda _, bag: [set(bag)])


_CHOICES = [
    _add_ranking,
    _add_ranking,
    _add_aggregate,
    _add_aggregate,
    _add_aggregate,
    _add_slice,
    _add_slice,
    _add_reduced,
]
_JOINS = [_add_link, _add_link, _add_optional_link, _add_bonus, _add_same_bonus, _add_absence]


def draw_chain(rng):
    """Return a chain in which a choice is joined with the data. Its text has ROOM in the place of a room."""
    chain = Chain("?p :in ROOM ; :score ?n .", "?p", "?n", _list_scores)
    layers = [*rng.choices(_JOINS * 3 + _CHOICES, k=rng.randint(0, 1)), rng.choice(_CHOICES), rng.choice(_JOINS)]
    layers += rng.choices([*_JOINS, *_CHOICES, _add_distinct], k=rng.randint(0, 2))
    for position, add_layer in enumerate(layers):
        chain = add_layer(rng, chain, f"?v{position}")
    return chain


def draw_properties(rng, player, numbers):
    """Return triples about a player. At most two scores and one link keep the allowed results few."""
    objects = {
        ":score": rng.choices(numbers, k=rng.randint(0, 2) or rng.randint(0, 2)),
        ":in": [room for room in ROOMS if rng.random() < 0.8],
        ":link": rng.sample(PLAYERS, rng.random() < 0.8),
        ":bonus": rng.sample(numbers, rng.random() < 0.6),
    }
    return {(player, predicate, object_) for predicate, values in objects.items() for object_ in values}
