"""Parsers for mappings in RML, R2RML and YARRRML."""
