"""Reads of the dataset by index lookups, for work that is too small to be worth a SPARQL query."""
