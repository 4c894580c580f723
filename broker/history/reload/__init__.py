"""Bringing a history's file up to date at a start or for a new definition, while the dataset keeps changing."""
