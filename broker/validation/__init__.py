"""Validation with SHACL Core: keeping a report of the violations current, as part of each update.

Start reading at validator.py, which the store calls. dependencies.py finds what a change can affect, interpreter.py
checks it, and report.py turns the results into quads. reader.py builds the shapes from files, with the constraints in
components.py. A broker without shapes does not import this package.

Paragraph numbers refer to the W3C Recommendation "Shapes Constraint Language (SHACL)" of 20 July 2017.
"""
