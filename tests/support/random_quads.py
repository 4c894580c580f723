"""Random datasets whose terms are easy to mistake for other parts of an N-Quads line."""

from __future__ import annotations

from random import Random

from pyoxigraph import Quad, RdfFormat, parse

GRAPHS = ("", "<http://localhost/g>", "<http://localhost/hidden>", "<http://localhost/g2>", "<http://[::1]/é>")
_SUBJECTS = ("<http://e/s>", "<http://e/s1>", "<http://e/s/../2>", "_:b", "_:b1", "_:b.2", *GRAPHS[1:3])
_PREDICATES = ("<http://e/p>", "<http://e/q>", "<http://www.w3.org/1999/02/22-rdf-syntax-ns#type>")
_OBJECTS = (
    *_SUBJECTS,
    "<urn:triplewire:inferred>",
    '""',
    '"é\\r\\n\\t\\\\\\u2028\\u0085\\u000c"@fr',
    '"a"@en--rtl',
    '"a <http://localhost/g>"',
    '"a <http://localhost/g> .\\n"',
    '"a \\" <urn:triplewire:inferred> ."',
    '"a _:b"@en',
    '"} { #"',
    '"a b"^^<http://localhost/g>',
    *(
        f'"{text}"^^<http://www.w3.org/2001/XMLSchema#{name}>'
        for text, name in (("7", "integer"), ("1.5", "decimal"), ("2.5", "double"), ("true", "boolean"), ("x", "date"))
    ),
    "<<( _:b <http://e/p> <http://localhost/g> )>>",
    '<<( <http://e/s> <http://e/p> <<( _:b1 <http://e/q> "a b" )>> )>>',
)


def generate_quads(random: Random, count: int) -> list[Quad]:
    """Return up to `count` distinct quads in the graphs `GRAPHS`."""
    lines = [" ".join(map(random.choice, (_SUBJECTS, _PREDICATES, _OBJECTS, GRAPHS))) + " ." for _ in range(count)]
    return list(dict.fromkeys(parse("\n".join(lines), RdfFormat.N_QUADS)))
