"""The planner that orders the joins of a query by statistics about the data.

Theory of operation. Oxigraph orders joins without statistics. Asked for the devices that share both a unit and a room,
it may pair all devices of a unit before it looks at their rooms. It also scans where a lookup would do, as for an
OPTIONAL with several patterns, and it optimizes nothing inside EXISTS. But it has a SPARQL extension that it never
reorders: `A LATERAL { B }` evaluates B once for each row (solution) of A, with that row's terms filled in. So a plan
can be written as SPARQL text. The first line below becomes the second:

    ?s a :Sensor ; :id "S7" OPTIONAL { ?s :value ?v ; :seen ?t }
    ?s :id "S7" LATERAL { ?s a :Sensor } LATERAL { OPTIONAL { ?s :value ?v LATERAL { ?s :seen ?t } } }

The package uses these terms:

- The *figures* of a triple pattern are its statistics: how many quads match it, and how many of those share a term.
  Those of a path with `*` or `+` say how far a search leads in each direction.
- An *operand* is one input of a join, such as a triple pattern, a UNION, a VALUES block or an EXISTS.
- A *run* is a series of operands that may be joined in any order. OPTIONAL, BIND and MINUS end a run.
- A *seed* is an operand that lists the values of a variable. It comes from a FILTER or from a later VALUES block.
- A *condition* is a test in a FILTER that is likely to remove many rows, such as a threshold.
- An operand is joined by *lookups*, which evaluate it once for each row so far, or by a *hash join*, which evaluates
  it only once.
- A variable is *given* if it has a value before the evaluation starts, from the caller or from an enclosing group.
- The *shape* of a query is its text with placeholders for the constants. Plans are cached by shape and figures.

`query` is the entry point. Planning takes four steps:

1. `figures` lists the patterns whose figures the query needs, and the store supplies those (`store/statistics.py`).
2. `operands` splits each group into runs, and adds the seeds that `seeds` finds.
3. `planner` and `search` find a cheap order for each run, with the row counts from `estimates`, `group_estimates` and
   `conditions`. `early_end` lowers the price of lookups under ASK, LIMIT and EXISTS. `lookahead` lets a run start from
   an operand of a later run. `scopes` says where lookups would change the results, and `negation` where they can stop
   at their first match. `exists` says where EXISTS and MINUS can be evaluated either once or for each row, and
   `exists_planner` chooses.
4. `writer` rewrites each group in that order. On disk, `scan_chains` first replaces some lookups with hash joins.

A plan needs the figures of all its predicates, because a mixture of figures and guesses can be far worse than either.
Without figures, Oxigraph orders the joins. The exceptions are EXISTS and queries with given variables, which Oxigraph
does not optimize, and queries with a transitive path, which it may search for each row. The planner orders those by
Oxigraph's own assumptions. A query that has LATERAL is not planned.
The results are the same in every case, because `scopes` also restricts the lookups that Oxigraph may choose.

The figures of each predicate and path come from *probes* in a reader process (`broker/store/statistics.py`). Reader
threads and background evaluations wait for missing figures. The core and the event loop only read cached ones, and
leave the order to Oxigraph until a background thread has probed (`broker/store/figure_supply.py`).
"""
