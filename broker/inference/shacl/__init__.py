"""SHACL rules ("SHACL Advanced Features", section 8), as clauses of the reasoner.

Theory of operation. The RDF files of `inference.rules` together are one shapes graph, which is read as for validation.
The rules apply to the data, and see no triple of those files unless that is also loaded.

Auxiliary facts link each focus node to a *key*, which stands for the targets of a shape (`targets.py`). A condition
narrows those nodes to a further key (`conditions.py`). Each rule then becomes a CONSTRUCT query that joins `$this` with
the focus nodes of its key (`reader.py`), and is translated like any other rule (`queries.py`). A triple rule with a
constant predicate and object needs no query: all such rules are rows of one table for each predicate.

SHACL runs each rule once, in the order of `sh:order`. Here the rules run until nothing new follows, so that the result
can be maintained. A negation on a cycle then reads only asserted triples (`defaults.py`), and a new node is determined
by its solution (`new_nodes.py`).
"""
