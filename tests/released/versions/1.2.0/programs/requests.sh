# Send what other tools send: a variable that is selected twice, an empty graph parameter, and a pattern that cannot work.
set -eu
triplewire update 'INSERT DATA { <urn:hall> <urn:name> "Main hall" . <urn:attic> <urn:name> "Attic" }' >/dev/null
curl -sS -G -H 'Accept: text/csv' 'http://localhost:8000/query?default-graph-uri=' \
  --data-urlencode 'query=SELECT ?room ?name ?room { ?room <urn:name> ?name } ORDER BY ?name LIMIT 1'

curl -sS -o /dev/null -w '%{http_code}\n' http://localhost:8000/update --data-urlencode 'update=
  DELETE { ?room <urn:name> ?old } INSERT { ?room <urn:name> ?new }
  WHERE { ?room <urn:name> ?old BIND (REPLACE(?old, "(?<=Main )hall", "room") AS ?new) }'
triplewire query --format csv 'SELECT ?name { ?room <urn:name> ?name } ORDER BY ?name'
