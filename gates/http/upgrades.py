"""The explanation for a WebSocket handshake that has passed a proxy without its hop-by-hop headers.

Such a request still has `Sec-WebSocket-Key`, which no other request has.
"""

DROPPED_UPGRADE_MESSAGE = (
    "this is a WebSocket handshake, but a proxy has removed its header Upgrade or Connection; "
    "let the proxy pass both headers"
)
