"""Peer-to-peer relaying of streams: the nodes of an overlay, and the tracker that arranges their links.

The publisher's relay numbers its batches and signs them. Every relay forwards each batch once to its other neighbors
(`chains/`). A gap shows in the numbers, and is filled by a neighbor or by the origin. The tracker (`tracker/`) decides
which relays are linked (`overlays/`).
"""
