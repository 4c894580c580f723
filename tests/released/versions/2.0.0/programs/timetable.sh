# Replace a graph with an import, compute with durations, and keep a derived datatype and a long number.
set -eu
cat > trips.yml <<'END'
prefixes: {ex: "http://example.org/"}
mappings:
  trip:
    sources: [[trips.csv~csv]]
    s: ex:trip/$(trip)
    po:
      - [ex:leaves, $(leaves), xsd:dateTime]
      - [ex:minutes, $(minutes), xsd:int]
END
replace_timetable() {
  printf '%s\n' trip,leaves,minutes "$@" > trips.csv
  triplewire import --mapping trips.yml --graph urn:timetable --replace --no-spark >/dev/null 2>&1
}
replace_timetable 7a,2026-01-05T07:50:00Z,20 7b,2026-01-05T08:50:00Z,20
replace_timetable 7b,2026-01-05T08:50:00Z,25 9a,2026-07-04T22:30:00Z,45

triplewire query --format csv 'PREFIX ex: <http://example.org/> PREFIX xsd: <http://www.w3.org/2001/XMLSchema#>
  SELECT ?trip (DATATYPE(?minutes) AS ?type) ?arrives (<urn:triplewire:weekday>(?arrives) AS ?day) FROM <urn:timetable> {
    ?trip ex:leaves ?leaves ; ex:minutes ?minutes
    BIND (ADJUST(?leaves + ?minutes * "PT1M"^^xsd:duration, "Europe/Rome") AS ?arrives)
  } ORDER BY ?trip'
triplewire query --format csv 'PREFIX ex: <http://example.org/> PREFIX xsd: <http://www.w3.org/2001/XMLSchema#>
  SELECT (SUM(?minutes * "PT1M"^^xsd:duration) AS ?total) FROM <urn:timetable> { ?trip ex:minutes ?minutes }'

triplewire update 'INSERT DATA { <urn:card> <urn:serial> 123456789012345678901234567890, 5 }' >/dev/null
triplewire query --format csv 'SELECT ?serial { ?card <urn:serial> ?serial FILTER (?serial > 9) }'
