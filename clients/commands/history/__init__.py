"""The `triplewire history` commands and their options."""
