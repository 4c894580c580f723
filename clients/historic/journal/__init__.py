"""Reads a broker's journal as a Spark data source."""
