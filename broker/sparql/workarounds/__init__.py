"""The workarounds for Oxigraph's departures from the standard."""
