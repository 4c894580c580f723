"""The parts of a broker whose settings can be reloaded. `broker/lifecycle.py` explains their life cycle."""
