"""The wire formats between nodes and trackers, and the signatures that protect them."""
