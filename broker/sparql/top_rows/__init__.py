"""ORDER BY with LIMIT, without sorting all rows. This package can be deleted once Oxigraph has a bounded sort.

Theory of operation. Oxigraph joins and sorts all rows before it applies a LIMIT. It is quick at comparing numbers and
times, but it reads a text or an IRI from the store again for each comparison. So a *ranking*, a SELECT with ORDER BY
and LIMIT that the planner expects to be large, is evaluated by helper queries before the query itself starts. The
query then gets the ranking's rows as a table.

A helper query lets Oxigraph sort some *candidates* by the first key alone. Python reads those only up to the end of the
LIMIT, and orders the ones that tie by the further keys. Where the candidates depend on the page, the columns break the
remaining ties, so that the pages of a ranking fit together. There are two ways to find the candidates:

1. If one triple pattern gives the first key, and a fair share of its matches lead to rows, the joins start from that
   pattern. A random sample of its matches yields a *bound*: a key that somewhat more rows reach than the LIMIT needs.
   Only the matches within that bound are joined. If they give too few rows, a wider bound is tried. The sample affects
   only the cost, because all rows within a bound come before all other rows.
2. Otherwise all rows are joined, and a filter drops each row whose key is a long text or an IRI that enough earlier
   rows beat.

If a large share of the rows tie in the first key, Python is quicker than Oxigraph only at ordering long texts and IRIs.
So if the first rows have none among their keys, Oxigraph sorts all rows by all keys.

The order is that of `../sort_keys.py`. SPARQL's `<` and `>` are only a quick test that excludes most matches.

The broker's process plans a ranking (`planning.py`), and sends the plan (`ranking.py`) to the process that evaluates
the query (`evaluation.py`).
"""
