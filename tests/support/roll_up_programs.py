"""Rules whose totals rest on each other along `:part`, each written twice: in SPARQL, and in the language of clingo.

The clauses for clingo have no recursion. They compute all totals again in rounds, each from those of the round before.
Without a cycle in `link`, the last round has the final values. Nothing here imports the broker.
"""

from __future__ import annotations

from .rule_programs import NODES, DrawnRule

_ROUNDS = len(NODES) + 2
# In the clauses, `old` has the results of the round before, and `new` those of this round.
_ROLL_UPS = [
    (  # a cost
        [
            "?w :sum ?s",
            "SELECT ?w (SUM(?n) AS ?s) { LINK { ?x :p0 ?n FILTER isNumeric(?n) } UNION { ?x :sum ?n } } GROUP BY ?w",
        ],
        """summand(W,N,X,0) :- link(W,X), t(X,"p0",N), number(N). summand(W,N,X,1) :- link(W,X), old(X,"sum",N).
        new(W,"sum",S) :- summand(W,_,_,_), S = #sum { N,X,I : summand(W,N,X,I) }.""",
    ),
    (  # a critical path, with a negation of the total
        [
            "?w :end ?e",
            "?w :p0 ?d FILTER isNumeric(?d) OPTIONAL { SELECT ?w (MAX(?n) AS ?m) { LINK ?x :end ?n } GROUP BY ?w } "
            "BIND(?d + COALESCE(?m, 0) AS ?e)",
        ],
        """new(W,"end",D+M) :- t(W,"p0",D), number(D), M = #max { 0; N : link(W,X), old(X,"end",N) }.""",
    ),
    (  # a game, in which the value of a total decides whether another has a member
        [
            "?w :wins :a",
            "SELECT ?w { LINK OPTIONAL { ?x :wins ?y } } GROUP BY ?w HAVING(COUNT(?y) < COUNT(*))",
        ],
        """new(W,"wins","a") :- link(W,X), not old(X,"wins","a").""",
    ),
    (  # two rules, and two keys
        [
            "?w :most ?n",
            "SELECT ?k ?w (COUNT(DISTINCT ?v) AS ?n) { LINK ?x :p1 ?k ; :shows ?v } GROUP BY ?k ?w",
            "?x :shows ?v",
            "?x :most|:p0 ?v",
        ],
        """seen(W,K,V) :- link(W,X), t(X,"p1",K), old(X,"shows",V).
        new(W,"most",N) :- seen(W,K,_), N = #count { V : seen(W,K,V) }.
        new(X,"shows",V) :- new(X,"most",V). new(X,"shows",V) :- t(X,"p0",V).""",
    ),
]


class RollUpProgram:
    """The `rules` of one roll-up, and their `clauses`. Those show each link as a triple with the predicate `link`."""

    def __init__(self, rng):
        parts, clauses = _ROLL_UPS[number := rng.randrange(len(_ROLL_UPS))]
        link, literals = "?w :part ?x .", 't(W,"part",X)'
        if rng.random() < 0.5:
            level = rng.randrange(4)
            link += f" FILTER NOT EXISTS {{ ?w :p{level} ?x }}"
            literals += f', not t(W,"p{level}",X)'
        if number == len(_ROLL_UPS) - 1:
            literals += ', t(X,"p1",_)'
        texts = [
            f"CONSTRUCT {{ {template} }} WHERE {{ {where.replace('LINK', link)} }}"
            for template, where in zip(parts[::2], parts[1::2], strict=True)
        ]
        self.rules = [DrawnRule(text, text, negation_count=None) for text in texts]
        self.clauses = f'link(W,X) :- {literals}. #show t(W,"link",X) : link(W,X).\n'
        for round_ in range(1, _ROUNDS + 1):
            own_clauses = clauses.replace("old(", f"round{round_ - 1}(").replace("new(", f"round{round_}(")
            own_clauses = own_clauses.replace("summand(", f"summand{round_}(").replace("seen(", f"seen{round_}(")
            self.clauses += f"{own_clauses} round{round_}(S,P,O) :- asserted(S,P,O).\n"
        self.clauses += f"#show t(S,P,O) : round{_ROUNDS}(S,P,O).\n"


def draw_part(rng):
    """Return a triple for a hierarchy, which sometimes points upward."""
    whole, part = sorted(rng.sample(NODES, 2), reverse=rng.random() < 0.25)
    return whole, "part", part


def has_cycle(links):
    """Return whether some triples form a cycle."""
    pairs = {(whole, part) for whole, _, part in links}
    for _ in NODES:
        pairs = {pair for pair in pairs if any(pair[1] == other[0] for other in pairs)}
    return bool(pairs)
