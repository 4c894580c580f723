# Try a message on an input in the short form, and import a file that has a column for each sensor.
set -eu
cat > devices.toml <<'EOF'
[inputs.rooms]
receive = true
sensor = "{model}-{channel}"
time = "at"
values.temperature = {path = ["celsius", "air.t"], unit = "°C", range = [-50, 60]}
values.door = "door"
EOF
echo '{"model": "th", "channel": 2, "at": "2026-05-04T12:00:00Z", "air": {"t": "21.5 °C"}, "door": true}' |
  triplewire check devices.toml --input rooms | grep example.org | tr -s ' '

printf 'time,north,south\n2026-05-04T12:00:00Z,11,12\n2026-05-04T13:00:00Z,13,14\n' > dust.csv
triplewire import draft dust.csv --sensor-per-column PM10 --out dust.toml > /dev/null
triplewire import dust.csv --mapping dust.toml --no-spark > /dev/null
triplewire query --format csv 'PREFIX sosa: <http://www.w3.org/ns/sosa/>
  SELECT ?sensor ?property (xsd:int(?result) AS ?value) {
    [] sosa:madeBySensor ?sensor ; sosa:observedProperty ?property ; sosa:hasSimpleResult ?result } ORDER BY ?value'
