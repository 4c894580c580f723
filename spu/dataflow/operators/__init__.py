"""The operators, which keep the state of one subscribed query: aggregates, LIMIT, DISTINCT and CONSTRUCT.

`operator` defines their interface. `aggregate`, `ranking`, `slicing` and `distinct` implement it, and the other modules
help those.
"""
