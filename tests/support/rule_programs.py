"""Random stratified rules, each written twice: in SPARQL for the broker, and in the language of clingo.

The predicates `:p0` to `:p3` and the classes `:C0` to `:C3` have their digit as their level. A rule reads its own level
and those below it, and negates or totals only those below it, except for its guard or default.
Nothing here imports the broker.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from itertools import count

import clingo
from pyoxigraph import Literal, NamedNode

from .stores import EX

LEVELS = range(4)
NODES = ["a", "b", "c", "d"]
NUMBERS = ["1", "2", "3"]
_NAMESPACES = {
    "type": "http://www.w3.org/1999/02/22-rdf-syntax-ns#",
    **dict.fromkeys(["subClassOf", "subPropertyOf", "domain", "range"], "http://www.w3.org/2000/01/rdf-schema#"),
    **dict.fromkeys(["inverseOf", "SymmetricProperty", "TransitiveProperty"], "http://www.w3.org/2002/07/owl#"),
}
# `inferred` is what rules conclude. It becomes a triple `t` unless its subject is a literal.
_COMMON_CLAUSES = f"""
    t(S,P,O) :- inferred(S,P,O), not number(S).
    number({";".join(NUMBERS)}).
    term(X) :- number(X).
    term({";".join(f'"{name}"' for name in [*NODES, *(f"{kind}{level}" for kind in "pC" for level in LEVELS)])}).
    term("SymmetricProperty";"TransitiveProperty").
    t(S,P,O) :- asserted(S,P,O).
    #show t/3.
"""
RDFS_PLUS_CLAUSES = """
    inferred(X,"type",D) :- t(C,"subClassOf",D), t(X,"type",C).
    inferred(C,"subClassOf",E) :- t(C,"subClassOf",D), t(D,"subClassOf",E).
    inferred(X,Q,Y) :- t(P,"subPropertyOf",Q), t(X,P,Y).
    inferred(P,"subPropertyOf",R) :- t(P,"subPropertyOf",Q), t(Q,"subPropertyOf",R).
    inferred(Y,Q,X) :- t(P,"inverseOf",Q), t(X,P,Y).
    inferred(Y,P,X) :- t(P,"inverseOf",Q), t(X,Q,Y).
    inferred(Y,P,X) :- t(P,"type","SymmetricProperty"), t(X,P,Y).
    inferred(X,P,Z) :- t(P,"type","TransitiveProperty"), t(X,P,Y), t(Y,P,Z).
    inferred(X,"type",C) :- t(P,"domain",C), t(X,P,Y).
    inferred(Y,"type",C) :- t(P,"range",C), t(X,P,Y).
"""


def to_term(name):
    """Return the RDF term for a name such as `a`, `type` or `1`."""
    return Literal(int(name)) if name.isdigit() else NamedNode(_NAMESPACES.get(name, EX) + name)


def _write_sparql(name):
    return name if name[0] == "?" or name.isdigit() else str(to_term(name))


def _write_clingo(name):
    return name[1:].upper() if name[0] == "?" else name if name.isdigit() else f'"{name}"'


def _write_atom(predicate, names):
    return f"{predicate}({','.join(map(_write_clingo, names))})" if names else predicate


def find_models(clauses, triples):
    """Return up to two stable models of some clauses and triples. A model is a set of triples of names."""
    control = clingo.Control(["--models=2", "--warn=none"])
    control.add(_COMMON_CLAUSES + clauses + "".join(f"{_write_atom('asserted', triple)}." for triple in triples))
    control.ground()
    with control.solve(yield_=True) as models:
        return [
            {tuple(str(term).strip('"') for term in atom.arguments) for atom in model.symbols(shown=True)}
            for model in models
        ]


@dataclass
class _Group:
    """A group graph pattern: its SPARQL, that without negations, its literals for clingo, and its variables."""

    sparql: list = field(default_factory=list)
    positive_sparql: list = field(default_factory=list)
    literals: list = field(default_factory=list)
    variables: list = field(default_factory=list)
    computed_variables: list = field(default_factory=list)  # their values need not be nodes of the graph
    negation_count: int = 0
    has_optional: bool = False

    def add(self, sparql, literal, variables=(), *, is_negation=False):
        self.sparql.append(sparql)
        self.positive_sparql += [] if is_negation else [sparql]
        self.negation_count += is_negation
        self.literals.append(literal)
        self.variables += [name for name in variables if name[0] == "?" and name not in self.variables]


@dataclass
class DrawnRule:
    """A rule in SPARQL, the same without its negations, and how many those are, unless that varies."""

    sparql: str
    positive_sparql: str
    negation_count: int | None


class RandomProgram:
    """Some `rules`, and their `clauses` for clingo."""

    def __init__(self, rng, rule_count):
        self._rng = rng
        self._numbers = count()
        self.clauses = ""
        self.rules = [self._draw_rule(rng.choice([0, 1, 1, 2, 2, 3, 3])) for _ in range(rule_count)]

    def _draw_rule(self, level):
        rng = self._rng
        group = self._draw_group(level, [], depth=0)
        subject, object_ = rng.choices(group.variables, k=2)
        head = (subject, f"p{level}", object_) if rng.random() < 0.75 else (subject, "type", f"C{level}")
        if rng.random() < 0.3:
            self._add_own_negation(group, head)
        self.clauses += f"{_write_atom('inferred', head)} :- {', '.join(group.literals)}.\n"
        start = f"CONSTRUCT {{ {' '.join(map(_write_sparql, head))} }} WHERE"
        texts = [f"{start} {{ {' '.join(parts)} }}" for parts in (group.sparql, group.positive_sparql)]
        return DrawnRule(*texts, None if group.has_optional else group.negation_count)

    def _add_own_negation(self, group, head):
        """Add a guard, which changes nothing, or a default, which reads only asserted triples."""
        subject, predicate, _ = head
        if predicate == "type" or self._rng.random() < 0.3:
            group.sparql.append(f"FILTER NOT EXISTS {{ {' '.join(map(_write_sparql, head))} }}")
        else:
            sparql = f"FILTER NOT EXISTS {{ {subject} {_write_sparql(predicate)} ?any }}"
            group.add(sparql, f'not asserted({_write_clingo(subject)},"{predicate}",_)', is_negation=True)

    def _new_variable(self):
        return f"?v{next(self._numbers)}"

    def _define(self, names, *bodies):
        """Return the atom of a new predicate that holds for the values of `names` where any of the bodies does."""
        atom = _write_atom(f"helper{next(self._numbers)}", names)
        domain = [_write_atom("term", [name]) for name in names]
        self.clauses += "".join(f"{atom} :- {', '.join([*domain, *body])}.\n" for body in bodies)
        return atom

    def _draw_group(self, level, outer, depth):
        """Draw a pattern of predicates up to `level`, whose first triple pattern shares one of `outer`, if any."""
        rng, group = self._rng, _Group()
        self._add_triple(group, level, rng.choice(outer) if outer else self._new_variable(), outer)
        kinds = ["triple", "triple", "path", "path", "filter", "bind", "values", "union", "exists"]
        kinds += ["not exists", "not exists", "not exists", "minus", "either"] * (level > 0 and depth < 2)
        kinds += ["optional", "optional", "total", "total", "total"] * (level > 0 and depth == 0)
        for kind in rng.choices(kinds, k=rng.randint(0, 3 - min(depth, 2))):
            known, new = rng.choice(group.variables), self._new_variable()
            if kind == "triple":
                self._add_triple(group, level, known, [*outer, *group.variables])
            elif kind == "path":
                start = group.variables[0] if known in group.computed_variables else known
                self._add_path(group, level, start, rng.choice([new, new, *group.variables, *NODES[:1]]))
            elif kind == "filter":
                other = rng.choice([*outer, *group.variables, "a", "2"])
                group.add(
                    f"FILTER({known} != {_write_sparql(other)})", f"{_write_clingo(known)} != {_write_clingo(other)}"
                )
            elif kind == "bind":
                old_value, new_value = _write_clingo(known), _write_clingo(new)
                literal = f"number({old_value}), {new_value} = {old_value} + 1, {new_value} < 4"
                group.add(f"BIND({known} + 1 AS {new}) FILTER({new} < 4)", literal, [new])
                group.computed_variables.append(new)
            elif kind == "values":
                values = rng.sample([*NODES, "1"], 3)
                literal = self._define(
                    [known], *([f"{_write_clingo(known)} = {_write_clingo(each)}"] for each in values)
                )
                group.add(f"VALUES {known} {{ {' '.join(map(_write_sparql, values))} }}", literal)
            elif kind == "union":
                sides = [(known, f"p{rng.randint(0, level)}", new), (new, f"p{rng.randint(0, level)}", known)]
                sparql = " UNION ".join(f"{{ {' '.join(map(_write_sparql, side))} }}" for side in sides)
                group.add(sparql, self._define([known, new], *([_write_atom("t", side)] for side in sides)), [new])
            elif kind in {"optional", "total"}:
                add = self._add_optional if kind == "optional" else self._add_total
                add(group, level, known, new)
                group.computed_variables.append(new)
            elif depth < 2:
                self._add_test(group, kind, level, outer, depth)
        return group

    def _add_optional(self, group, level, known, new):
        inner = self._new_variable()
        triple = (known, f"p{self._rng.randrange(level)}", inner)
        missing = [f"not {self._define([known], [_write_atom('t', triple)])}", f'{_write_clingo(new)} = "a"']
        literal = self._define([known, new], [_write_atom("t", (*triple[:2], new))], missing)
        group.add(
            f"OPTIONAL {{ {' '.join(map(_write_sparql, triple))} }} BIND(COALESCE({inner}, :a) AS {new})",
            literal,
            [new],
        )
        group.has_optional = True

    def _add_total(self, group, level, known, new):
        """Add an aggregate over two hops from `known`, as far as its value is one of `NUMBERS`."""
        rng = self._rng
        first, second = (f"p{rng.randrange(level)}" for _ in range(2))
        function, distinct = rng.choice(["COUNT", "COUNT", "SUM", "MIN", "MAX"]), rng.choice(["", "DISTINCT "])
        members = f"{known} :{first} ?hop . ?hop (:{second})? ?end"
        key = _write_clingo(known)
        hop = self._define(["?hop", "?end"], ["HOP = END"], [f't(HOP,"{second}",END)'])
        condition = f't({key},"{first}",HOP), {hop}'
        if function != "COUNT":
            members += " FILTER isNumeric(?end)"
            condition += ", number(END)"
        value = f"{_write_clingo(new)} = #{function.lower()} {{ END{'' if distinct else ',HOP'} : {condition} }}"
        call = f"{function}({distinct}?end)"
        sparql = f"{{ SELECT {known} ({call} AS {new}) {{ {members} }} GROUP BY {known} HAVING({call} < 4) }}"
        group.add(sparql, self._define([known, new], [value, f"number({_write_clingo(new)})"]), [new])

    def _add_triple(self, group, level, known, others):
        rng = self._rng
        if rng.random() < 0.2:
            triple = (known, "type", f"C{rng.randint(0, level)}")
        else:
            other = rng.choice([self._new_variable()] * 5 + [*others[:2], "a"])
            subject, object_ = rng.sample([known, other], 2)
            triple = (subject, f"p{rng.randint(0, level)}", object_)
        group.add(f"{' '.join(map(_write_sparql, triple))} .", _write_atom("t", triple), triple)

    def _add_test(self, group, kind, level, outer, depth):
        if kind == "minus":
            # An EXISTS fixes its outer variables, which a MINUS within it then does not count as shared.
            visible = [name for name in group.variables if name not in outer]
            inner = _Group()
            if not visible:
                return
            self._add_triple(inner, level - 1, self._rng.choice(visible), visible)
        else:
            visible = [*outer, *(name for name in group.variables if name not in outer)]
            # Without negations of its own, an EXISTS stays in the positive form of the rule.
            inner = self._draw_group(level - (kind != "exists"), visible, 2 if kind == "exists" else depth + 1)
        pattern = f"{{ {' '.join(inner.sparql)} }}"
        atom = self._define([name for name in visible if f"{name} " in f"{pattern.replace(')', ' ')}"], inner.literals)
        if kind == "exists":
            group.add(f"FILTER EXISTS {pattern}", atom)
        elif kind == "either":
            known = self._rng.choice(group.variables)
            names = [name for name in visible if name == known or f"{name} " in pattern.replace(")", " ")]
            literal = self._define(names, [f"not {atom}"], [f'{_write_clingo(known)} = "a"'])
            group.add(f"FILTER({known} = :a || NOT EXISTS {pattern})", literal, is_negation=True)
        else:
            keyword = "MINUS" if kind == "minus" else "FILTER NOT EXISTS"
            group.add(f"{keyword} {pattern}", f"not {atom}", is_negation=True)

    def _add_path(self, group, level, start, end):
        text, relation = self._draw_path(level, depth=0)
        ends = (start, end) if self._rng.random() < 0.7 else (end, start)
        group.add(f"{_write_sparql(ends[0])} {text} {_write_sparql(ends[1])} .", _write_atom(relation, ends), [end])

    def _draw_path(self, level, depth):
        """Return a path, and the predicate for its pairs. One end must be a node, because `*` matches any term."""
        rng, name = self._rng, f"path{next(self._numbers)}"
        kind = rng.choice("++**?/|^" if depth == 0 else "ppp+/|^" if depth == 1 else "p")
        if kind == "p":
            predicate = f"p{rng.randint(0, level)}"
            self.clauses += f'{name}(X,Y) :- t(X,"{predicate}",Y).\n'
            return _write_sparql(predicate), name
        (text, first), (other_text, second) = (self._draw_path(level, depth + 1) for _ in range(2))
        step, more, none = f"{first}(X,Y)", f"{name}(X,Z), {first}(Z,Y)", "term(X), Y = X"
        bodies = {
            "+": [step, more],
            "*": [none, more],
            "?": [none, step],
            "/": [f"{first}(X,Z), {second}(Z,Y)"],
            "|": [step, f"{second}(X,Y)"],
            "^": [f"{first}(Y,X)"],
        }
        self.clauses += "".join(f"{name}(X,Y) :- {body}.\n" for body in bodies[kind])
        if kind in "/|":
            return f"({text}{kind}{other_text})", name
        return (f"(^{text})" if kind == "^" else f"({text}{kind})"), name


def draw_triple(rng):
    """Return a triple of names over so few terms that cycles and several derivations of one triple are common."""
    level = rng.choice([0, 0, 0, 1, 1, 2, 3])
    if rng.random() < 0.15:
        return rng.choice(NODES), "type", f"C{level}"
    return rng.choice(NODES), f"p{level}", rng.choice(NODES * 3 + NUMBERS)


def draw_schema_triple(rng, *, may_descend):
    """Return a triple for `rdfs-plus`. Unless it `may_descend`, it implies nothing below the level of its premise."""
    source, target = rng.choices(LEVELS, k=2)
    if not may_descend:
        source, target = sorted([source, target])
    return rng.choice(
        [
            (f"C{source}", "subClassOf", f"C{target}"),
            (f"p{source}", "subPropertyOf", f"p{target}"),
            (f"p{source}", rng.choice(["domain", "range"]), f"C{target}"),
            (f"p{source}", "type", rng.choice(["SymmetricProperty", "TransitiveProperty"])),
            (f"p{source}", "inverseOf", f"p{target if may_descend else source}"),
        ]
    )
