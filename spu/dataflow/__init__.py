"""The dataflow, which computes the changes of query results from the changed quads.

Theory of operation
-------------------

**Plans.** `planner` turns a query into *rules* (`rules`). A rule is a join of tables, with filters and computed values.
OPTIONAL, MINUS, EXISTS, UNION and paths are parts of a rule, and store nothing. Variables are numbered, and most
constants become *parameters*. So queries that differ only in names, spelling or constants have equal plans. They share
one `DataflowSpu` (`unit`), in which each combination of constants is a row of one more table (`parameters`).

**Tables.** The tables are views of the store (`tables`, `paths`), with hash indexes that all plans share. An index is a
bounded cache, which can be emptied at any time. The dataflow runs after a write has succeeded, so the caches show the
dataset as it is. A second view of each index takes the write back, and shows the dataset as it was.

**Deltas.** The change of a join is a sum with one term for each of its tables:

    Δ(A ⋈ B ⋈ C)  =  ΔA ⋈ old B ⋈ old C  +  new A ⋈ ΔB ⋈ old C  +  new A ⋈ new B ⋈ ΔC

Each term starts at the changed rows of one table, whose weights are 1 or -1, and looks up the other tables. `deltas`
lists the terms, `join_order` orders their lookups, and `codegen` writes a Python function of nested loops for each.
The weighted rows of all terms add up to the exact change. Since a rule reads only the store and the delta, it can be
run again, for fewer instances or for the sum of several writes.

**Operators.** Aggregates, rankings, CONSTRUCT and some DISTINCT need state (`operators`). Each operator takes the
changed rows of one rule, and is a table for later rules. A plan runs its operators in order, so subscribers never see
an intermediate state.

**Initial results** come from Oxigraph, like the first state of the operators (`loading`), in the background if they are
large. The writes since the snapshot are then applied as one delta. A further instance of a running plan first tries its
rules. `unit` has the life cycle of an instance.

**Free choices.** SPARQL allows some operators several results, such as any of the rows that tie at a limit. Their stage
says so in `chooses_freely`. Oxigraph could choose differently in each query, so it is never asked for rows that depend
on such an operator (`Plan.depends_on_choice`). The rules compute those from the operator's own rows, also at the start.

**Exactness.** Oxigraph defines the results. The planner refuses a query whose results depend on the order in which
Oxigraph evaluates it, and `NaiveSpu` serves it. Python computes an expression only where the value is beyond doubt,
and asks Oxigraph otherwise (`functions`).

**Bounds.** Rules count their steps, and read the clock every so many (`run`). All rules of a write share one budget of
time (`broker/runtime/write_budget.py`), and the state of operators has limits. An instance that exceeds either
continues in the background, by full evaluation, and the other instances of its plan stay (`isolation`). Where there is
no background, as for a history, a generous number of steps replaces the time.
"""
