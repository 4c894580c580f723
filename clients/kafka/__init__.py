"""Reads a journal that is stored in Kafka. Requires the `kafka` extra."""
