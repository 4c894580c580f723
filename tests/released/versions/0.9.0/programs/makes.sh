# Convert the units and states of two makes, and correct an imported observation.
set -eu
cat > devices.toml <<'EOF'
[inputs.plugs]
url = "mqtt://localhost:21699/plugs/#"
ignore = ["*/set"]
sensor = "$topic.2.."
time = "at"
values.energy = {path = "total", unit = "kWh", factor = 0.001}
values.temperature = {path = "kelvin", unit = "°C", offset = -273.15}
values.heating = {path = "state", on = "heat", off = "idle"}
EOF
echo '{"at": "2026-05-04T12:00:00Z", "total": 1500, "kelvin": 294.65, "state": "heat"}' |
  triplewire check devices.toml --input plugs --topic plugs/cellar/boiler | grep example.org | tr -s ' '

printf 'station,time,t\npark,2026-05-04T12:00:00Z,115\n' > may.csv
triplewire import draft may.csv --sensor-column station --out may.toml > /dev/null
triplewire import may.csv --mapping may.toml --no-spark > /dev/null
printf 'station,time,t\npark,2026-05-04T12:00:00Z,11.5\n' > may.csv
triplewire import may.csv --mapping may.toml --no-spark > /dev/null
triplewire query --format csv 'SELECT ?value { [] <http://www.w3.org/ns/sosa/hasSimpleResult> ?value }'
