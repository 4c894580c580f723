"""The tracker's model of each stream's overlay, and the algorithms that decide which nodes are linked."""
