"""A query rewrite that makes Oxigraph use index lookups where it would scan all quads of a predicate.

Theory of operation. Oxigraph scans if an OPTIONAL has several patterns about one subject, if a BIND computes the
subject, or if only a FILTER or a later VALUES gives the subject's value. Its optimizer plans no joins inside EXISTS,
and ignores substituted variables. But Oxigraph has a SPARQL extension that it never reorders: `A LATERAL { B }`
evaluates B once for each solution of A, with that solution's terms filled in. So the first line becomes the second:

    ?s :id "S7" OPTIONAL { ?s :value ?v ; :seen ?t }
    ?s :id "S7" LATERAL { OPTIONAL { ?s :value ?v . LATERAL { ?s :seen ?t } } }

The `planner` walks each group from left to right, and tracks the *known* variables, whose values are worth looking up.
They come from VALUES, from BIND, from the row that an EXISTS tests, from the caller, and from the *start patterns*:
the most selective of the triple patterns that are joined with each other (`starts`). Then:

- Triple patterns connected to known variables become a *chain* of LATERAL, the most selective first (`chains`).
- An OPTIONAL, GRAPH or UNION that begins with such patterns is *lifted*, that is, wrapped in a LATERAL, unless
  seeing the outer variables could change its results (`scopes`).
- The constants of a FILTER or of a later VALUES become a *seed*, a VALUES block before the patterns (`seeds`).
- `OPTIONAL { P } FILTER(!BOUND(?x))` becomes `FILTER NOT EXISTS { P }` (`negation`).
- If an update's WHERE clause has several start patterns, the one with the fewest matches goes first
  (`rarest_constant`).

Everything else keeps Oxigraph's own plan, and so does a text that already has LATERAL.
"""
