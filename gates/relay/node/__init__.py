"""A node of the overlay: its links, its membership in each stream, and its sessions with trackers."""
