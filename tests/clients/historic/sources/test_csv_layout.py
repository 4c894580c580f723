"""Headers as loggers and spreadsheets save them."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.plan import Source
from triplewire.clients.historic.sources.csv_layout import Wanted, layout_of

SOURCE = Source("s", "s.csv", "csv")


def layout(text, *names, time="time", **more):
    return layout_of(
        text, Source("s", "s.csv", "csv", **more), Wanted(frozenset((time, *names)), frozenset((time,)))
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
def test_the_header_is_the_line_with_the_names(text, names, columns, head):
    """By the delimiter that gives most of them; what lacks a time and has a number is a row."""
    found = layout(text, *names)
    assert found.columns == columns
    assert len(found.head) == head


def test_without_names_the_header_is_the_first_line():
    """For mappings that name none."""
    found = layout_of("a;b,c\n1,2\n", SOURCE)
    assert (found.columns, found.head) == (("a;b", "c"), ("a;b,c",))


def test_a_quote_that_never_closes_hides_no_header():
    """A title may have one."""
    assert layout('5" pipe, "inner\ntime,t\n1,2\n', "t").columns == ("time", "t")
