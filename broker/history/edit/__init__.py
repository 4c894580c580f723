"""Editing a history: deletions, renames and backfills, and undoing them."""
