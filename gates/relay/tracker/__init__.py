"""The tracker: an HTTP server that knows all nodes, and assigns each its neighbors."""
