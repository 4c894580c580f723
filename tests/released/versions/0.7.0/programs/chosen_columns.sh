# A draft whose time, sensor and value are the user's choice.
set -e
printf '%s\n' gate,checked,read,entries A,2024-02-01T00:00Z,2024-01-01T00:00Z,0031690 A,2024-02-02T00:00Z,2024-01-01T04:00Z,0031715 > gates.csv
triplewire import draft gates.csv --time-column read --sensor-column gate --column entries --out gates.toml > /dev/null
triplewire import gates.csv --mapping gates.toml --graph urn:gates --no-spark > /dev/null
triplewire query --format csv 'PREFIX sosa: <http://www.w3.org/ns/sosa/>
  SELECT ?sensor ?time ?value FROM <urn:gates> {
    [] sosa:madeBySensor ?sensor ; sosa:resultTime ?time ; sosa:hasSimpleResult ?value } ORDER BY ?time' | tr -d '\r'
