"""Inference: keeping the consequences of rules in the default graph and in listed named graphs, as part of each update.

Start reading at reasoner.py, which the store calls. correction.py combines the graphs, closure.py has the algorithm for
one graph, joins.py applies single rules, graphs.py finds triples, and rules.py reads rule files. A broker without rules
does not import this package.
"""
