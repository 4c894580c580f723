"""Questions about reachability in their usual spellings, each with its answer by a plain search."""

from __future__ import annotations

from collections import Counter
from typing import NamedTuple

NODES = [f"n{number}" for number in range(10)]
THINGS = [f"t{number}" for number in range(5)]
# Each path, with the steps that it repeats, and whether it also matches without a step.
PATHS = {
    ":link*": ([("link", False)], True),
    ":link+": ([("link", False)], False),
    "(:link|^:link)*": ([("link", False), ("link", True)], True),
    "(^:link|:tie)+": ([("link", True), ("tie", False)], False),
}


class Network:
    """Random links with cycles, and things at the nodes. Some things are sources, and some belong to teams."""

    def __init__(self, rng):
        self._rng = rng
        self.triples = set()

    def _draw_triple(self):
        rng = self._rng
        node, thing = rng.choice(NODES), rng.choice(THINGS)
        links = [(node, predicate, rng.choice(NODES)) for predicate in ("link", "link", "link", "link", "tie")]
        kind = rng.choice(["Source", "Solar", "Customer", "Customer"])
        others = [(thing, "is", kind), (thing, "team", f"team{rng.randrange(3)}"), ("Solar", "kindOf", "Source")]
        return rng.choice([*links, (thing, "at", node), (thing, "at", node), (thing, "is", kind), *others])

    def draw_update(self):
        """Change a few triples, and return the update for that."""
        rng = self._rng
        deleted = rng.sample(sorted(self.triples), rng.randrange(5) if len(self.triples) > 24 else 0)
        inserted = [self._draw_triple() for _ in range(rng.randrange(5) if self.triples else rng.choice([0, 30]))]
        self.triples = self.triples.difference(deleted).union(inserted)
        return f"DELETE DATA {{ {write_triples(deleted)} }} ; INSERT DATA {{ {write_triples(inserted)} }}"

    def list_pairs(self, predicate):
        return [(subject, object_) for subject, own, object_ in self.triples if own == predicate]

    def list_nodes_of(self, predicate, value):
        """List the things that have a value, each with its nodes."""
        return [(thing, node) for thing, node in self.list_pairs("at") if (thing, predicate, value) in self.triples]

    def search(self, path, *starts):
        steps, allows_zero_length = PATHS[path]
        links = [pair[::-1] if is_inverse else pair for name, is_inverse in steps for pair in self.list_pairs(name)]
        reached, pending = set(starts) if allows_zero_length else set(), list(starts)
        while pending:
            node = pending.pop()
            ends = {end for start, end in links if start == node} - reached
            reached |= ends
            pending += ends
        return reached


def write_triples(triples):
    return " ".join(f":{subject} :{predicate} :{object_} ." for subject, predicate, object_ in triples)


CUSTOMERS = "?c :is :Customer ; :at ?n"
# Each way to say that ?n is reached, and the roots that it has. `#` stands for a number in which queries differ.
ROOTS = {
    ":n# PATH ?n": lambda _, number: [f"n{number}"],
    "?n ^(PATH) :n#": lambda _, number: [f"n{number}"],
    "VALUES ?start { :n# :n7 } ?start PATH ?n . ?owner :at ?n": lambda _, number: [f"n{number}", "n7"],
    "?s :is :Source ; :at ?start . ?start PATH ?n": lambda network, _: [
        node for _, node in network.list_nodes_of("is", "Source")
    ],
    "?s :is ?kind ; :at/PATH ?n FILTER(STRENDS(STR(?kind), 'ource'))": lambda network, _: [
        node for _, node in network.list_nodes_of("is", "Source")
    ],
    "?s :team :team# ; :at/PATH ?n": lambda network, number: [
        node for _, node in network.list_nodes_of("team", f"team{number}")
    ],
    "?s :is/:kindOf* :Source ; :at/PATH ?n": lambda network, _: [
        node
        for kind in ["Source", *(kind for kind, _ in network.list_pairs("kindOf"))]
        for _, node in network.list_nodes_of("is", kind)
    ],
}
# Each query around such a pattern, and its rows for a customer at a node that is or is not reached.
FORMS = {
    f"SELECT ?c {{ {CUSTOMERS} FILTER NOT EXISTS {{ % }} }}": lambda name, is_on: [] if is_on else [(name,)],
    f"SELECT ?c {{ {CUSTOMERS} FILTER EXISTS {{ % }} }}": lambda name, is_on: [(name,)] if is_on else [],
    f"SELECT ?c {{ {CUSTOMERS} MINUS {{ % }} }}": lambda name, is_on: [] if is_on else [(name,)],
    f"SELECT ?c {{ {CUSTOMERS} OPTIONAL {{ % BIND(1 AS ?on) }} FILTER(!BOUND(?on)) }}": lambda name, is_on: (
        [] if is_on else [(name,)]
    ),
    f"SELECT ?c ?on {{ {CUSTOMERS} BIND(EXISTS {{ % }} AS ?on) }}": lambda name, is_on: [(name, str(is_on).lower())],
    f"SELECT ?c (NOT EXISTS {{ % }} AS ?off) {{ {CUSTOMERS} }}": lambda name, is_on: [(name, str(not is_on).lower())],
    f"SELECT DISTINCT ?c {{ {CUSTOMERS} . % }}": lambda name, is_on: [(name,)] if is_on else [],
    f"SELECT DISTINCT ?c ?on {{ {CUSTOMERS} OPTIONAL {{ % BIND(1 AS ?on) }} }}": lambda name, is_on: [
        (name, "1" if is_on else None)
    ],
    f"SELECT (SUM(IF(EXISTS {{ % }}, 0, 1)) AS ?count) {{ {CUSTOMERS} }}": lambda _, is_on: [] if is_on else [()],
}


class Question(NamedTuple):
    form: str
    roots: str
    path: str
    number: int = 0

    @classmethod
    def draw(cls, rng):
        return cls(rng.choice(list(FORMS)), rng.choice(list(ROOTS)), rng.choice(list(PATHS)))

    @property
    def text(self):
        return self.form.replace("%", self.roots).replace("PATH", self.path).replace("#", str(self.number))

    def answer(self, network):
        """Return the rows, with the local names of IRIs and the texts of literals."""
        reached = network.search(self.path, *ROOTS[self.roots](network, self.number))
        customers = network.list_nodes_of("is", "Customer")
        rows = [row for name, node in customers for row in FORMS[self.form](name, node in reached)]
        if "SUM" in self.form:
            return Counter([(str(len(rows)),)])
        return Counter(set(rows) if "DISTINCT" in self.form else rows)


def shorten(rows):
    """Return counted rows of terms in the form of `Question.answer`."""
    return Counter(tuple(term and term.value.rpartition("/")[2] for term in row) for row in rows.elements())
