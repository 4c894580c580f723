"""The parts of a broker whose settings can be reloaded. `broker/model/lifecycle.py` explains their life cycle."""
