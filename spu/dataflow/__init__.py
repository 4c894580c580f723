"""The dataflow, which computes the changes of query results from the changed quads.

Theory of operation
-------------------

**Plans.** `planner` turns a query into a *plan*, which consists of rules and operators (`rules` has an example). A
*rule* is a join of tables, with filters and computed values. OPTIONAL, MINUS, EXISTS, UNION and paths are parts of a
rule, and need no state for each query. Variables are numbered, and most constants become *parameters*. So queries that
differ only in names, spelling or constants have equal plans. Each such query is an *instance* of the plan, and all
instances share one `DataflowSpu` (`unit`). Their parameter values are the rows of one more table (`parameters`), which
every rule joins. One run of a rule therefore serves all instances. A whole VALUES block or IN list is one
parameter (`spu/watch_list.py`), and an index finds the lists that have a changed term (`list_indexes`).

**Tables.** The tables are views of the store (`tables`, `paths`), with hash indexes that all plans share (`network`).
An index is a bounded cache, which can be emptied at any time. The dataflow runs after a write has succeeded, so the
caches show the *new* state of the dataset. A second view of each index undoes the write, and shows the *old* state.
A path with a restricted end has an index of what that end reaches (`paths`).
A lookup of the events in a window of time reads an index that has only the recent ones (`windows`).

**Deltas.** A change is a collection of rows with weights. The *weight* is the number of copies that were added, and is
negative for removed copies. The change of a join is a sum with one term for each of its tables:

    Δ(A ⋈ B ⋈ C)  =  ΔA ⋈ old B ⋈ old C  +  new A ⋈ ΔB ⋈ old C  +  new A ⋈ new B ⋈ ΔC

Each term starts at the changed rows of one table, and looks up the other tables. `deltas` lists the terms, `join_order`
orders their lookups, and `codegen` writes a Python function of nested loops for each. The weighted rows of all terms
add up to the exact change. Running a rule changes no state, so the rule can run again for fewer instances, or run once
for the sum of several writes.

**Skipped plans.** A write runs a plan only if a changed quad matches one of its patterns and is linked to its constants
(`anchors`), and if the plan can notice that change (`blind_spots`).

**Operators.** Aggregates, ASK, LIMIT and OFFSET, CONSTRUCT, REDUCED and some DISTINCT need state for each
instance (`operators`). An *operator* takes the changed rows of one rule, and is a table for later rules.
`program` runs the rules and operators in order, so subscribers never see an intermediate state.

**Time.** When a comparison with NOW() flips, a term starts at the times that are due. The query's clock tracks the
stored times (`spu/query_clock.py`), and an operator those that the query computes (`planner/deadlines.py`).

**Initial results** and the first state of the operators come from the plan's rules, if those find them in a few steps.
Otherwise they come from Oxigraph (`loading`), in the background if that may take long.
The docstring of `unit` describes the life cycle of an instance.

**Free choices.** For some operators SPARQL allows several results, such as any value for SAMPLE, or any rows at a
LIMIT. Their stage in the plan has `chooses_freely` set. Oxigraph could choose differently in each query, so the
dataflow never asks it for rows that depend on such an operator (`Plan.depends_on_choice`). The rules compute those rows
from the operator's own rows, even for the initial results. If the query moves to full evaluation, `aligned_queries`
lets the store choose like the operators.

**Choices.** The cheapest order of a join, and the cheaper end of a path, depend on the data. So the dataflow starts
with a guess, and tries the alternatives with a growing limit on steps once that takes long (`Budget.attempt`).

**Costs.** A term is cheap if each lookup starts from a value that the changed row leads to. `cost_warnings` finds the
plans for which that does not hold, so that `explain` can report them.

**Exactness.** Oxigraph defines the results. The planner refuses a query whose results depend on the order in which
Oxigraph evaluates it, and `NaiveSpu` serves that query. Python computes an expression only where it is certain to get
Oxigraph's value, and asks Oxigraph otherwise (`functions`).

**Limits.** Rules count their *steps*, which are roughly iterations of a loop, and read the clock at intervals of steps
(`run`). All rules of a write share one time budget (`broker/runtime/write_budget.py`), and the state of operators and
paths has a maximum size. A plan may exceed that time for as long as giving up would take, which it knows from loading
its instances. An instance that exceeds either limit continues in the background, by full evaluation, and the other
instances of its plan stay (`isolation`). Where there is no background evaluation, as for a history, a generous limit on
steps replaces both limits.
"""
