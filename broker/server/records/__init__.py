"""The routes on which administrators search the journal, and undo one of its records."""
