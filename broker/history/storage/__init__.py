"""The SQLite file of a history: its formats, its tables, and the lookup of its points."""
