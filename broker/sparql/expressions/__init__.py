"""The functions and operators of SPARQL's expressions, and their evaluation outside a query.

An expression has the value that Oxigraph gives its translation, wherever the expression is written. A query gets that
value directly. Subscriptions, prepared updates, rules and triggers have their rows in Python. They ask `certain` first,
and give the other rows to a `RowEvaluator`, or to the store if the `table` says that the expression is not cheap.

| module                                | job                                                                       |
|---------------------------------------|---------------------------------------------------------------------------|
| `table`                               | Each function's name, implementation, cost and volatility.                |
| `rewriting`                           | Translates expressions, with the table and the `workarounds`.             |
| `evaluation`                          | Runs a translated text, with the Python functions that it calls.          |
| `rows`                                | Lets Oxigraph evaluate expressions over rows that are in memory.          |
| `certain`                             | Computes the operations for which Python is certain of Oxigraph's value.  |
| `compiler`                            | Composes those operations for a syntax tree.                              |
| `numbers`, `times`, `comparison_keys` | Read and write values as Oxigraph does.                                   |
| `mathematics`, `texts`, `zones`       | Implement the functions that the broker adds to SPARQL.                   |
| `sums`                                | Adds up the values of SUM and AVG, whatever their order.                  |
| `durations`, `string_sums`            | Extend SUM and AVG to durations, and `+` to strings.                      |
| `choices`                             | Makes SAMPLE and GROUP_CONCAT repeatable for subscriptions.               |
"""
