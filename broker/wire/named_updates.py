"""Calls of named updates.

::

    POST /updates/NAME                     a JSON object with the values
    POST /update                           a form, or an entry of a bundle: run=NAME, and values=that object

The client libraries use the second form, so that calls and other updates share one URL, one queue and the same bundles.
"""

from triplewire.broker.model import Update

NAMED_UPDATES_URL_PATH = "/updates"
MAX_VALUES_BYTES = 1024 * 1024
UNKNOWN_UPDATE_CODE = "unknown_update"


def encode_operation(update: Update) -> dict[str, str]:
    """Encode an update's text, or its call, as the fields of a form or of a bundle's entry."""
    call = update.call
    return {"update": update.sparql} if call is None else {"run": call.name, "values": call.values}
