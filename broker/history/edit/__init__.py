"""Deletions, renames and backfills of a history, and their undoing."""
