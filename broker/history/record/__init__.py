"""Turning journal records into points, and writing those to a history's file."""
