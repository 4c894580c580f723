"""Resolves the records of a SenML pack in JSON (RFC 8428, 4.6)."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any

from .repetition import check_id_length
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
_REGULAR_FIELD_TYPES = {
    "n": (str,),
    "u": (str,),
    "t": _NUMBER_TYPES,
    "ut": _NUMBER_TYPES,
    "v": _NUMBER_TYPES,
    "vs": (str,),
    "vb": (bool,),
    "vd": (str,),
    "s": _NUMBER_TYPES,
}
_FIELD_TYPES = {**_BASE_FIELD_TYPES, **_REGULAR_FIELD_TYPES}
_NON_NUMERIC_VALUE_FIELDS = frozenset({"vs", "vb", "vd"})


def resolve_senml_records(
    pack: Iterable[Any], received_at: datetime | None, max_name_chars: int
) -> list[tuple[int, dict[str, Any]]]:
    """Return the resolved records of a SenML pack in chronological order (RFC 8428, 4.6), each with its index.

    The time `t` becomes an xsd:dateTime, and the base name `bn` stays available. A record that has only base fields is
    no measurement, and is left out.

    Raises:
        ValueError: If the pack is not valid SenML, or a base name is longer than `max_name_chars`.
    """
    now = Decimal(f"{(received_at or datetime.now(UTC)).timestamp():.6f}")
    base: dict[str, Any] = {"bver": _SUPPORTED_VERSION}
    records = []
    for index, record in enumerate(pack):
        _validate_record(record)
        check_id_length(record.get("bn"), max_name_chars)  # each later record gets a copy
        if index and record.get("bver", base["bver"]) != base["bver"]:  # 4.4
            raise ValueError("the records of a SenML pack must have the same version")
        base |= {name: record[name] for name in _BASE_FIELD_TYPES if name in record}
        if record.keys() <= _BASE_FIELD_TYPES.keys():
            continue
        time = _resolve_time(Decimal(base.get("bt", 0) + record.get("t", 0)), now)
        resolved = record | {
            "bn": base.get("bn"),
            "n": base.get("bn", "") + record.get("n", "") or None,
            "u": record.get("u", base.get("bu")),
            "t": format_unix_time_as_xsd_datetime(time),
        }
        is_numeric = _NON_NUMERIC_VALUE_FIELDS.isdisjoint(record) and not record.keys().isdisjoint(_REGULAR_FIELD_TYPES)
        for name, base_name in (("v", "bv"), ("s", "bs")):
            if base_name in base and (is_numeric or name in record):
                resolved[name] = base[base_name] + record.get(name, 0)  # 4.5.4
        records.append((time, index, resolved))
    return [(index, resolved) for _, index, resolved in sorted(records)]


def _resolve_time(time: Decimal, now: Decimal) -> Decimal:
    absolute = time if time >= _MIN_ABSOLUTE_TIMESTAMP_S else now + time
    if not 0 <= absolute < _MAX_TIMESTAMP_S:
        raise ValueError(f"the SenML time {time!s:.50} is not in seconds")
    return absolute


def _validate_record(record: Any) -> None:
    if not isinstance(record, dict):
        raise ValueError("a SenML pack is an array of objects")  # noqa: TRY004 - the type is data
    for name, value in record.items():
        if name.endswith("_"):  # 4.4
            raise ValueError(f"the mandatory SenML field {name!r} is not supported")
        if name in _FIELD_TYPES and type(value) not in _FIELD_TYPES[name]:
            raise ValueError(f"the SenML field {name} cannot be {value!r:.50}")
    if len(values := sorted(record.keys() & {"v", *_NON_NUMERIC_VALUE_FIELDS})) > 1:  # 4.2
        raise ValueError(f"a SenML record has one value, not {' and '.join(values)}")
    if not 1 <= record.get("bver", _SUPPORTED_VERSION) <= _SUPPORTED_VERSION:
        raise ValueError(f"SenML version {record['bver']} is not supported")
