"""Checking the settings and putting them in force, at a start, a reload and a takeover."""
