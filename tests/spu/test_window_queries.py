"""Continuous queries in the style of CityBench, written as queries over stored observations.

Their windows are FILTERs on the observations' times. The expected results are derived from this small stream:

    second        0          1            2           4
    car park A    5 free                              0 free
    car park B               0 free
    road          8 m/s                   2 m/s
    weather                  12 degrees
    user                                  at (1, 1)

An observation leaves a window of three seconds when it is three seconds old.
"""

from __future__ import annotations

import pytest
from support.clocked import SECOND, START, ManualClockCore, time_literal

STREAM = [
    (0, ":a1 :by :A ; :value 5"),
    (0, ":r1 :by :road ; :value 8"),
    (1, ":b1 :by :B ; :value 0"),
    (1, ":w1 :by :weather ; :value 12"),
    (2, ":r2 :by :road ; :value 2"),
    (2, ":u1 :by :user ; :lat 1 ; :lon 1"),
    (4, ":a2 :by :A ; :value 0"),
]
PLACES = ":A :lat 1 ; :lon 2 . :B :lat 9 ; :lon 9 . :road :lat 2 ; :lon 1 . :concert :title 'Jazz' ; :lat 2 ; :lon 2 ."
WINDOW_START = "NOW() - 'PT3S'^^xsd:duration"
# The query, and its rows at the seconds 0 to 7.
QUERIES = {
    "Q2, weather and traffic of the same time": (
        f"""SELECT ?degrees ?speed {{ ?w :by :weather ; :value ?degrees ; :at ?t . ?r :by :road ; :value ?speed ; :at ?u
            FILTER(?t > {WINDOW_START} && ?u > {WINDOW_START}) }}""",
        [[], ["12 8"], ["12 2", "12 8"], ["12 2"], [], [], [], []],
    ),
    "Q5, events near a road that is jammed": (
        f"""SELECT ?title {{ ?event :title ?title ; :lat ?x ; :lon ?y . ?r :by :road ; :value ?speed ; :at ?t .
            :road :lat ?lat ; :lon ?lon
            FILTER(?speed < 5 && ?t > {WINDOW_START}
              && (?x - ?lat) * (?x - ?lat) + (?y - ?lon) * (?y - ?lon) < 2) }}""",
        [[], [], ["Jazz"], ["Jazz"], ["Jazz"], [], [], []],
    ),
    "Q6, car parks with room near the user": (
        f"""SELECT ?free {{ ?u :by :user ; :lat ?x ; :lon ?y ; :at ?t . ?p :by ?park ; :value ?free ; :at ?v .
            ?park :lat ?lat ; :lon ?lon
            FILTER(?t > {WINDOW_START} && ?v > {WINDOW_START} && ?park IN (:A, :B) && ?x = ?lat && ?lon - ?y < 2) }}""",
        [[], [], ["5"], [], ["0"], [], [], []],
    ),
    "Q7, one of two car parks is full": (
        f"""SELECT ?a ?b {{ ?p :by :A ; :value ?a ; :at ?t . ?q :by :B ; :value ?b ; :at ?u
            FILTER(?t > {WINDOW_START} && ?u > {WINDOW_START} && (?a < 1 || ?b < 1)) }}""",
        [[], ["5 0"], ["5 0"], [], [], [], [], []],
    ),
    "a mean over the window": (
        f"SELECT (AVG(?v) AS ?mean) {{ ?r :by :road ; :value ?v ; :at ?t FILTER(?t > {WINDOW_START}) }}",
        [["8"], ["8"], ["5"], ["2"], ["2"], ["0"], ["0"], ["0"]],
    ),
}


@pytest.mark.parametrize("name", QUERIES)
def test_window_query_has_the_expected_results_each_second(name):
    text, expected = QUERIES[name]
    clocked = ManualClockCore()
    clocked.update(f"INSERT DATA {{ {PLACES} }}")
    view = clocked.subscribe(text)
    for second, rows in enumerate(expected):
        clocked.pass_to(START + second * SECOND)
        for observed, what in STREAM:
            if observed == second:
                clocked.update(f"INSERT DATA {{ {what} ; :at {time_literal(second)} }}")
        assert sorted(" ".join(term.value for term in row) for row in view.bag.elements()) == rows, second
