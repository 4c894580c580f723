"""Tests that drafted mappings read the file formats of weather services, meters, loggers and databases.

The values are invented. The plain evaluator executes each drafted mapping in place of Spark.
"""

from __future__ import annotations

import pytest
from support.drafts import list_readings, preview_draft
from support.plain_mapping import draft_mapping_from_csv

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.short_mapping.drafting import draft_mapping

NEW_YEAR = "2024-01-01T00:00:00Z"

# Each entry has a file's text, and the sensor, property, time, value and unit of each observation.
FILES_BY_PRODUCER = {
    "DWD, hourly": (
        "STATIONS_ID;MESS_DATUM;QN_9;TT_TU;RF_TU;eor\n"
        "         44;2024010100;    3;   7.6;  91.0;eor\n         44;2024010101;    3;-999.0;  92.0;eor\n",
        [
            ("44", "RF_TU", NEW_YEAR, 91, ""),
            ("44", "RF_TU", "2024-01-01T01:00:00Z", 92, ""),
            ("44", "TT_TU", NEW_YEAR, 7.6, ""),
        ],
    ),
    "KNMI, hourly": (
        "# SOURCE: KNMI\n# T : in 0.1 degrees\n#\n# STN,YYYYMMDD,   HH,    T,    U\n#\n"
        "  260,20240101,    1,   95,   88\n  260,20240101,   24,   -1,   86\n",
        [
            ("260", "T", "2024-01-01T01:00:00Z", 95, ""),
            ("260", "T", "2024-01-02T00:00:00Z", -1, ""),
            ("260", "U", "2024-01-01T01:00:00Z", 88, ""),
            ("260", "U", "2024-01-02T00:00:00Z", 86, ""),
        ],
    ),
    "MeteoSwiss": (
        "stn;time;tre200s0;ure200s0\nABO;202401010000;-0.4;81\nABO;202401010010;-;82\n",
        [
            ("ABO", "tre200s0", NEW_YEAR, -0.4, ""),
            ("ABO", "ure200s0", NEW_YEAR, 81, ""),
            ("ABO", "ure200s0", "2024-01-01T00:10:00Z", 82, ""),
        ],
    ),
    "M\u00e9t\u00e9o-France, SYNOP": (
        "numer_sta;date;pmer;t\n07005;20240101000000;101325;281.55\n07005;20240101030000;mq;280.95\n",
        [
            ("07005", "pmer", NEW_YEAR, 101325, ""),
            ("07005", "t", NEW_YEAR, 281.55, ""),
            ("07005", "t", "2024-01-01T03:00:00Z", 280.95, ""),
        ],
    ),
    "NOAA, daily summaries": (
        '"STATION","DATE","LATITUDE","LONGITUDE","ELEVATION","NAME","PRCP","PRCP_ATTRIBUTES","TMAX","TMAX_ATTRIBUTES"\n'
        '"USW1","2024-01-01","40.7","-73.9","42.7","PARK, NY US","    3",",,W,2400","   67",",,W"\n',
        [("USW1", "PRCP", NEW_YEAR, 3, ""), ("USW1", "TMAX", NEW_YEAR, 67, "")],
    ),
    "Environment Canada, hourly": (
        '"Longitude (x)","Latitude (y)","Station Name","Climate ID","Date/Time (LST)","Year","Month","Day",'
        '"Time (LST)",'
        '"Temp (\u00b0C)","Temp Flag","Stn Press (kPa)","Stn Press Flag","Weather"\n'
        '"-75.67","45.32","OTTAWA","6106001","2024-01-01 00:00","2024","01","01","00:00","-1.2","","100.91","","NA"\n'
        '"-75.67","45.32","OTTAWA","6106001","2024-01-01 01:00","2024","01","01","01:00","","M","100.95","","Snow"\n',
        [
            ("OTTAWA", "Stn%20Press", NEW_YEAR, 100.91, "KiloPA"),
            ("OTTAWA", "Stn%20Press", "2024-01-01T01:00:00Z", 100.95, "KiloPA"),
            ("OTTAWA", "Temp", NEW_YEAR, -1.2, "DEG_C"),
        ],
    ),
    "Iowa Environmental Mesonet": (
        "station,valid,tmpf,dwpf\nDSM,2024-01-01 00:54,30.02,M\nDSM,2024-01-01 01:54,28.94,25.00\n",
        [
            ("DSM", "dwpf", "2024-01-01T01:54:00Z", 25, ""),
            ("DSM", "tmpf", "2024-01-01T00:54:00Z", 30.02, ""),
            ("DSM", "tmpf", "2024-01-01T01:54:00Z", 28.94, ""),
        ],
    ),
    "US Geological Survey": (
        "# WARNING: provisional\n#\nagency_cd\tsite_no\tdatetime\ttz_cd\t69928_00060\t69928_00060_cd\n"
        "5s\t15s\t20d\t6s\t14n\t10s\nUSGS\t01646500\t2024-01-01 00:15\tEST\t14200\tP\n",
        [("01646500", "69928_00060", "2024-01-01T05:15:00Z", 14200, "")],
    ),
    "Open-Meteo": (
        "latitude,longitude,elevation,utc_offset_seconds,timezone,timezone_abbreviation\n52.5,13.4,38.0,0,GMT,GMT\n\n"
        "time,temperature_2m (\u00b0C),relative_humidity_2m (%)\n2024-01-01T00:00,7.8,86\n2024-01-01T01:00,7.5,87\n",
        [
            ("data", "relative_humidity_2m", NEW_YEAR, 86, "PERCENT"),
            ("data", "relative_humidity_2m", "2024-01-01T01:00:00Z", 87, "PERCENT"),
            ("data", "temperature_2m", NEW_YEAR, 7.8, "DEG_C"),
            ("data", "temperature_2m", "2024-01-01T01:00:00Z", 7.5, "DEG_C"),
        ],
    ),
    "PVGIS": (
        "Latitude (decimal degrees):\t45.000\r\nElevation (m):\t250\r\n\r\ntime,G(i),T2m\r\n"
        "20240101:1010,712.5,3.1\r\n20240101:1110,745.0,4.2\r\n",
        [
            ("data", "G", "2024-01-01T10:10:00Z", 712.5, ""),
            ("data", "G", "2024-01-01T11:10:00Z", 745, ""),
            ("data", "T2m", "2024-01-01T10:10:00Z", 3.1, ""),
            ("data", "T2m", "2024-01-01T11:10:00Z", 4.2, ""),
        ],
    ),
    "Davis WeatherLink": (
        "Date & Time,Barometer - in Hg,Temp - \u00b0F\n1/13/24 12:00 AM,30.01,41.2\n1/13/24 12:15 AM,30.02,--\n",
        [
            ("data", "Barometer", "2024-01-13T00:00:00Z", 30.01, "IN_HG"),
            ("data", "Barometer", "2024-01-13T00:15:00Z", 30.02, "IN_HG"),
            ("data", "Temp", "2024-01-13T00:00:00Z", 41.2, "DEG_F"),
        ],
    ),
    "Ambient Weather": (
        (
            '"Date","Simple Date","Outdoor Temperature (\u00b0F)"\n"2024-01-01T00:05:00-05:00","2024-01-01 '
            '00:05:00","34.2"\n'
        ),
        [("data", "Outdoor%20Temperature", "2024-01-01T05:05:00Z", 34.2, "DEG_F")],
    ),
    "Netatmo": (
        'Name;Long;Lat;ModuleName;ModuleType\r\n"Home";"8.1";"50.1";"Indoor";"Indoor"\r\n'
        'Timestamp;"Timezone : Europe/Berlin";Temperature;Humidity;CO2\r\n'
        '1704067200;"2024/01/01 01:00:00";21.4;45;612\r\n'
        '1704067500;"2024/01/01 01:05:00";21.5;45;618\r\n',
        [
            ("data", "CO2", NEW_YEAR, 612, ""),
            ("data", "CO2", "2024-01-01T00:05:00Z", 618, ""),
            ("data", "Humidity", NEW_YEAR, 45, ""),
            ("data", "Humidity", "2024-01-01T00:05:00Z", 45, ""),
            ("data", "Temperature", NEW_YEAR, 21.4, ""),
            ("data", "Temperature", "2024-01-01T00:05:00Z", 21.5, ""),
        ],
    ),
    "Sensor.Community": (
        "sensor_id;sensor_type;location;lat;lon;timestamp;P1;durP1;ratioP1;P2\n"
        "1001;SDS011;501;48.8;9.0;2024-01-01T00:01:12;12.30;;;8.10\n",
        [
            ("1001", "P1", "2024-01-01T00:01:12Z", 12.3, ""),
            ("1001", "P2", "2024-01-01T00:01:12Z", 8.1, ""),
        ],
    ),
    "OpenAQ": (
        "location_id,sensors_id,location,datetime,lat,lon,parameter,units,value\n"
        "2178,3917,Norte-2178,2024-01-01T01:00:00-07:00,35.1,-106.5,pm10,\u00b5g/m\u00b3,9.0\n",
        [("2178", "pm10", "2024-01-01T08:00:00Z", 9, "MicroGM-PER-M3")],
    ),
    "EPA, Air Quality System": (
        '"State Code","County Code","Site Num","Parameter Code","POC","Latitude","Longitude","Parameter '
        'Name","Date Local",'
        '"Time Local","Date GMT","Time GMT","Sample Measurement","Units of Measure","MDL"\n'
        '"06","037","1103","44201",1,34.06,-118.22,"Ozone","2024-01-01","00:00","2024-01-01","08:00",0.021,"Parts per '
        'million",0.005\n',
        [("1103", "Ozone", "2024-01-01T08:00:00Z", 0.021, "PPM")],
    ),
    "UK-AIR": (
        "Data supplied by UK-AIR\n,,London,,,London,,\nDate,time,PM10,status,unit,Ozone,status,unit\n"
        "13-01-2024,01:00,12.3,V,ugm-3,41.2,V,ugm-3\n13-01-2024,24:00,11.9,V,ugm-3,No data,,\n",
        [
            ("data", "Ozone", "2024-01-13T01:00:00Z", 41.2, "MicroGM-PER-M3"),
            ("data", "PM10", "2024-01-13T01:00:00Z", 12.3, "MicroGM-PER-M3"),
            ("data", "PM10", "2024-01-14T00:00:00Z", 11.9, "MicroGM-PER-M3"),
        ],
    ),
    "Home Assistant, history": (
        "entity_id,state,last_changed\nsensor.hall,21.3,2024-01-01T00:00:12.345Z\nsensor.hall,unavailable,2024-01-01T00:05:00.000Z\n",
        [("hall", "state", "2024-01-01T00:00:12.345Z", 21.3, "")],
    ),
    "InfluxDB, command line": (
        "name,time,temperature\nclimate,1704067200000000000,21.5\nclimate,1704067260000000000,21.6\n",
        [
            ("climate", "temperature", NEW_YEAR, 21.5, ""),
            ("climate", "temperature", "2024-01-01T00:01:00Z", 21.6, ""),
        ],
    ),
    "ThingSpeak": (
        "created_at,entry_id,field1,latitude,longitude,elevation,status\n2024-01-01 00:00:12 UTC,1,21.5,,,,\n",
        [("data", "field1", "2024-01-01T00:00:12Z", 21.5, "")],
    ),
    "SMA Sunny Explorer": (
        "sep=;\r\nVersion CSV1|Tool SE|Linebreaks CR/LF|Delimiter semicolon|Decimalpoint comma|Precision 3\r\n\r\n"
        ";SN: 2110001;SN: 2110001\r\n;SB 5000;SB 5000\r\n;2110001;2110001\r\n;Total yield;Power\r\n;Counter;Analog\r\n"
        "dd.MM.yyyy HH:mm:ss;kWh;kW\r\n13.05.2024 12:00:00;1234,567;3,210\r\n",
        [
            ("2110001", "Power", "2024-05-13T12:00:00Z", 3.21, "KiloW"),
            ("2110001", "Total%20yield", "2024-05-13T12:00:00Z", 1234.567, "KiloW-HR"),
        ],
    ),
    "Fronius Solar.web": (
        "Datum und Uhrzeit,Energie\n[dd.MM.yyyy HH:mm],[Wh]\n13.01.2024 12:05,120.5\n",
        [("data", "Energie", "2024-01-13T12:05:00Z", 120.5, "W-HR")],
    ),
    "Octopus Energy": (
        "Consumption (kwh), Start, End\n0.123000, 2024-01-01T00:00:00+00:00, 2024-01-01T00:30:00+00:00\n",
        [("data", "Consumption", NEW_YEAR, 0.123, "KiloW-HR")],
    ),
    "PG&E, Green Button": (
        'Name,ANN SMITH\nAddress,"1 MAIN ST, TOWN CA"\nAccount Number,1234567890\nService,Service 1\n\n'
        "TYPE,DATE,START TIME,END TIME,USAGE (kWh),COST,NOTES\nElectric usage,2024-01-01,00:00,00:59,0.45,$0.12,\n",
        [("data", "USAGE", NEW_YEAR, 0.45, "KiloW-HR")],
    ),
    "Enedis": (
        "Identifiant PRM;Type de donnees;Date de debut;Date de fin;Unite;Pas en minutes\n"
        "12345678901234;Courbe de charge;01/01/2024;02/01/2024;W;30\nHorodate;Valeur\n"
        "2024-01-01T00:30:00+01:00;412\n2024-01-01T01:00:00+01:00;398\n",
        [("data", "Valeur", "2023-12-31T23:30:00Z", 412, ""), ("data", "Valeur", NEW_YEAR, 398, "")],
    ),
    "Emporia": (
        "Time Bucket (America/New_York),Mains_A (kWhs)\n01/13/2024 00:00:00,0.512\n",
        [("data", "Mains_A", "2024-01-13T05:00:00Z", 0.512, "KiloW-HR")],
    ),
    "HOBOconnect": (
        '"#","Date-Time (CET)","Ch: 1 - Temperature   (\u00b0C)"\n"1","13/02/2024 10:00:00","21.47"\n',
        [("data", "Ch%3A%201%20-%20Temperature", "2024-02-13T09:00:00Z", 21.47, "DEG_C")],
    ),
    "Lascar EL-USB": (
        "Roof,Time,Celsius(\u00b0C),Humidity(%rh),Serial Number\n1,13/02/2024 10:00:00,21.5,45.0,010012345\n"
        "2,13/02/2024 10:05:00,21.5,45.5,\n3,13/02/2024 10:10:00,21.0,45.5,\n",
        [
            *(
                ("data", "Celsius", f"2024-02-13T10:{minute}:00Z", value, "DEG_C")
                for minute, value in (("00", 21.5), ("05", 21.5), ("10", 21))
            ),
            *(
                ("data", "Humidity", f"2024-02-13T10:{minute}:00Z", value, "PERCENT_RH")
                for minute, value in (("00", 45), ("05", 45.5), ("10", 45.5))
            ),
        ],
    ),
    "NSRDB": (
        "Source,Time Zone,Elevation,GHI Units,Temperature Units,City,Version\nX,-5,12,w/m2,c,-,v1\n"
        "Year,Month,Day,Hour,Minute,GHI,Temperature\n2023,12,31,19,0,4,-2.5\n",
        [("data", "GHI", NEW_YEAR, 4, "W-PER-M2"), ("data", "Temperature", NEW_YEAR, -2.5, "DEG_C")],
    ),
    "Rijkswaterstaat": (
        "LOCATIE_CODE;GROOTHEID_OMSCHRIJVING;EENHEID_CODE;DATUM;TIJD;NUMERIEKEWAARDE;X\r"
        "DAM;Peil;cm;01-01-2024;00:00:00;17;5000,5\r",
        [("DAM", "Peil", NEW_YEAR, 17, "CentiM")],
    ),
    "Fluvius": (
        "Date;Time;Meter;Register;Volume;Unit\n01/01/2024;00:00:00;M1;In;0,5;kWh\n01/01/2024;00:00:00;M1;Out;0,2;kWh\n",
        [("M1", "In", NEW_YEAR, 0.5, "KiloW-HR"), ("M1", "Out", NEW_YEAR, 0.2, "KiloW-HR")],
    ),
    "Shelly 3EM": (
        "Time UTC,Energy Wh (A)\n2024-01-01 00:00,12.5\n",
        [("data", "Energy%20A", NEW_YEAR, 12.5, "W-HR")],
    ),
    "SMA, web interface": (
        "sep=,\n\n,Roof,Roof,Roof\n,Yield,Health,Starts\nDD.MM.YYYY hh:mm:ss,[Wh],,\n01.01.2024 00:00:00,512,Ok,7\n",
        [("data", "Starts", NEW_YEAR, 7, ""), ("data", "Yield", NEW_YEAR, 512, "W-HR")],
    ),
    "Ameren": (
        "Meter Number,55500011,,\nFrom,01/01/2024,,\n,,,\nStart,Meter Id,Usage,Units\n"
        "01/01/2024 00:00,55500011,1.5,kwh\n01/01/2024 00:15,55500011,-,-\n",
        [("55500011", "Usage", NEW_YEAR, 1.5, "KiloW-HR")],
    ),
    "EnvLogger": (
        "-----,---\ntime zone, UTC+0200\nsamples, 1\n-----,---\ntime,temp\n2024-01-01 02:00:00,9.5\n",
        [("data", "temp", NEW_YEAR, 9.5, "")],
    ),
    "EPA, a monitor that is out of order": (
        "parameter,date_gmt,time_gmt,sample_measurement,units_of_measure,detection_limit\nOzone,2024-01-01,00:00,,ppb,2.0\n",
        [],
    ),
    "Thermochron iButton": (
        (
            "1-Wire/iButton Part Number: DS1922L\nIs Mission Active?  false\n\nDate/Time,Unit,Value\n"
            "13/02/24 10:00:01,C,21.5\n"
        ),
        [("data", "Value", "2024-02-13T10:00:01Z", 21.5, "DEG_C")],
    ),
    "SMHI, without its header": (
        "2023-12-31,18:00:00,1\n2024-01-01,00:00:00,-0.5\n",
        [("data", "column%203", "2023-12-31T18:00:00Z", 1, ""), ("data", "column%203", NEW_YEAR, -0.5, "")],
    ),
    "Bureau of Meteorology": (
        "Product,Bureau station number,Year,Month,Day,Rain (millimetres),Quality\n"
        "P1,012345,2023,12,31,,\nP1,012345,2024,01,01,2.4,Y\n",
        [("012345", "Rain", NEW_YEAR, 2.4, "MilliM")],
    ),
    "NREL, a clock that is named by its zone": (
        "DATE (MM/DD/YYYY),MST,Sun [W/m^2]\n12/31/2023,17:00,-1.5\n",
        [("data", "Sun", NEW_YEAR, -1.5, "W-PER-M2")],
    ),
    "TMY3, a sky without a ceiling": (
        '700001,"FIELD",XX,0.0,40.0,0.0,12\nDate (MM/DD/YYYY),Time (HH:MM),Ceiling (m)\n'
        "12/31/2023,23:00,77777\n12/31/2023,24:00,900\n",
        [("data", "Ceiling", NEW_YEAR, 900, "M")],
    ),
    "US Climate Reference Network, aligned": (
        "20231231 2350 -9999.0 C\n20231231 2355 -9999.0 C\n20240101 0000     2.5 C\n",
        [("data", "column%203", NEW_YEAR, 2.5, "")],
    ),
    "air quality, points in the clock and -200": (
        "Date,Time,CO,NO2,,\n31/12/2023,23.00.00,-200,-200,,\n01/01/2024,00.00.00,1.5,80,,\n",
        [("data", "CO", NEW_YEAR, 1.5, ""), ("data", "NO2", NEW_YEAR, 80, "")],
    ),
    "air quality, hours in a column": (
        '"No","year","month","day","hour","O3","wd","station"\n1,2023,12,31,22,NA,"N","Park"\n'
        '2,2023,12,31,23,NA,"N","Park"\n3,2024,1,1,0,40,"N","Park"\n',
        [("Park", "O3", NEW_YEAR, 40, "")],
    ),
    "PurpleAir, numbered rows": (
        "time,id,PM10\n2023-12-31 23:56:00 UTC,501,\n2023-12-31 23:58:00 UTC,502,\n2024-01-01 00:00:00 UTC,503,6.5\n",
        [("data", "PM10", NEW_YEAR, 6.5, "")],
    ),
    "TEOM": (
        "Serial Number,Version,\n14A1,1.5,\n,,\nDate,Time,Mass\n2024/1/1,00:00:00,20.5\n",
        [("data", "Mass", NEW_YEAR, 20.5, "")],
    ),
    "E-REDES": (
        "Intervalo,15 min,,\nContador,Data,Hora,Consumo (kW)\n0042,2024/01/01,00:00,1.25\n",
        [("0042", "Consumo", NEW_YEAR, 1.25, "KiloW")],
    ),
    "Liander": (
        "ean,meternummer,date,reading1   \n870000000000000001,E01,01-01-2024,120.5   \n",
        [("E01", "reading1", NEW_YEAR, 120.5, "")],
    ),
    "TOMST": (
        "0;2023.12.31 23:30;\n1;2023.12.31 23:45;\n2;2024.01.01 00:00;4.125\n",
        [("data", "column%203", NEW_YEAR, 4.125, "")],
    ),
    "PME miniDOT": (
        "1000-000001\nREV: 1.0\nTime (sec),  T (deg C)\n1704067200, +8.250\n",
        [("data", "T", NEW_YEAR, 8.25, "DEG_C")],
    ),
    "HOBO TidbiT": (
        'Title,,\n#,"Date Time, GMT-07:00",Temp\n1,12/31/23 05:00:00  PM,9.5\n',
        [("data", "Temp", NEW_YEAR, 9.5, "")],
    ),
    "zone in a column": (
        "t,tz_cd,v\n2023-12-31 19:00,EST,1\n2024-07-01 00:00,EDT,2\n",
        [("data", "v", NEW_YEAR, 1, ""), ("data", "v", "2024-07-01T04:00:00Z", 2, "")],
    ),
    "day first with PM": (
        "t(DD/MM/YYYY),v\n03/02/2024 11:50 PM,1\n",
        [("data", "v", "2024-02-03T23:50:00Z", 1, "")],
    ),
    "last century": ("t,v\n06/14/97,1\n", [("data", "v", "1997-06-14T00:00:00Z", 1, "")]),
    "two-digit year first": (
        "t,v\n23-12-31,1\n24-01-01,2\n",
        [("data", "v", "2023-12-31T00:00:00Z", 1, ""), ("data", "v", NEW_YEAR, 2, "")],
    ),
    "999 as a code": ("t,v\n2024-01-01,350\n2024-01-02,999\n", [("data", "v", NEW_YEAR, 350, "")]),
    "-99 as a reading": (
        "t,v\n2024-01-01,-99\n2024-01-02,-94\n",
        [("data", "v", NEW_YEAR, -99, ""), ("data", "v", "2024-01-02T00:00:00Z", -94, "")],
    ),
    "qualifiers in brackets": (
        "t,T (min),T (max)\n2024-01-01,1,2\n",
        [("data", "T%20%28max%29", NEW_YEAR, 2, ""), ("data", "T%20%28min%29", NEW_YEAR, 1, "")],
    ),
    "validity flags": ("t,v,Validity\n2024-01-01,5,1\n2024-01-02,0,-1\n", [("data", "v", NEW_YEAR, 5, "")]),
    "property in any column": (
        "id,t,e,v\nx,20240101,HI,5\nx,20240101,LO,3\nx,20240102,HI,\nx,20240102,LO,\n",
        [("x", "HI", NEW_YEAR, 5, ""), ("x", "LO", NEW_YEAR, 3, "")],
    ),
    "names like those of metadata": (
        "t,longwave,air quality\n2024-01-01,3,41\n",
        [("data", "air%20quality", NEW_YEAR, 41, ""), ("data", "longwave", NEW_YEAR, 3, "")],
    ),
    "R, row names": ('"t";"v"\n"7";2024-01-01;0.5\n', [("data", "v", NEW_YEAR, 0.5, "")]),
    "header of two lines": (
        "           Hi Lo\nDate        T  T\n2024-01-01  2  1\n",
        [("data", "Hi%20T", NEW_YEAR, 2, ""), ("data", "Lo%20T", NEW_YEAR, 1, "")],
    ),
    "buoy": (
        "#YY MM DD hh mm GST PRES\n#yr mo dy hr mn m/s hPa\n2024 01 01 00 00 MM 1011.1\n",
        [("data", "PRES", NEW_YEAR, 1011.1, "HectoPA")],
    ),
    "comments with one unit": (
        "#time,Level\n#UTC,[cm]\n2024-01-01T00:00:00Z,5\n",
        [("data", "Level", NEW_YEAR, 5, "CentiM")],
    ),
    "year and month": ("t,G(h)\n2024-01,5\n", [("data", "G", NEW_YEAR, 5, "")]),
    "monthly": ("yyyy mm rain\n2024 1 61.0\n", [("data", "rain", NEW_YEAR, 61, "")]),
    "Unix time with a fraction": (
        "t,v\n1704067200.25,1\n",
        [("data", "v", "2024-01-01T00:00:00.25Z", 1, "")],
    ),
    "unit in the cell": (
        "t,v\n1 Jan 2024 00:00,\u22123.5 \u00b0C\n",
        [("data", "v", NEW_YEAR, -3.5, "DEG_C")],
    ),
    "EMS Brno": (
        "DATE TIME;Air [oC];\r\n2024-01-01 00:00:00;-0,75;\r\n",
        [("data", "Air", NEW_YEAR, -0.75, "DEG_C")],
    ),
}


def map_with_draft(path):
    """Map a file with its drafted mapping.

    Return (sensor, property, time, value, unit) tuples and the rejected rows.
    """
    preview = preview_draft(path)
    return list_readings(preview), preview.rejections


@pytest.mark.quick_cases(24)
@pytest.mark.parametrize("kind", FILES_BY_PRODUCER)
def test_drafted_mapping_yields_every_reading_without_rejections(tmp_path, kind):
    text, expected = FILES_BY_PRODUCER[kind]
    (tmp_path / "data.csv").write_text(text, encoding="utf-8", newline="")
    assert map_with_draft(tmp_path / "data.csv") == (expected, [])


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ('t,v\n2024-01-01,"1,013"\n', 1013),
        ('t,v\n2024-01-01,"1,013.5"\n', 1013.5),
        ('t,v\n2024-01-01,"0,013"\n', 0.013),
        ("t;v\n2024-01-01;1,013\n", 1.013),
        ("t;v\n2024-01-01;1.013\n", 1.013),
        ("t;v\n2024-01-01;1.013,5\n", 1013.5),
        ("t;v;w\n2024-01-01;1.013;0,5\n", 1013),
    ],
)
def test_draft_distinguishes_grouping_from_decimal_separators(tmp_path, text, value):
    (tmp_path / "data.csv").write_text(text)
    result, rejected = map_with_draft(tmp_path / "data.csv")
    assert (result[0], rejected) == (("data", "v", NEW_YEAR, value, ""), [])


def test_noaa_values_with_quality_codes_are_not_read_as_numbers(tmp_path):
    """NOAA writes +0093,1 for 9.3 degrees, which must not become 93.1."""
    (tmp_path / "data.csv").write_text(
        '"STATION","DATE","SOURCE","CALL_SIGN","TMP","DEW"\n'
        '"037","2024-01-01T00:20:00","4","99999","+0093,1","+0054,1"\n'
        '"037","2024-01-01T00:50:00","4","99999","+0091,1","+9999,9"\n'
    )
    with pytest.raises(SourceError, match="no column has numbers"):
        draft_mapping_from_csv(tmp_path / "data.csv")


@pytest.mark.parametrize("space", [" ", "\u202f", "\u00a0", "\u2009"], ids=ascii)
@pytest.mark.parametrize(
    ("header", "form"),
    [
        ("date,time", "5/14/2026,{0}:00:00_PM"),
        ("time", '"5/14/2026, {0}:00:00_PM"'),
        ("time", '"14/05/2026,_{1}:00:00"'),
        ("time", '"14.5.2026,_{1}:00:00"'),
        ("time", '"2026-05-14,_{1}:00:00"'),
        ("time", "14_May_2026_{1}:00"),
    ],
)
def test_draft_reads_times_as_javascript_prints_them(tmp_path, header, form, space):
    rows = "".join(f"{form.format(hour, hour + 12).replace('_', space)},{hour}.5\n" for hour in (1, 2, 3))
    (tmp_path / "data.csv").write_text(f"{header},v\n{rows}", encoding="utf-8")
    expected = [("data", "v", f"2026-05-14T{hour + 12}:00:00Z", hour + 0.5, "") for hour in (1, 2, 3)]
    assert map_with_draft(tmp_path / "data.csv") == (expected, [])


@pytest.mark.parametrize("form", ["{}:00:00 a.m.", "\u5348\u524d{}:00", "{0}:00-{0}:59"], ids=ascii)
def test_time_of_day_in_an_unknown_format_is_not_taken_for_a_sensor(tmp_path, form):
    rows = "".join(f"5/{day}/2026,{form.format(hour)},{hour}.5\n" for day in (14, 15) for hour in (1, 2, 3))
    (tmp_path / "data.csv").write_text(f"date,slot,v\n{rows}", encoding="utf-8")
    draft = draft_mapping(tmp_path / "data.csv")
    assert (draft.key.roles.sensor_columns, draft.key.roles.quantity_columns) == ((), ())
    assert "roles" in [doubt.subject for doubt in draft.doubts]
