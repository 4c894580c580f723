"""The commands of `triplewire`; `common.py` has the options that they share."""
