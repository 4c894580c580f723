"""The continuous queries of two public benchmarks for RDF streams, over few enough observations to check one by one.

SRBench queries weather stations, and CityBench a city's traffic, weather, parking and people. Their windows are written
as comparisons of the observations' times with NOW(). Each query comes with its expected results at several times.

All 17 queries of SRBench and all 12 of CityBench are included, in shorter vocabularies. A few invented places and
storms replace the data that SRBench takes from GeoNames and DBpedia.
"""

from __future__ import annotations

import pytest
from pyoxigraph import NamedNode
from support.clocked import SECOND, START, ManualClockCore, time_literal

pytestmark = pytest.mark.slow

MINUTE, HOUR, DAY = 60, 3600, 86400


def window(span, name="t"):
    return f"FILTER(?{name} > NOW() - '{span}'^^xsd:duration)"


# --- SRBench: minute, station, kind, value
# ------------------------------------------------------------------------------

WEATHER = [
    (0, "s1", "Rainfall", 2),
    (0, "s1", "WindSpeed", 80),
    (10, "s1", "WindSpeed", 70),
    (10, "s1", "Temperature", 30),
    (20, "s2", "WindSpeed", 20),
    (20, "s2", "Temperature", 40),
    (30, "s1", "Snowfall", 12),
    (30, "s2", "Visibility", 5),
    (40, "s2", "Humidity", 55),
]
STATIONS = """:s1 :lat 40.8 ; :long -111.9 ; :near :beach . :s2 :lat 41.2 ; :long -112.1 ; :near :city .
:Rainfall :subClassOf :Precipitation . :Snowfall :subClassOf :Frozen . :Frozen :subClassOf :Precipitation .
:beach :featureClass :Shore ; :parent :county . :county :parent :Florida .
:city :population 20000 ; :parent :county . :airport :featureClass :Airport ; :parent :city .
:fort :parent :beach ; :subject :Forts . :Forts :broader :Heritage . :mall :parent :beach ; :subject :Shops .
:weak a :Hurricane ; :winds 74 ; :area :Florida ; :damage 10 . :strong a :Hurricane ; :winds 78 ; :area :county ;
  :damage 30 .
:far a :Hurricane ; :winds 150 ; :area :Texas ; :damage 500 ."""


def weather_observation(kind, value="v", time="t", observation="o"):
    """Return the triple patterns for an observation by ?sensor."""
    return f"?{observation} :procedure ?sensor ; a :{kind} ; :result ?{value} ; :samplingTime ?{time} . "


def mean_wind(condition):
    """Return a pattern for each ?sensor whose ?mean wind speed of the last hour satisfies a condition."""
    return (
        f"{{ SELECT ?sensor (AVG(?v) AS ?mean) {{ {weather_observation('WindSpeed')} {window('PT1H')} }}"
        f" GROUP BY ?sensor }} FILTER({condition}) "
    )


SRBENCH = {
    "1 rainfall of the last hour": (
        f"SELECT DISTINCT ?sensor ?v {{ {weather_observation('Rainfall')} {window('PT1H')} }}",
        {30: ["s1 2"], 61: []},
    ),
    "2 any precipitation of the last hour": (
        "SELECT DISTINCT ?sensor ?v { ?o :procedure ?sensor ; a/:subClassOf* :Precipitation ; :samplingTime ?t"
        f" OPTIONAL {{ ?o :result ?v }} {window('PT1H')} }}",
        {29: ["s1 2"], 30: ["s1 12", "s1 2"], 61: ["s1 12"], 91: []},
    ),
    "3 hurricanes": (
        (
            f"SELECT ?sensor {{ {weather_observation('WindSpeed')} {window('PT1H')} }} GROUP BY ?sensor "
            "HAVING(AVG(?v) >= 74)"
        ),
        {5: ["s1"], 30: ["s1"], 61: []},
    ),
    "4 wind where it is warm": (
        f"SELECT ?sensor (AVG(?v) AS ?wind) (AVG(?w) AS ?warmth) {{ {weather_observation('WindSpeed')} "
        f"{weather_observation('Temperature', 'w', 'u', 'p')}"
        f" FILTER(?w > 32) {window('PT1H')} {window('PT1H', 'u')} }} GROUP BY ?sensor",
        {30: ["s2 20 40"], 79: ["s2 20 40"], 81: []},
    ),
    "5 blizzards": (
        "CONSTRUCT { ?sensor :observes :Blizzard } { { SELECT ?sensor {"
        f" {weather_observation('Snowfall', 'snow', 'r', 'q')} {weather_observation('WindSpeed')} "
        f"{weather_observation('Temperature', 'w', 'u', 'p')}"
        f" {window('PT3H')} {window('PT3H', 'u')} {window('PT3H', 'r')} }}"
        " GROUP BY ?sensor HAVING(AVG(?w) < 32 && MIN(?v) > 40) } }",
        {29: [], 30: ["s1 observes Blizzard"], 189: ["s1 observes Blizzard"], 191: []},
    ),
    "6 hardly anything to be seen": (
        f"SELECT DISTINCT ?sensor {{ {{ {weather_observation('Visibility')} FILTER(?v < 10) {window('PT1H')} }}"
        f" UNION {{ {weather_observation('Rainfall')} FILTER(?v > 30) {window('PT1H')} }} "
        f"UNION {{ {weather_observation('Snowfall')} {window('PT1H')} }} }}",
        {29: [], 30: ["s1", "s2"], 91: []},
    ),
    "7 stations that have fallen silent": (
        "SELECT DISTINCT ?sensor { ?any :procedure ?sensor FILTER NOT EXISTS {"
        f" ?o :procedure ?sensor ; :samplingTime ?t {window('PT1H')} }} }}",
        {30: [], 89: [], 91: ["s1"], 101: ["s1", "s2"]},
    ),
    "8 the day's extremes at a place": (
        (
            f"SELECT (MIN(?v) AS ?least) (MAX(?v) AS ?most) {{ {weather_observation('WindSpeed')} "
            f"?sensor :lat 40.8 {window('P1D')} }} GROUP BY ?sensor"
        ),
        {5: ["80 80"], 30: ["70 80"], 1441: ["70 70"], 1451: []},
    ),
    "9 the day's wind force": (
        f"SELECT ?sensor (IF(AVG(?v) < 39, 'breeze', IF(AVG(?v) < 73, 'gale', 'hurricane')) AS ?force) {{ "
        f"{weather_observation('WindSpeed')}"
        f" {window('P1D')} }} GROUP BY ?sensor",
        {30: ["s1 hurricane", "s2 breeze"], 1441: ["s1 gale", "s2 breeze"], 1461: []},
    ),
    "10 where it has snowed": (
        (
            f"SELECT DISTINCT ?lat ?long {{ {weather_observation('Snowfall')} ?sensor :lat ?lat ; "
            f":long ?long {window('P1D')} }}"
        ),
        {30: ["40.8 -111.9"], 1469: ["40.8 -111.9"], 1471: []},
    ),
    "11 stations that differ from their neighbours": (
        f"SELECT DISTINCT ?sensor {{ {weather_observation('WindSpeed')} {window('PT1H')} "
        "?sensor :near/:parent ?region ."
        " { SELECT ?region (AVG(?w) AS ?usual) { ?p a :WindSpeed ; :procedure/:near/:parent ?region ; :result ?w ;"
        f" :samplingTime ?u {window('PT1H', 'u')} }} GROUP BY ?region }} FILTER(ABS(?v - ?usual) > 24) }}",
        {10: [], 20: ["s2"], 59: ["s2"], 61: ["s1", "s2"], 71: []},  # the means are 75, 56.7, 45 and 20
    ),
    "12 the weather of large cities": (
        f"SELECT ?place (AVG(?v) AS ?warmth) (AVG(?w) AS ?humidity) {{ {weather_observation('Temperature')} "
        f"{weather_observation('Humidity', 'w', 'u', 'p')}"
        f" ?sensor :near ?place . ?place :population ?n FILTER(?n > 15000) {window('PT1H')} {window('PT1H', 'u')} }}"
        " GROUP BY ?place",
        {39: [], 40: ["city 40 55"], 79: ["city 40 55"], 81: []},
    ),
    "13 shores of Florida with a strong wind": (
        f"SELECT ?place ?mean {{ {mean_wind('?mean >= 25 && ?mean < 74')} ?sensor :near ?place ."
        " ?place :featureClass :Shore ; :parent+ :Florida }",
        {30: [], 61: ["beach 70"], 71: []},
    ),
    "14 airports where hardly anything is to be seen": (
        f"SELECT DISTINCT ?airport {{ {{ {weather_observation('Visibility')} FILTER(?v < 10) }} "
        f"UNION {{ {weather_observation('Snowfall')} }}"
        f" {window('PT1H')} ?sensor :near ?place . ?airport :featureClass :Airport ; :parent+ ?place }}",
        {29: [], 30: ["airport"], 89: ["airport"], 91: []},
    ),
    "15 more wind than a known hurricane had": (
        (
            f"SELECT ?place ?storm {{ {mean_wind('?mean > ?winds')} ?sensor :near ?place . ?storm a :Hurricane ; "
            f":winds ?winds }}"
        ),
        {5: ["beach strong", "beach weak"], 10: ["beach weak"], 59: ["beach weak"], 61: []},
    ),
    "16 heritage that a hurricane threatens": (
        (
            f"SELECT ?site {{ {mean_wind('?mean >= 74')} ?sensor :near ?place . ?site :parent ?place ; "
            f":subject/:broader* :Heritage }}"
        ),
        {5: ["fort"], 59: ["fort"], 61: []},
    ),
    "17 the damage to expect of a hurricane": (
        f"SELECT ?place (AVG(?damage) AS ?expected) {{ {mean_wind('?mean >= 74')} ?sensor :near ?place ."
        " ?place :parent* ?area . ?storm :area ?area ; :damage ?damage } GROUP BY ?place",
        {5: ["beach 20"], 59: ["beach 20"], 61: []},
    ),
}

# --- CityBench: second, sensor, property, value
# -------------------------------------------------------------------------

CITY = [
    (0, "traffic1", "Congestion", 3),
    (1, "traffic2", "Congestion", 5),
    (2, "weather", "Temperature", 20),
    (2, "weather", "Humidity", 60),
    (2, "parking1", "Vacancy", 0),
    (2, "parking2", "Vacancy", 7),
    (2, "user", "Position", 56.1),
    (1, "air1", "Pollution", 40),
    (2, "air2", "Pollution", 55),
    *((number / 2, "traffic3", "Congestion", 1) for number in range(4)),
]
EVENTS = (
    ":concert :title 'Concert' ; :lat 56.2 . :fair :title 'Fair' ; :lat 57.9 . :traffic2 :lat 57.8 . "
    ":parking2 :lat 56.3 ."
)


def city_observation(sensor, property_, value="v", time="t", observation="o"):
    return (
        f"?{observation} :observedBy :{sensor} ; :observedProperty :{property_} ; :hasValue ?{value} ; :time ?{time} . "
    )


CITYBENCH = {
    "1 congestion on two roads": (
        f"SELECT ?v ?w {{ {city_observation('traffic1', 'Congestion')} "
        f"{city_observation('traffic2', 'Congestion', 'w', 'u', 'p')}"
        f" {window('PT3S')} {window('PT3S', 'u')} }}",
        {2: ["3 5"], 3.5: []},
    ),
    "2 weather and congestion": (
        f"SELECT ?v ?w ?x {{ {city_observation('weather', 'Temperature')} "
        f"{city_observation('weather', 'Humidity', 'w', 'u', 'p')}"
        f" {city_observation('traffic2', 'Congestion', 'x', 'r', 'q')} {window('PT3S')} {window('PT3S', 'u')} "
        f"{window('PT3S', 'r')} }}",
        {2: ["20 60 5"], 3.5: ["20 60 5"], 4.5: []},
    ),
    "3 mean congestion": (
        f"SELECT ((?v + ?w) / 2 AS ?mean) {{ {city_observation('traffic1', 'Congestion')} "
        f"{city_observation('traffic2', 'Congestion', 'w', 'u', 'p')}"
        f" {window('PT3S')} {window('PT3S', 'u')} }}",
        {2: ["4"], 3.5: []},
    ),
    "4 events near somebody": (
        f"SELECT ?title {{ ?event :title ?title ; :lat ?lat . {city_observation('user', 'Position')}"
        f" FILTER((?v - ?lat) * (?v - ?lat) < 0.1) {window('PT3S')} }}",
        {1.5: [], 2: ["Concert"], 5.5: []},
    ),
    "5 congestion near an event": (
        f"SELECT ?title ?v {{ ?event :title ?title ; :lat ?lat . :traffic2 :lat ?road . "
        f"{city_observation('traffic2', 'Congestion')}"
        f" FILTER((?road - ?lat) * (?road - ?lat) < 0.1) {window('PT3S')} }}",
        {0.5: [], 1: ["Fair 5"], 3.5: ["Fair 5"], 4.5: []},
    ),
    "6 where a car park and somebody are": (
        f"SELECT ?lat ?w {{ :parking2 :lat ?lat . {city_observation('parking2', 'Vacancy')} "
        f"{city_observation('user', 'Position', 'w', 'u', 'p')}"
        f" {window('PT3S')} {window('PT3S', 'u')} }}",
        {1.5: [], 2: ["56.3 56.1"], 5.5: []},
    ),
    "7 a car park that is full": (
        f"SELECT ?v ?w {{ {city_observation('parking1', 'Vacancy')} "
        f"{city_observation('parking2', 'Vacancy', 'w', 'u', 'p')}"
        f" FILTER(?v < 1 || ?w < 1) {window('PT20S')} {window('PT20S', 'u')} }}",
        {2: ["0 7"], 21.5: ["0 7"], 22.5: []},
    ),
    "8 room to park, for each event": (
        f"SELECT ?v ?w {{ ?event :title ?title . {city_observation('parking1', 'Vacancy')} "
        f"{city_observation('parking2', 'Vacancy', 'w', 'u', 'p')}"
        f" FILTER(?v > 0 || ?w > 0) {window('PT3S')} {window('PT3S', 'u')} }}",
        {1.5: [], 2: ["0 7", "0 7"], 5.5: []},
    ),
    "9 car parks and events": (
        f"SELECT ?title ?v ?w {{ ?event :title ?title . {city_observation('parking1', 'Vacancy')}"
        f" {city_observation('parking2', 'Vacancy', 'w', 'u', 'p')} {window('PT3S')} {window('PT3S', 'u')} }}",
        {2: ["Concert 0 7", "Fair 0 7"], 5.5: []},
    ),
    "10 pollution at two places": (
        f"SELECT (?v + ?w AS ?sum) {{ {city_observation('air1', 'Pollution')} "
        f"{city_observation('air2', 'Pollution', 'w', 'u', 'p')}"
        f" {window('PT3S')} {window('PT3S', 'u')} }}",
        {1.5: [], 2: ["95"], 3.5: ["95"], 4.5: []},
    ),
    "11 no weather": (
        "SELECT ?sensor { VALUES ?sensor { :weather } FILTER NOT EXISTS {"
        f" ?o :observedBy ?sensor ; :time ?t {window('PT6S')} }} }}",
        {1: ["weather"], 2: [], 7.5: [], 8.5: ["weather"]},
    ),
    "12 many observations": (
        (
            f"SELECT (COUNT(?o) AS ?n) {{ {city_observation('traffic3', 'Congestion')} {window('PT3S')} }} "
            "HAVING(COUNT(?o) > 3)"
        ),
        {1: [], 2: ["4"], 3.2: []},
    ),
}


def local_name(term):
    return term.value.rpartition("/")[2] if isinstance(term, NamedNode) else term.value


def replay_stream(query, expected_by_time, unit, stream, format_observation):
    """Subscribe, replay the observations as time passes, and compare the results with those expected at each time."""
    clocked = ManualClockCore()
    clocked.update(f"INSERT DATA {{ {STATIONS} {EVENTS} }}")
    view = clocked.subscribe(query)
    pending = sorted(enumerate(stream), key=lambda entry: entry[1][0])
    for time_point, expected in expected_by_time.items():
        while pending and pending[0][1][0] <= time_point:
            number, (when, *what) = pending.pop(0)
            clocked.pass_to(START + round(when * unit * SECOND))
            clocked.update(f"INSERT DATA {{ {format_observation(number, time_literal(when * unit), *what)} }}")
        clocked.pass_to(START + round(time_point * unit * SECOND))
        assert sorted(" ".join(map(local_name, row)) for row in view.bag.elements()) == expected, time_point
        assert view.bag == clocked.fresh(view.query)


@pytest.mark.parametrize("name", SRBENCH)
def test_srbench_query_has_the_expected_results_over_time(name):

    def format_observation(number, time, station, kind, value):
        return f":o{number} :procedure :{station} ; a :{kind} ; :result {value} ; :samplingTime {time}"

    replay_stream(*SRBENCH[name], MINUTE, WEATHER, format_observation)


@pytest.mark.parametrize("name", CITYBENCH)
def test_citybench_query_has_the_expected_results_over_time(name):

    def format_observation(number, time, sensor, property_, value):
        return f":o{number} :observedBy :{sensor} ; :observedProperty :{property_} ; :hasValue {value} ; :time {time}"

    replay_stream(*CITYBENCH[name], 1, CITY, format_observation)
