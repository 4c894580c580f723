# Bind values without a profile, sort values of mixed kinds, and post a compressed ontology in a form.
set -eu
for value in 10 true '"n/a"' '"2026-12-24"^^xsd:date' '"2026-01-05T08:00:00Z"^^xsd:dateTime'; do
  triplewire update 'INSERT DATA { ?thing <urn:mixed> ?value }' --bind thing=urn:box --bind "value=$value" >/dev/null
done
triplewire query --format csv 'SELECT ?value { ?thing <urn:mixed> ?value } ORDER BY ?value' --bind thing=urn:box

gzip > rooms.owl.gz <<'END'
<!DOCTYPE rdf:RDF [<!ENTITY site "urn:site:"> <!ENTITY room "&site;room:">]>
<rdf:RDF xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#" xmlns:site="&site;">
  <site:Room rdf:about="&room;hall"/>
</rdf:RDF>
END
curl -sS -o /dev/null -w '%{http_code}\n' -F file=@rooms.owl.gz 'http://localhost:8000/rdf-graph-store?graph=urn:rooms'
triplewire query --format csv 'SELECT ?room { GRAPH <urn:rooms> { ?room a <urn:site:Room> } }'
