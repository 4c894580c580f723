"""Subscription processing units (SPUs), which compute how an update changes the results of a query.

`analysis/` finds what a query depends on, `query_index.py` finds the queries that an update affects, and
`units/` computes their changes. Start reading at `units/unit.py` and `units/choice.py`.
"""
