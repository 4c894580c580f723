"""Resolves the records of a SenML pack in JSON (RFC 8428, 4.6)."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any

from .times import format_unix_time_as_xsd_datetime

_SUPPORTED_VERSION = 10
_MIN_ABSOLUTE_TIMESTAMP_S = 2**28  # smaller times are relative to now (4.5.3)
_MAX_TIMESTAMP_S = 2**37
_NUMBER_TYPES = (int, Decimal)
_BASE_FIELD_TYPES = {
    "bn": (str,),
    "bu": (str,),
    "bt": _NUMBER_TYPES,
    "bv": _NUMBER_TYPES,
    "bs": _NUMBER_TYPES,
    "bver": (int,),
}
_FIELD_TYPES = {
    **_BASE_FIELD_TYPES,
    "n": (str,),
    "u": (str,),
    "t": _NUMBER_TYPES,
    "v": _NUMBER_TYPES,
    "s": _NUMBER_TYPES,
}


def resolve_senml_records(pack: Iterable[Any], received_at: datetime | None) -> list[dict[str, Any]]:
    """Return the records of a SenML pack with the base name, unit, time and value applied to each (RFC 8428, 4.6).

    The time `t` becomes an xsd:dateTime, and the base name `bn` stays available.

    Raises:
        ValueError: If the pack is not valid SenML.
    """
    now = Decimal(f"{(received_at or datetime.now(UTC)).timestamp():.6f}")
    base: dict[str, Any] = {}
    records = []
    for record in pack:
        _validate_record(record)
        base |= {name: record[name] for name in _BASE_FIELD_TYPES if name in record}
        time = base.get("bt", 0) + record.get("t", 0)
        if abs(time) >= _MAX_TIMESTAMP_S:
            raise ValueError(f"the SenML time {time} is not in seconds")
        resolved = record | {
            "bn": base.get("bn"),
            "n": base.get("bn", "") + record.get("n", "") or None,
            "u": record.get("u", base.get("bu")),
            "t": format_unix_time_as_xsd_datetime(Decimal(time) if time >= _MIN_ABSOLUTE_TIMESTAMP_S else now + time),
        }
        for name, base_name in (("v", "bv"), ("s", "bs")):
            if name in record and base_name in base:
                resolved[name] += base[base_name]
        records.append(resolved)
    return records


def _validate_record(record: Any) -> None:
    if not isinstance(record, dict):
        raise ValueError("a SenML pack is an array of objects")  # noqa: TRY004 - the type is data
    for name, value in record.items():
        if name.endswith("_"):  # 4.4
            raise ValueError(f"the mandatory SenML field {name!r} is not supported")
        if name in _FIELD_TYPES and type(value) not in _FIELD_TYPES[name]:
            raise ValueError(f"the SenML field {name} cannot be {value!r:.50}")
    if record.get("bver", _SUPPORTED_VERSION) > _SUPPORTED_VERSION:
        raise ValueError(f"SenML version {record['bver']} is not supported")
