"""Checks that the settings of an input let each reading reach the histories, and the newest one the dataset."""

from __future__ import annotations

import logging
from collections.abc import Collection

from triplewire.broker.config import Config, InputConfig
from triplewire.broker.errors import InvalidSetting
from triplewire.jsap.variable_scan import scan_variables

log = logging.getLogger("triplewire.gates.connectors")

_COMPARISONS = {"<", "<=", ">", ">="}


def check_readings(path: str, input_: InputConfig, update: str, time_names: Collection[str], config: Config) -> None:
    """Warn if a history could miss readings of an input.

    Args:
        path: The name of the input's section.
        input_: The input's settings.
        update: The text of the input's update.
        time_names: The variables of that update that get a time from a message.
        config: The broker's settings.

    Raises:
        InvalidSetting: `newest_by` cannot have its effect.
    """
    tokens = scan_variables(update).tokens
    deletes = any(token.is_keyword("DELETE") for token in tokens)
    if input_.newest_by:
        _check_newest_by(f"{path}.newest_by", input_.newest_by.removeprefix("?"), time_names, config, deletes=deletes)
    histories = {f"history.{name}": history for name, history in config.history.items() if history.is_enabled}
    if input_.batch > 1 and (names := [name for name, history in histories.items() if not history.time]):
        log.warning(
            "%s.batch = %d: of the messages for one key in a batch, only one gets a point in %s; "
            "give that history a `time`, or set batch = 1, if this input's values are recorded there",
            path,
            input_.batch,
            ", ".join(names),
        )
    compared_names = [
        variable.text[1:]
        for left, symbol, right in zip(tokens, tokens[1:], tokens[2:], strict=False)
        if symbol.text in _COMPARISONS and left.text[0] in "?$" and right.text[0] in "?$"
        for variable in (left, right)
        if variable.text[1:] in time_names
    ]
    if deletes and compared_names and (names := [name for name, history in histories.items() if history.time]):
        log.warning(
            "%s compares times in its update, so a late reading may get no point in %s; "
            'remove the comparison, and set newest_by = "%s"',
            path,
            ", ".join(names),
            compared_names[0],
        )


def _check_newest_by(setting: str, name: str, time_names: Collection[str], config: Config, *, deletes: bool) -> None:
    if name not in time_names:
        raise InvalidSetting(setting, f'?{name} must have the type "xsd:dateTime", or be bound to "$time"')
    if not deletes:
        raise InvalidSetting(setting, f"the update must delete the old time where it inserts ?{name}")
    if config.store.query_endpoint:
        raise InvalidSetting(setting, "a remote store does not support it; compare the times in a FILTER")
