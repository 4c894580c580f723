"""SPARQL Processing Units (SPUs), which compute how an update changes the results of a query.

`analysis/` finds what a query depends on, and `query_index.py` finds the queries that an update affects. `dataflow/`
computes their changes from the changed quads, and `units/naive.py` by evaluating them again. Start reading at
`units/unit.py`, and then at the docstring of `dataflow/`.
"""
