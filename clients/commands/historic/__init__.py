"""The commands `triplewire import` and `archive`, and their options."""
