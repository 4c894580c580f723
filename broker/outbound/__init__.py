"""Connections and logins to the other servers that the settings name."""
