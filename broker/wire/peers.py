"""The number of the protocol between brokers, which covers the journal, forwarded writes and the topics on Kafka.

Brokers work together only if they have the same number, so no message needs a form that another version would accept
or refuse. Raise the number with any change that the last release would misread. Versions up to 1.2 send no number.
"""

from __future__ import annotations

from triplewire.broker.errors import ProtocolMismatch

PROTOCOL = "2"
PROTOCOL_HEADER = "Triplewire-Protocol"
PROTOCOL_HEADERS = {PROTOCOL_HEADER: PROTOCOL}
UPGRADE_ADVICE = "stop all brokers of this dataset, install the same version on each, and start them again"


def check_protocol(protocol: str | None, peer: str, own_name: str) -> None:
    """Raise `ProtocolMismatch` unless a peer has this version's protocol. The names are for the message."""
    if protocol != PROTOCOL:
        version = "is Triplewire 1.2 or earlier" if protocol is None else f"has protocol {protocol:.20}"
        raise ProtocolMismatch(f"{peer} {version}, but {own_name} has protocol {PROTOCOL}: {UPGRADE_ADVICE}")
