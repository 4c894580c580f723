"""The server programs (broker, relay and tracker), assembled from their settings."""
