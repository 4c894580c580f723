"""`connect`: one connection for an application's queries, subscriptions and updates."""
