"""Property paths with `*`, `+` and `?`.

A path's *table* stores nothing, and searches when a pair is looked up or a link changes. That is cheap where a term has
few ancestors, but in a network each search covers much of the graph. So a path with `*` or `+` gets an *index* if the
query restricts one of its ends. The index follows only what the terms at that end, the *roots*, reach. The package
`roots` chooses them.

| module | job |
|---|---|
| `search` | Follows the links of a path. |
| `table` | Looks pairs up, and finds the changed pairs, without an index. |
| `reachability` | Keeps what some roots reach up to date. |
| `shared` | Holds those searches for all plans that have the same path. |
| `hierarchies` | Does without a stored search where each term has few ancestors. |
| `index` | Shows the pairs of its own roots to the rules of one plan. |
"""
