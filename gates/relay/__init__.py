"""Peer-to-peer relaying of streams: the nodes of an overlay, and the tracker that arranges their links."""
