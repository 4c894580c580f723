"""The short mapping, a TOML format for sensor observations: its parser, and drafts generated from a CSV file."""
