"""The rewrite that makes Oxigraph look up what is known, instead of reading all quads of a predicate.

Theory of operation. Oxigraph scans if an OPTIONAL has several patterns about one subject, if a BIND computes the
subject, or if only a FILTER or a late VALUES names it. It plans no joins inside EXISTS, and ignores substitutions. But
its LATERAL evaluates a pattern for each solution before it, with that solution's terms filled in, and is never
reordered:

    ?s :id "S7" OPTIONAL { ?s :value ?v ; :seen ?t }
    ?s :id "S7" LATERAL { OPTIONAL { ?s :value ?v . LATERAL { ?s :seen ?t } } }

The `planner` walks each group from left to right, and tracks the *known* variables, whose values are worth looking up.
They come from VALUES, from BIND, from the row that an EXISTS tests, from the caller, and from the *starts*: the most
selective of the patterns that are joined with each other (`starts`). Then:

- Triple patterns that known variables lead to become a *chain* of LATERAL, the most selective first (`chains`).
- An OPTIONAL, GRAPH or UNION that begins with such patterns is *lifted* into a LATERAL, unless its results could then
  change because it sees the outer variables (`scopes`).
- The constants of a FILTER or of a late VALUES become a *seed*, a VALUES block before the patterns (`seeds`).
- `OPTIONAL { P } FILTER(!BOUND(?x))` becomes `FILTER NOT EXISTS { P }` (`negation`).
- If several constants could be the start of an update's WHERE clause, the data decides (`rarest_constant`).

Everything else keeps Oxigraph's own plan, and so does a text that already has LATERAL.
"""
