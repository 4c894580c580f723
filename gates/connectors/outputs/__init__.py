"""Outputs, which deliver the changes of a query's results in order, and the templates of their requests."""
