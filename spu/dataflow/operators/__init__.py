"""The operators, which keep the state of one subscribed query: aggregates, rankings, DISTINCT and CONSTRUCT.

`operator` defines their interface. `aggregate`, `ranking` and `distinct` implement it, and the other modules help
those.
"""
