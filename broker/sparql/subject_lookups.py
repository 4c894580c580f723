"""A rewrite that makes the WHERE clause of an update look up the properties of a known subject.

Oxigraph reads all quads of a predicate if the pattern is one of several in an OPTIONAL, or if a BIND computes its
subject. In memory, that scan also passes every deleted quad, so each reading of a sensor makes the next one slower.
LATERAL evaluates the patterns for each solution before it instead:

    BIND(IRI(?name) AS ?s) OPTIONAL { ?s :value ?v ; :seen ?t }
    BIND(IRI(?name) AS ?s) LATERAL { OPTIONAL { ?s :value ?v ; :seen ?t } }

This is exact for plain triple patterns, as `ordering` explains. Only the clause's outermost group is rewritten.
"""

from __future__ import annotations

from .parser import SparqlTextRewriter
from .tree import (
    Bind,
    GroupGraphPattern,
    OptionalPattern,
    PredicatePath,
    TriplesBlock,
    TripleTerm,
    Values,
    variables_of_triple,
)


def rewrite_to_look_up_subjects(where: GroupGraphPattern, rewriter: SparqlTextRewriter) -> None:
    """Put the patterns about subjects that earlier elements bind into LATERAL. Call this after all other rewrites."""
    blocks = [element for element in where.elements if isinstance(element, TriplesBlock)]
    # The workaround for paths moves patterns between blocks, and adds VALUES, which LATERAL would refuse.
    has_paths = any(not isinstance(path, PredicatePath) for block in blocks for _, path, _ in block.triple_patterns)
    bound: set[str] = set()
    computed: set[str] = set()
    for element in where.elements:
        match element:
            case Bind(_, variable):
                computed.add(variable)
            case Values(_, always_bound):
                bound |= always_bound
            case TriplesBlock():
                if not has_paths and _starts_at_subjects(element, computed):
                    _enclose_in_lateral(element.start_offset, element.end_offset, rewriter)
                bound.update(*map(variables_of_triple, element.triple_patterns))
            case OptionalPattern(GroupGraphPattern([TriplesBlock() as block]) as group, start):
                is_unchanged = rewriter.text_between(start, start + 1) == "OPTIONAL"  # and not a NOT EXISTS by now
                if is_unchanged and _starts_at_subjects(block, bound | computed):
                    _enclose_in_lateral(start, group.end_offset, rewriter)


def _starts_at_subjects(block: TriplesBlock, subjects: set[str]) -> bool:
    """Check that each pattern is plain, and is about one of `subjects` or about a variable of an earlier pattern."""
    known = set(subjects)
    for triple in block.triple_patterns:
        subject, path, object_ = triple
        # A blank node's label must stay within one group.
        is_plain_object = not object_.startswith("_:") if isinstance(object_, str) else type(object_) is not TripleTerm
        if not (isinstance(subject, str) and subject in known and isinstance(path, PredicatePath) and is_plain_object):
            return False
        known.update(variables_of_triple(triple))
    return True


def _enclose_in_lateral(start: int, end: int, rewriter: SparqlTextRewriter) -> None:
    rewriter.replace(start, end, f"LATERAL {{ {rewriter.text_between(start, end)} }}")
