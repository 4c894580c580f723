"""The conversion of an input's messages to SPARQL updates. `template.py` is the entry point."""
