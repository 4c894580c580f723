"""Validation with SHACL: keeping a report of the violations current as the data changes.

SHACL Core is checked as part of each update. Start reading at validator.py, which the store calls. dependencies.py
finds what a change can affect, interpreter.py checks it, and report.py turns the results into quads. named_graphs.py
extends this to named graphs, patterns.py matches `sh:pattern`, and allowance.py chooses the results that fit into
`max_results`. refusal.py refuses an invalid update, and new_violations.py decides which of its violations are new.
The earlier results are read from the report, so the validator has no state that a failed write or a rollback can spoil.

SPARQL constraints and targets are evaluated after the update, as subscriptions that `broker/automation/constraints.py`
runs. query_reader.py builds their queries, and prebinding.py rewrites a constraint's query to cover all focus nodes at
once. shape_queries.py turns solutions into results, and query_results.py computes the changes to the reports.

reader.py builds the shapes from files, with the constraints in components.py. extensions.py detects features of
SHACL 1.2 and DASH, omissions.py records the parts of the shapes that are left out, and pattern_warning.py warns about
patterns on literals that the store rewrites. SHACL rules are read with the same modules, by
`broker/inference/shacl/`. A broker without shapes or such rules does not import this package.

Paragraph numbers refer to the W3C Recommendation "Shapes Constraint Language (SHACL)" of 20 July 2017.
"""
