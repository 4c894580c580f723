"""The output of a mapping: sorted N-Quads files, a report, and the rejected rows."""
