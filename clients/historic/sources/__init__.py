"""Readers that open source files of each format as Spark tables."""
