"""Connections to Kafka, and the reading of a journal that is kept there; needs the extra `kafka`."""
