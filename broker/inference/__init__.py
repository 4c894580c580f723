"""Inference: keeping the consequences of rules in the default graph and in listed named graphs, as part of each update.

Start reading at reasoner.py, which the store calls. A broker without rules does not import this package.

| module | job |
|---|---|
| `rules` | Reads and checks rule files. |
| `rule_checks` | Refuses the queries that cannot be rules. |
| `shacl` | Reads SHACL rules from RDF files. |
| `steps` | Turns the intermediate steps of generated rules into auxiliary facts. |
| `owl_rl` | Hides the intermediate steps of the built-in rule set `owl-rl`. |
| `clauses` | The form in which rules are evaluated. |
| `translation` | Turns a rule's syntax tree into clauses. |
| `paths` | Turns property paths into the items of clauses. |
| `expressions` | Evaluates the expressions of FILTER and BIND. |
| `plain_numbers` | A fast path for arithmetic and aggregates of short numbers. |
| `defaults` | Gives guards and defaults their meaning. |
| `new_nodes` | Labels the blank nodes of a template. |
| `totals` | Represents the groups of a sub-SELECT, and computes their values. |
| `possible_results` | Follows the results of negations and totals through the rules and the schema. |
| `strata` | Orders the negations and totals, and finds cycles through negations. |
| `recursions` | Derives the links that order totals which rest on totals. |
| `components` | Finds the cycles of a directed graph. |
| `facts` | Triples as tuples of texts, and sets of them. |
| `graphs` | Finds triples in the store. |
| `pending_graph` | Finds them in a graph whose changes are not written yet. |
| `joins` | Finds the solutions of a clause, in an order that the data decides. |
| `index` | Selects the joins that a changed triple concerns. |
| `bulk_starts` | Looks up the schema once for many facts of one class or predicate. |
| `budget` | Counts the work and the results of an update against the limits. |
| `closure` | The algorithm for one graph. |
| `pending_groups` | Orders the groups that it must evaluate, and finds a total that rests on itself. |
| `transitivity` | Refuses the closure of a transitive predicate early, if it would exceed the limit. |
| `correction` | Combines the graphs, and corrects an update's delta. |
| `graph_corrections` | Turns the result for each graph into quads. |
| `rank_cache` | Keeps the ranks on disk, so that a start need not infer again. |
| `rank_frames` | Encodes their changes for that file. |
| `proofs` | Explains why a triple is inferred. |
| `fixed_graphs` | Shows a proof the graphs of one moment, while updates continue. |
| `proof_pacing` | Lets updates pass during a proof. |
"""
