"""Inference: keeping the consequences of rules in the default graph, as part of each update.

Start reading at reasoner.py, which the store calls. closure.py has the algorithm, joins.py applies single rules,
graphs.py finds triples, and rules.py reads rule files. A broker without rules does not import this package.
"""
