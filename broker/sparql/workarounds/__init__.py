"""The workarounds for Oxigraph's departures from the standard.

| module            | what Oxigraph does                                                                           |
|-------------------|----------------------------------------------------------------------------------------------|
| `blank_nodes`     | Returns the same node for `BNODE(text)` in every solution and every request.                 |
| `casts`           | Casts a double to a decimal with all its binary digits. Has no `xsd:int`, and no long ones.  |
| `columns`         | Sorts the columns of `SELECT *`. Refuses some names in queries with aggregates.              |
| `datasets`        | Matches a triple once for each default graph that has it.                                    |
| `functions`       | Fails on `IN ()`, errors in COUNT and non-strings in GROUP_CONCAT. Miscounts `DISTINCT *`.   |
| `graphs`          | Does not evaluate a sub-SELECT or VALUES in each graph of `GRAPH ?g`.                        |
| `long_lists`      | Compares each solution with every entry of an `IN`, however long the list is.                |
| `minus`           | Counts the variables from outside EXISTS or `GRAPH ?g` as shared by both sides of a MINUS.   |
| `now_comparisons` | Has no implicit time zone, and cannot compare a date or a year with NOW().                   |
| `operands`        | Cannot compute with the derived literals and long numbers of an `OxigraphStore`.             |
| `paths`           | Miscounts the matches of alternatives, negated sets, `+`, and paths of length zero.          |
| `products`        | Leaves many products and quotients of decimals without a value.                              |
| `regex`           | Reads patterns and replacement strings in another syntax. Finds short patterns too large.    |
| `services`        | Forgets derived datatypes in the results of a SERVICE.                                       |
| `time_arithmetic` | Adds a duration to a time, but not a time to a duration.                                     |

`translation` applies most of them to each query and WHERE clause, with the help of `patterns`. One more workaround is
outside this package, because the parser applies it: `sparql.trig`, for the annotations that Oxigraph's TriG reader gets
wrong. What the broker adds to SPARQL's expressions is in `sparql.expressions`.

A workaround applies however the query is spelled, and whatever its size. One that needs an operand twice gives a
template to `copies`, which never declines. One that cannot handle a query raises an error, as `columns` does.

`tests/broker/sparql/workarounds/test_oxigraph.py` has a test for each fault, which fails once Oxigraph no longer has
it, and which is repeated with operands that cannot be copied. The faults that remain are in
`docs/reference/sparql.md`.
"""
