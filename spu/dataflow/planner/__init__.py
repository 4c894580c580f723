"""The planner, which turns a query's syntax tree into rules. Its entry points are `plan_query` and `PlanCache`.

One object plans one query. Its class is split into four layers, each a subclass of the one above:

    TriplePlanner       triples.py        slots, constants and parameters; triple patterns and paths
    ExpressionPlanner   expressions.py    FILTER, BIND, EXISTS, IN (with `lists`), and comparisons with NOW()
    GroupPlanner        groups.py         joins, OPTIONAL, MINUS, UNION, GRAPH and VALUES
    _QueryPlanner       queries.py        SELECT and the other query forms; all operators

A layer calls only its own methods and those that it inherits, with two exceptions where the grammar is recursive. Both
are abstract methods: `plan_group`, for the pattern of an EXISTS, and `plan_sub_select`, for a SELECT inside a group.

Each part of the query becomes a `Fragment`: a list of items, and the slot of each variable in scope. A part is planned
by itself and then joined with its neighbors, as SPARQL defines it.

Variables get their slots in increasing order. So a method that plans a nested part first saves `next_slot`, under a
name such as `first` or `first_own_slot`. A lower slot in the part's items then belongs to the enclosing rule.

The planner raises `UnsupportedQuery` for a form whose results depend on the order in which Oxigraph evaluates it, or
whose changes cannot be found from the changed quads. The message is the reason that `/explain` shows.
"""
