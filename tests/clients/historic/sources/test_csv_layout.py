"""Tests of finding the header in files from loggers and spreadsheets."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.plan import MappingSource
from triplewire.clients.historic.sources.csv_layout import ExpectedColumns, detect_layout

SOURCE = MappingSource("s", "s.csv", "csv")


def layout_for_columns(text, *names, time="time", **more):
    return detect_layout(
        text,
        MappingSource("s", "s.csv", "csv", **more),
        ExpectedColumns(frozenset((time, *names)), frozenset((time,))),
    )


@pytest.mark.parametrize(
    ("text", "names", "columns", "head"),
    [
        ("time,t\n1,2\n", ("t",), ("time", "t"), 1),
        ("\ufeffTime ; T\r\n1;2\r\n", ("t",), ("time", "t"), 1),
        ("Time,Temp Max\n1,2\n", ("temp_max",), ("time", "temp_max"), 1),
        ("sep=;\r\ntime;t\r\n1;2\r\n", ("t",), ("time", "t"), 2),
        ("Report,2024\n\nfor: roof\ntime\tt\n1\t2\n", ("t",), ("time", "t"), 3),
        ('"TOA5","Roof"\n"time","t"\n"TS","Deg C"\n"","Avg"\n"2024",1\n', ("t",), ("time", "t"), 4),
        ('time,"Temp\n(C)"\n1,2\n', ("Temp (C)",), ("time", "Temp (C)"), 2),
        ('"#","time","Temp, \u00b0F"\n1,2,3\n', ("Temp, \u00b0F",), ("#", "time", "Temp, \u00b0F"), 1),
        ("#group,false,false\n,result,time,t\n,,1,2\n", ("t",), ("column 1", "result", "time", "t"), 2),
        ("time,t,,\n1,2,,\n", ("t",), ("time", "t", "column 3", "column 4"), 1),
        ("time,x,x\n1,2,3\n", ("x",), ("time", "x (1)", "x (2)"), 1),
        ("Roof\rtime;t\r1;2\r", ("t",), ("time", "t"), 2),
        ("sep=,\n,x,x\n1,2,3\n", ("x (2)",), ("column 1", "x (1)", "x (2)"), 2),
        ("Time,time,t\n1,2,3\n", ("t",), ("Time", "time", "t"), 1),
        ("other,names\n1,2\n", ("t",), ("other", "names"), 1),
        ("time,t\n,21.5\n", ("t",), ("time", "t"), 1),
    ],
)
def test_line_with_most_expected_column_names_is_detected_as_the_csv_header(text, names, columns, head):
    result = layout_for_columns(text, *names)
    assert result.columns == columns
    assert len(result.preamble_lines) == head


def test_header_is_first_line_if_no_columns_are_expected():
    result = detect_layout("a;b,c\n1,2\n", SOURCE)
    assert (result.columns, result.preamble_lines) == (("a;b", "c"), ("a;b,c",))


def test_unclosed_quote_in_title_does_not_hide_the_header():
    assert layout_for_columns('5" pipe, "inner\ntime,t\n1,2\n', "t").columns == ("time", "t")
