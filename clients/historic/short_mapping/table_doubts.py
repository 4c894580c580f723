"""The doubt of a draft about which line is the header."""

from __future__ import annotations

from triplewire.clients.historic.sources.header_lines import TIME_NAME_REGEX

from .cell_kinds import NUMBER_REGEX, has_time_cell
from .corrections import DraftCorrections
from .draft_doubts import HEADER_SUBJECT, Answer, Doubt
from .header_choice import may_be_header
from .row_keys import RowKey
from .sheet import CsvSample


def doubt_header(sheet: CsvSample, key: RowKey, corrections: DraftCorrections) -> Doubt | None:
    """Return a doubt if the chosen header has a number or a date as a name, and no name of a time above the times."""
    if key.times is None or corrections.header_line is not None or corrections.named_columns:
        return None
    records = sheet.split_lines(sheet.lines_above_data)
    index = sheet.find_header_index(records)
    time_name = sheet.column_names[key.times.indexes[0]]
    if index is None or time_name.startswith("column ") or TIME_NAME_REGEX.search(time_name):
        return None
    if not has_time_cell(records[index]) and not any(map(NUMBER_REGEX.fullmatch, records[index])):
        return None
    other_indexes = [other for other, record in enumerate(records) if other != index and may_be_header(record)]
    answers = [
        Answer(
            f"line {each + 1}, {', '.join(filter(None, records[each]))[:60]!r}",
            {"header_line": each + 1},
            ("--header-line", str(each + 1)),
        )
        for each in (index, *other_indexes[-1:])
    ]
    answers.append(Answer("none", {"header_line": 0}, ("--header-line", "0")))
    return Doubt(HEADER_SUBJECT, "the line with the names of the columns can be", tuple(answers))
