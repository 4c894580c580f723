"""Only a plain table is drafted without a question about the roles of its columns."""

import tomllib
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from random import Random
from urllib.parse import unquote
from zoneinfo import ZoneInfo

import pytest
from support.drafts import list_readings, preview_draft

from triplewire.clients.historic.doubts import find_guessed_sensor
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.short_mapping.corrections import DraftCorrections
from triplewire.clients.historic.short_mapping.drafting import draft_mapping
from triplewire.clients.historic.short_mapping.register_drafting import draft_register

T1, T2, T3 = (f"2025-03-13T{hour}:00:00Z" for hour in (10, 11, 12))


@pytest.fixture
def write(tmp_path):
    def write(text, name="data.csv"):
        (tmp_path / name).write_text(text, encoding="utf-8")
        return tmp_path / name

    return write


def find_question(path, corrections=None):
    return next((doubt for doubt in draft_mapping(path, corrections).doubts if doubt.subject == "roles"), None)


@pytest.mark.parametrize(
    "text",
    [
        f"time,t,rh\n{T1},1.5,40\n{T2},2.5,41\n",
        f"station,time,t,country,note\na,{T1},1.5,NO,\nb,{T1},2.5,NO,\n",
        f"time,device,quantity,value,unit\n{T1},a,t,1.5,\u00b0C\n{T1},a,rh,40,%\n",
        f"time,device,type,value\n{T1},a,t,1.5\n{T2},a,rh,40\n",
        f"time,sensor,value\n{T1},kitchen,1.5\n{T1},cellar,2.5\n",
        "timestamp,t\n1741860000,1.5\n",
        "time,t,rh\n" + "".join(f"2025-03-13T10:0{n}Z,20.{digit},40.5\n" for n, digit in enumerate("1122123321")),
        f"Site: North\n\ntime,t\n{T1},1.5\n",
    ],
)
def test_plain_table_needs_no_question(write, text):
    assert not draft_mapping(write(text)).doubts


# For each table: its text, the proposed role of each column, and the corrections that settle the doubt.
DOUBTFUL_TABLES = {
    **{
        f"wide with a column {name}": (
            f"time,device,{name},t,rh\n{T1},a,indoor,20.4,41\n{T1},b,outdoor,6.1,78\n",
            "time sensor ignored value value",
            {"ignored_columns": (name,)},
        )
        for name in ("type", "Property", "Measurement")
    },
    "constant type": (
        f"time,type,t,rh\n{T1},x,1.5,40\n{T2},x,2.5,41\n",
        "time ignored value value",
        {"value_columns": ("t", "rh")},
    ),
    **{
        f"{name} of each device": (
            f"time,device,{name},value\n{T1},a,north,20.4\n{T1},b,south,6.1\n",
            "time sensor quantity value",
            {"quantity_columns": (name,)},
        )
        for name in ("type", "Field")
    },
    "tag that some rows of InfluxDB lack": (
        f"_time,_value,_field,host,probe\n{T1},1.5,t,a,north\n{T2},2.5,t,a,south\n{T3},3.5,rh,a,\n",
        "time value quantity sensor ignored",
        {"ignored_columns": ("probe",)},
    ),
    "row numbers below Property": (
        ",Time,1,2\nS/N,,55,55\nProperty,,Temperature,Humidity\n"
        f"1,{T1},18.2,51.5\n2,{T2},18.4,52.1\n3,{T3},18.9,51.8\n",
        "ignored time value value",
        {"ignored_columns": ("Property",)},
    ),
    "depth before the value": (
        f"time,station,parameter,depth,concentration\n{T1},weir,nitrate,0.5,11.8\n{T1},weir,chloride,0.5,43.2\n",
        "time sensor quantity ignored value",
        {"quantity_columns": ("parameter",), "value_columns": ("concentration",)},
    ),
    "minimum and mean": (
        f"time,parameter,min,mean\n{T1},a,1.5,2.5\n{T1},b,3.5,4.5\n",
        "time quantity ignored value",
        {"quantity_columns": ("parameter",), "value_columns": ("mean",)},
    ),
    "milliseconds": (f"Time;ms;LEVEL\n{T1};0;3,52\n{T2};500;3,47\n", "time value value", {"ignored_columns": ("ms",)}),
    "copy of the time": (
        f"time,epoch,t\n{T1},1741860000,1.5\n{T2},1741863600,2.5\n",
        "time ignored value",
        {"time_columns": ("time",)},
    ),
    "site and serial number": (
        f"siteID:  NORTH\ndeviceSN:  00471142\n\nTime,t\n{T1},1.5\n",
        "time value",
        {"sensor_name": "x"},
    ),
    "probe and serial number": (
        f"Sensor:,Thermistor\nSerial No:,17\nTime,t\n{T1},1.5\n",
        "time value",
        {"sensor_name": "x"},
    ),
    **{
        f"devices below {name}": (
            f"{name};Zeit;Temp\nfridge;{T1};4,5\nfreezer;{T2};-18,5\n",
            f"{'ignored' if name == 'Appliance' else 'sensor'} time value",
            {"sensor_columns": (name,)},
        )
        for name in ("Ger\u00e4t", "Appliance", "Raum", "Messstelle")
    },
    "header with another separator": (f"time,v\n{T1};1.5\n{T2};2.5\n", "time value", {"value_columns": ("column 2",)}),
    "IDs in another language": (
        f"t,idsensore,v\n{T1},5504,1.5\n{T2},6012,2.5\n",
        "time value value",
        {"sensor_columns": ("idsensore",)},
    ),
    "constant quantity in another language": (
        f"t,Stoff,Wert\n{T1},NO3,1.5\n{T2},NO3,2.5\n",
        "time ignored value",
        {"quantity_columns": ("Stoff",)},
    ),
    "channels of a station": (
        "t,station,Kanal,v\n" + "".join(f"2025-03-13T0{n}:00Z,a,{1 + n % 2},{n}.5\n" for n in range(6)),
        "time sensor value value",
        {"sensor_columns": ("station", "Kanal")},
    ),
    "hours without a name": (
        "2025-03-13,0,7.6\n2025-03-13,1,7.4\n2025-03-13,2,7.1\n",
        "time ignored value",
        {"time_columns": ("column 1", "column 2")},
    ),
    "numbered devices": (f"t,mote,v\n{T1},7,1.5\n{T1},9,2.5\n", "time value value", {"sensor_columns": ("mote",)}),
    "two names of the sensor": (
        f"t,site,device,v\n{T1},a,b,1.5\n{T2},a,b,2.5\n",
        "time sensor ignored value",
        {"sensor_columns": ("device",)},
    ),
    "name that may be a quantity": (
        f"t,name,value\n{T1},rh,40\n{T1},t,2.5\n",
        "time sensor value",
        {"quantity_columns": ("name",)},
    ),
    "readings below meter": (
        f"t,meter,v\n{T1},10.5,1.5\n{T2},11.5,2.5\n",
        "time sensor value",
        {"value_columns": ("meter", "v")},
    ),
    "sensors that are quantities": (
        f"time,sensor,value\n{T1},temp,21.5\n{T1},hum,40.5\n",
        "time sensor value",
        {"quantity_columns": ("sensor",)},
    ),
    **{
        f"{len(places)} places in turn from {places[0]}": (
            "time,station,Depth (m),t\n"
            + "".join(
                f"2025-03-13T10:{n // 60:02}:{n % 60:02}Z,a,{place},{n}.5\n" for n, place in enumerate(places * 2)
            ),
            "time sensor value value",
            {"sensor_columns": ("station", "Depth (m)")},
        )
        for places in ([1, 5, 20], [0.5, 2], [2, 2, 4.5, 4.5, 9, 9], list(range(3, 57)))
    },
    "no day": (
        "year,month,Dia,t\n2025,3,13,1.5\n2025,4,17,2.5\n",
        "time time value value",
        {"time_columns": ("year", "month", "Dia"), "time_format": "yyyy M d"},
    ),
    "seconds since an unknown year": (
        "SECONDS,t\n1117612800,1.5\n1117616400,2.5\n",
        "time value",
        {"time_columns": ("SECONDS",)},
    ),
    "written time and seconds since 1990": (
        "clock,SECONDS,t\n2025-06-01 08:00,1117612800,1.5\n2025-06-01 09:00,1117616400,2.5\n",
        "time ignored value",
        {"time_columns": ("clock",)},
    ),
    "two units in one series": (
        f"t,v,unit\n{T1},1.5,\u00b0C\n{T2},40,%\n",
        "time value unit",
        {"unit_columns": ("unit",)},
    ),
}


@pytest.mark.parametrize(("text", "roles", "settling"), DOUBTFUL_TABLES.values(), ids=DOUBTFUL_TABLES)
def test_other_table_has_one_question_that_a_confirmation_or_an_option_settles(write, text, roles, settling):
    path = write(text)
    in_utc = DraftCorrections(zone="UTC")
    (doubt,) = draft_mapping(path, in_utc).doubts
    assert [column.role for column in doubt.columns] == roles.split()
    proposed = preview_draft(path, in_utc).readings
    assert read_mapping(path.with_suffix(".toml")).doubts
    assert preview_draft(path, replace(in_utc, **doubt.answers[0].corrections)).readings == proposed
    assert not read_mapping(path.with_suffix(".toml")).doubts
    assert not draft_mapping(path, replace(in_utc, **settling)).doubts


def test_confirming_the_roles_leaves_the_name_of_the_sensor_a_guess(write):
    path = write(f"time,t,status\n{T1},4.5,ok\n{T2},5.5,open\n", "export.csv")
    draft = draft_mapping(path, DraftCorrections(**find_question(path).answers[0].corrections))
    assert not draft.doubts
    assert find_guessed_sensor(draft.text, "urn:") == "urn:sensor/export"


def test_column_that_is_constant_in_the_first_file_is_not_left_out_unasked(write, tmp_path):
    for name in "ab":
        write(f"station,time,Raum,t\nx,{T1},{name},1.5\nx,{T2},{name},2.5\n", f"{name}.csv")
    assert find_question(tmp_path)


def test_files_of_a_folder_are_sensors_only_if_the_user_says_so(write, tmp_path):
    write(f"time,t\n{T1},1.5\n", "may.csv")
    write(f"time,t\n{T2},2.5\n", "june.csv")
    assert find_question(tmp_path)
    for corrections, sensor in [
        ({"sensor_columns": ("$file",)}, {"column": "$file"}),
        ({"sensor_name": "a"}, "sensor/a"),
    ]:
        draft = draft_mapping(tmp_path, DraftCorrections(**corrections))
        assert (draft.doubts, tomllib.loads(draft.text)["sensor"]) == ((), sensor)


@pytest.mark.parametrize("header", ["Read Type", "quantity"])
def test_week_with_the_repeated_hour_gets_the_draft_of_any_other(write, header):
    drafts = []
    for day in (18, 25):
        instants = (datetime(2025, 10, day, 12, tzinfo=UTC) + timedelta(hours=hours) for hours in range(24))
        clocks = [f"{instant.astimezone(ZoneInfo('Europe/Dublin')):%Y-%m-%d %H:%M}" for instant in instants]
        rows = "".join(f"M1,{clock},{kind},{n}.5\n" for n, clock in enumerate(clocks) for kind in ("Import", "Export"))
        drafts.append(
            draft_mapping(write(f"Meter,Time,{header},Value\n{rows}"), DraftCorrections(zone="Europe/Dublin")).text
        )
    assert drafts[0] == drafts[1]
    assert tomllib.loads(drafts[0])["sensor"] == {"column": "Meter"}


def test_different_files_get_different_sensors_and_registers(write):
    names = [
        "Raum 1.01",
        "Raum 1.02",
        "Raum 1-02",
        "\u041a\u0443\u0445\u043d\u044f",
        "\u5730\u4e0b",
        "S\u00fcd",
        "S\u00f6d",
    ]
    sensors = [preview_draft(write(f"time,t\n{T1},1.5\n", f"{name}.csv")).readings[0].sensor for name in names]
    assert [unquote(sensor).rpartition("/")[2] for sensor in sensors] == names
    registers = [draft_register(write("id,name\n1,a\n2,b\n", f"{name}.csv")) for name in names[:2]]
    assert registers[0].register_name != registers[1].register_name


@pytest.mark.parametrize("header", ["time,N,P,K", "time,L,A,V", "time,Phase - A,m,s", "time,x,y,z\nPhase,A,B,C"])
def test_letter_is_not_a_unit(write, header):
    preview = preview_draft(write(f"{header}\n{T1},41,18,122\n"))
    assert [reading.unit for reading in preview.readings] == ["", "", ""]


# The names of the time, the sensor, the quantity, the value, and of two quantities.
LANGUAGES = [
    ("time", "device", "parameter", "value", "temperature", "humidity"),
    ("timestamp", "Appliance", "type", "reading", "K", "level"),
    ("date", "station_id", "name", "Value", "meter", "rain"),
    ("Zeit", "Ger\u00e4t", "Messgr\u00f6\u00dfe", "Wert", "Temperatur", "Feuchte"),
    ("horodatage", "capteur", "grandeur", "valeur", "temp\u00e9rature", "d\u00e9bit"),
    ("fecha", "contador", "variable", "valor", "caudal", "nivel"),
    (
        "\u0432\u0440\u0435\u043c\u044f",
        "\u0443\u0437\u0435\u043b",
        "\u0432\u0438\u0434",
        "\u0447\u0438\u0441\u043b\u043e",
        "\u0442\u043e\u043a",
        "\u0432\u0435\u0441",
    ),
    ("\u6642\u523b", "\u88c5\u7f6e", "\u9805\u76ee", "\u5024", "\u6e29\u5ea6", "\u6e7f\u5ea6"),
]
# Columns without readings, with the cell of each row.
EXTRA_COLUMNS = {
    "type": lambda number: ("indoor", "outdoor")[number // 2 % 2],
    "Property": lambda _: "weather",
    "id": lambda number: str(500 + number),
    "row": lambda number: str(number + 1),
    "ms": lambda number: str(number * 250 % 1000),
    "Bemerkung": lambda number: ("", "ok", "gepr\u00fcft")[number % 3],
    "name": lambda number: f"sample {number}",
    "pays": lambda _: "FR",
    "received": lambda number: f"2025-04-01T00:{number % 60:02}:{number // 60:02}Z",
}


def draw_table(rng):
    """Return the text of a table, its readings, and the corrections that state its roles."""
    time_name, sensor_name, quantity_name, value_name, *quantities = rng.choice(LANGUAGES)
    sensors = rng.choice([["data"], ["hall", "attic"], ["17", "42"]])
    is_long = rng.random() < 0.4
    offset_s = rng.choice([0, 14])
    rows, readings = [], []
    for step in range(rng.choice([3, 8])):
        for number, sensor in enumerate(sensors):
            time = f"{datetime(2025, 3, 13, step, 0, number * offset_s, tzinfo=UTC):%Y-%m-%dT%H:%M:%SZ}"
            values = {quantity: rng.randint(100, 600) / 10 + 0.03125 for quantity in quantities}
            readings += [(sensor, quantity, time, value, "") for quantity, value in values.items()]
            key = {time_name: time} | ({sensor_name: sensor} if len(sensors) > 1 else {})
            parts = [{quantity_name: name, value_name: value} for name, value in values.items()]
            rows += [key | part for part in (parts if is_long else [values])]
    extras = [name for name in rng.sample(list(EXTRA_COLUMNS), rng.choice([0, 0, 1, 2])) if name not in rows[0]]
    rows = [row | {name: EXTRA_COLUMNS[name](number) for name in extras} for number, row in enumerate(rows)]
    names = rng.sample(list(rows[0]), len(rows[0]))
    lines = [names, *([str(row[name]) for name in names] for row in rows)]
    roles = DraftCorrections(
        time_columns=(time_name,),
        sensor_columns=(sensor_name,) if len(sensors) > 1 else (),
        quantity_columns=(quantity_name,) if is_long else (),
        value_columns=(value_name,) if is_long else tuple(quantities),
    )
    return "".join(",".join(line) + "\n" for line in lines), sorted(readings), replace(roles, unit_columns=())


@pytest.mark.slow
@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("first_seed", range(0, 2000, 50))
def test_table_with_extra_columns_in_any_language_is_read_rightly_or_has_a_doubt(write, first_seed):
    for seed in range(first_seed, first_seed + 50):
        text, expected, roles = draw_table(Random(seed))
        path = write(text)
        corrections = roles if find_question(path) else DraftCorrections()
        preview = preview_draft(path, corrections)
        readings = sorted((sensor, unquote(name), *rest) for sensor, name, *rest in list_readings(preview))
        assert (readings, preview.rejections, preview.doubts) == (expected, [], []), (seed, text)
        assert not read_mapping(path.with_suffix(".toml")).doubts, (seed, text)
