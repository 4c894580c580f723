"""The short form of an input, whose settings say only where a message has the sensor's ID, the time and the values.

A message, or each of the elements that `each` selects, is a *report* of one sensor at one time. Each value of a report
becomes an `Element` of its own, with the same update as an input with `newest_by` could have. So a bad value is set
aside alone, and the rest of the input treats both forms alike.

A quantity's name is only ever the object of `ex:property`, and a percent-encoded segment of its reading's IRI. So a
quantity that is called `time` or `value` is one like any other.
"""

from __future__ import annotations

import textwrap
from collections.abc import Container, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import islice

from triplewire.broker.config import Config, InputConfig
from triplewire.broker.config.short_form import get_base
from triplewire.broker.model import DeclaredReading, ElementOutcome, Update
from triplewire.broker.values.iri_encoding import encode_iri_component
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.reading_vocabulary import build_vocabulary
from triplewire.broker.values.times import parse_xsd_datetime
from triplewire.jsap.lexical import validate_lexical_form
from triplewire.jsap.profile import Profile

from .binder import UpdateBinder
from .conversion_digest import digest_short_form
from .elements import Element
from .paths import MessagePathContext
from .quantities import Finding, ListedQuantities, NamedQuantities
from .repeated_hour import Report, resolve_repeated_hour_of_reports
from .repetition import RepetitionBudget
from .short_form_paths import MissingFieldError, SensorTemplate, SettingPath, list_paths
from .timeless_messages import TimelessReadings
from .times import MessageTimestampParser, ReadingYearCheck

_UPDATE = (
    "DELETE {{ ?reading {ex.value} ?v ; {ex.time} ?t ; {ex.unit} ?u }}\n"
    "INSERT {{ ?sensor {ex.reading} ?reading . "
    "?reading {ex.property} ?property ; {ex.value} ?value ; {ex.time} ?time {unit} }}\n"
    "WHERE {{ OPTIONAL {{ ?reading {ex.value} ?v }} OPTIONAL {{ ?reading {ex.time} ?t }} "
    "OPTIONAL {{ ?reading {ex.unit} ?u }} }}"
)
_XSD_DATETIME = f"{XSD}dateTime"
_MAX_LISTED_PATHS = 100


class _MissingTimeError(MissingFieldError):
    """A report has no time."""


@dataclass(slots=True, kw_only=True)
class _Report(Report):
    """A report with its values. The `error` is that of its sensor or time, and so concerns all values."""

    context: MessagePathContext
    findings: list[Finding]
    gap_count: int
    error: ValueError | None = None


class ShortForm:
    """The conversion of reports to elements, with the same interface as `LongForm`.

    Raises:
        ConfigError: A setting of the section `path` can never apply to a message.
    """

    before = feed_graph = None
    has_variable_graph = False

    def __init__(self, path: str, config: InputConfig, broker_config: Config) -> None:
        self._section = path
        self._config = config
        self._base = get_base(config, broker_config)
        self._sensor = SensorTemplate(f"{path}.sensor", config, self._base)
        default_time = "t" if config.format == "senml" else "$time"
        self._time_path = SettingPath(f"{path}.time", config.time or default_time, config)
        self._quantities = NamedQuantities(path, config) if config.property_ else ListedQuantities(path, config)
        self._timestamp_parser = MessageTimestampParser(path, config)
        self._year_check = ReadingYearCheck(config)
        self._binder_with_unit = _create_binder(self._base, has_unit=True)
        self._binder_without_unit = _create_binder(self._base, has_unit=False)
        self._timeless = TimelessReadings(f"{path}.time", self._time_path.text, "remove `time`")
        self._has_seen_message = False
        self._unseen_names = set(config.values)
        self._entries_by_name = {
            name: f"{name} (at {' or '.join(quantity.path)})" if quantity.path else name
            for name, quantity in config.values.items()
        }
        paths = [*self._sensor.paths, self._time_path, *self._quantities.paths]
        self.needs_parsed_json_body = any(each.needs_parsed_json_body for each in paths)
        self.parent_paths = [each.compiled for each in paths if each.compiled.starts_at_parent]
        self._reads_element_name = any(each.text.startswith("$name") for each in paths)
        self.digest = digest_short_form(config, self._base)
        self.iri_templates = [self._sensor.text]

    @property
    def warning(self) -> str:
        """A warning about missing times, misleading IDs, and entries of `values` that no message has had."""
        warnings = [self._timeless.warning, self._sensor.warning]
        entries = [entry for name, entry in self._entries_by_name.items() if name in self._unseen_names]
        if entries and self._has_seen_message:
            warnings.append(f"{self._section}.values: no message so far has had {', '.join(entries)}")
        return "; ".join(filter(None, warnings))

    @property
    def seen_entries(self) -> set[str]:
        """The entries of `values` that some message has had, each with its paths."""
        return {entry for name, entry in self._entries_by_name.items() if name not in self._unseen_names}

    def mark_seen(self, entries: Container[str]) -> None:
        """Take over the `seen_entries` of an earlier run, or of earlier settings."""
        self._unseen_names -= {name for name, entry in self._entries_by_name.items() if entry in entries}

    def convert(
        self, contexts: Sequence[MessagePathContext], json_error: str, budget: RepetitionBudget, *, may_skip: bool
    ) -> tuple[list[Element], int]:
        """Return an element for each value, and the number of gaps. Without any value, one element has that reason.

        Raises:
            RequestTooLarge: The values exceed the `budget`.
        """
        reports = []
        for context in contexts:
            report = self._read_report(context)
            for finding in report.findings:
                budget.spend((report.sensor, report.time, finding.name, finding.value))
            reports.append(report)
        self._has_seen_message = True
        self._sensor.check_names(contexts)
        if may_skip and self._config.filters:
            for report in reports:
                if report.findings and isinstance(report.error, _MissingTimeError):
                    self._timeless.record(report.context)
        if self._config.zone:
            resolve_repeated_hour_of_reports([report for report in reports if report.error is None])
        results = self._convert_reports(reports)
        gap_count = sum(report.gap_count for report in reports)
        if contexts and not results:
            gap_count = max(gap_count - 1, 0)  # the element stands for the first gap
            results = [(Element(contexts[0]), MissingFieldError(self._describe_lack_of_values(contexts[0])))]
        for element, error in results:
            if error is not None:
                is_skipped = may_skip and isinstance(error, MissingFieldError)
                outcome = ElementOutcome.SKIPPED if is_skipped else ElementOutcome.REFUSED
                element.leave_out(outcome, f"{error}{json_error}")
        return [element for element, _ in results], gap_count

    def is_single_report(self, context: MessagePathContext) -> bool:
        """Return whether a whole message is one report, so that an input with `each` takes it beside its uploads.

        Return False if the message also has values in a list, which a misspelled `each` would lose silently.
        """
        if self._reads_element_name or not (self._has_values(context) or self._has_own_time(context)):
            return False
        return not self.has_listed_values(context)

    def has_listed_values(self, context: MessagePathContext) -> bool:
        """Return whether an object in any array of a message has values."""
        items = _iter_listed_objects(context.json_document)
        return any(self._has_values(MessagePathContext(context.message, context.json_document, item)) for item in items)

    def _has_own_time(self, context: MessagePathContext) -> bool:
        return not self._time_path.text.startswith("$") and self._read_report(context).error is None

    def _has_values(self, context: MessagePathContext) -> bool:
        return any(finding.name and finding.is_present for finding in self._quantities.find(context))

    def _read_report(self, context: MessagePathContext) -> _Report:
        all_findings = self._quantities.find(context)
        findings = [finding for finding in all_findings if finding.is_present]
        # A report whose values are all missing still takes its place in the order of a repeated hour.
        names = frozenset(finding.name for finding in findings or all_findings)
        if findings:
            self._unseen_names -= names
        gap_count = sum(finding.is_gap for finding in all_findings)
        report = _Report(names, context=context, findings=findings, gap_count=gap_count)
        try:
            report.sensor = self._sensor.fill(context)
            report.time = self._read_time(context)
        except ValueError as error:
            report.error = error
        return report

    def _read_time(self, context: MessagePathContext) -> str:
        path = self._time_path
        try:
            time = self._timestamp_parser.convert_timestamp(path.extract_value(context), context.message.timestamp)
        except ValueError as error:
            raise ValueError(f"{path.text}: {error}") from error
        if time is None or time == "":
            raise _MissingTimeError(f"there is no time at {path.text}")
        if isinstance(time, datetime):
            return time.isoformat().replace("+00:00", "Z")
        return time if isinstance(time, str) else str(time)  # which keeps a `RepeatedLocalTime`

    def _parse_time(self, text: str) -> datetime:
        try:
            time = parse_xsd_datetime(validate_lexical_form(text, _XSD_DATETIME))
        except ValueError:
            raise ValueError(f"{text!r:.100} is not a date with a time; for another format, set `times`") from None
        self._year_check.check(time)
        return time

    def _convert_reports(self, reports: Sequence[_Report]) -> list[tuple[Element, ValueError | None]]:
        results = [result for report in reports if report.findings for result in self._convert_report(report)]
        if len(reports) > 1 and not self._config.time and self._config.format != "senml":
            return _refuse_overwritten_values(results)
        return results

    def _convert_report(self, report: _Report) -> list[tuple[Element, ValueError | None]]:
        """Return the element of each value, and the error for which it has no update."""
        time = None
        if report.error is None:
            try:
                time = self._parse_time(report.time)
            except ValueError as time_error:
                report.error = ValueError(f"{self._time_path.text}: {time_error}")
        results = []
        for finding in report.findings:
            element = Element(self._name_element(report.context, finding.name), time=time)
            element.values = {
                "sensor": report.sensor,
                "property": finding.name,
                "value": finding.value,
                "unit": finding.unit,
                "time": report.time,
            }
            error = report.error or finding.error
            if error is None:
                element.declared = self._declare(report, finding)
                element.update = self._fill_update(element.declared, report, finding)
            results.append((element, error))
        return results

    def _name_element(self, context: MessagePathContext, quantity_name: str) -> MessagePathContext:
        """Tell the values of a report apart. An element's ID must survive the correction of a path, unit or range."""
        if self._config.property_:  # the report has only one value
            return context
        key = context.element_key_or_index
        name = quantity_name if key is None else f"{key}.{quantity_name}"
        return MessagePathContext(
            context.message, context.json_document, context.current_json_element, name, context.element_location
        )

    def _declare(self, report: _Report, finding: Finding) -> DeclaredReading:
        segment = encode_iri_component(finding.name)
        content = type(finding.value), finding.value, finding.unit  # because True equals 1
        return DeclaredReading(self._base, report.sensor, f"{report.sensor}/{segment}", self._base + segment, content)

    def _fill_update(self, declared: DeclaredReading, report: _Report, finding: Finding) -> Update:
        values = {
            "sensor": declared.sensor,
            "reading": declared.node,
            "property": declared.quantity,
            "value": finding.value,
            "time": report.time,
        }
        if not finding.unit:
            return self._binder_without_unit.bind(values)
        values["unit"] = finding.unit
        return self._binder_with_unit.bind(values)

    def _describe_lack_of_values(self, context: MessagePathContext) -> str:
        place = textwrap.shorten(self._quantities.description, 100, placeholder=" ...")
        reason = f"there is no value, or only one such as n/a, {place}"
        paths = list(islice(list_paths(context.current_json_element), _MAX_LISTED_PATHS))
        if not paths:
            return reason
        # A reason is cut short, so the paths that the user has probably meant come first.
        wanted_characters = set(self._quantities.paths[0].text)
        paths.sort(key=lambda path: len(wanted_characters.symmetric_difference(path)))
        return f"{reason}; the message has {', '.join(paths)}"


def _refuse_overwritten_values(
    results: list[tuple[Element, ValueError | None]],
) -> list[tuple[Element, ValueError | None]]:
    """Give an error to each value that a later one would overwrite, because both have the time of the message."""
    last_contents = {element.declared.node: element.declared.content for element, _ in results if element.declared}
    checked = []
    for element, error in results:
        if element.declared is None or element.declared.content == last_contents[element.declared.node]:
            checked.append((element, error))
            continue
        reason = "a later value in the message has the same time; set `time` to the path of each reading's time"
        element.update = element.declared = None
        checked.append((element, ValueError(f'{reason}, or to "$time" to keep only the last value')))
    return checked


def _create_binder(base: str, *, has_unit: bool) -> UpdateBinder:
    variables = {name: {"type": "uri"} for name in ("sensor", "reading", "property")}
    variables |= {"value": {}, "time": {"datatype": _XSD_DATETIME}}
    if has_unit:
        variables["unit"] = {}
    ex = build_vocabulary("ex:")
    update = _UPDATE.format(ex=ex, unit=f"; {ex.unit} ?unit" if has_unit else "")
    entry = {"sparql": update, "forcedBindings": variables}
    return UpdateBinder(Profile.of({"namespaces": {"ex": base}, "updates": {"reading": entry}}), "reading")


def _iter_listed_objects(document: object) -> Iterator[object]:
    """Yield the objects in all arrays of a JSON value."""
    remaining = [document]
    while remaining:
        value = remaining.pop()
        if isinstance(value, dict):
            remaining += value.values()
        elif isinstance(value, list):
            remaining += value
            yield from (item for item in value if isinstance(item, dict))
