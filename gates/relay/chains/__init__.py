"""Delivery of a stream's events between nodes: flooding, deduplication, ordering, and recovery of gaps."""
