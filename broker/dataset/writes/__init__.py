"""Writing quads into an Oxigraph store: one atomic delta, many small transactions, or a copy of another store."""
