"""Queries of the building workload."""

# Queries about the whole building.
OVERVIEW_QUERIES = {
    "all_values": "SELECT ?s ?v { ?s brick:value ?v }",
    "all_temperatures": "SELECT ?s ?v { ?s a/rdfs:subClassOf* brick:Temperature_Sensor ; brick:value ?v }",
    "warm_zones_by_ahu": """SELECT ?ahu ?z ?v {
        ?ahu a brick:AHU ; brick:feeds+ ?z . ?z brick:hasPoint ?s .
        ?s a brick:Zone_Air_Temperature_Sensor ; brick:value ?v FILTER(?v > 25) }""",
    "above_setpoint": """SELECT ?z ?v ?p {
        ?z brick:hasPoint ?s, ?sp . ?s a brick:Zone_Air_Temperature_Sensor ; brick:value ?v .
        ?sp a brick:Temperature_Setpoint ; brick:value ?p FILTER(?v > ?p) }""",
    "mean_by_ahu": """SELECT ?ahu (AVG(?v) AS ?m) {
        ?ahu a brick:AHU ; brick:feeds/brick:feeds ?z . ?z brick:hasPoint ?s .
        ?s a brick:Zone_Air_Temperature_Sensor ; brick:value ?v } GROUP BY ?ahu""",
    "mean_by_ahu_transitive": """SELECT ?ahu (AVG(?v) AS ?m) {
        ?ahu a brick:AHU ; brick:feeds+ ?z . ?z brick:hasPoint ?s .
        ?s a brick:Zone_Air_Temperature_Sensor ; brick:value ?v } GROUP BY ?ahu""",
    "hottest_three": """SELECT ?s ?v {
        ?s a brick:Zone_Air_Temperature_Sensor ; brick:value ?v } ORDER BY DESC(?v) ?s LIMIT 3""",
    "highest_temperature": """SELECT (MAX(?v) AS ?m) {
        ?s a brick:Zone_Air_Temperature_Sensor ; brick:value ?v }""",
    "fahrenheit": """SELECT ?s (?v * 1.8 + 32 AS ?f) {
        ?s a brick:Zone_Air_Temperature_Sensor ; brick:value ?v ; brick:hasUnit unit:DEG_C }""",
    "points_by_either_link": """SELECT ?z ?v {
        ?z a brick:HVAC_Zone . ?z brick:hasPoint|^brick:isPointOf ?s .
        ?s a brick:Zone_Air_Temperature_Sensor ; brick:value ?v }""",
    "zones_above_25": """SELECT DISTINCT ?z {
        ?z brick:hasPoint ?s . ?s brick:value ?v FILTER(?v > 25) BIND(?v AS ?w) }""",
    "zone_values": "SELECT ?z ?v { ?z a brick:HVAC_Zone ; brick:hasPoint ?s . ?s brick:value ?v }",
    "values_of_listed_classes": """SELECT ?s ?v {
        VALUES ?c { brick:Zone_Air_Temperature_Sensor brick:CO2_Sensor } ?s a ?c ; brick:value ?v }""",
    "all_observations": """SELECT ?s ?t ?v {
        ?o sosa:madeBySensor ?s ; sosa:resultTime ?t ; sosa:hasSimpleResult ?v }""",
    "latest_by_sensor": """SELECT ?s ?t ?v {
        { SELECT ?s (MAX(?x) AS ?t) { ?y sosa:madeBySensor ?s ; sosa:resultTime ?x }
        GROUP BY ?s } ?o sosa:madeBySensor ?s ; sosa:resultTime ?t ; sosa:hasSimpleResult ?v }""",
    "latest_time_by_sensor": """SELECT ?s (MAX(?t) AS ?last) {
        ?o sosa:madeBySensor ?s ; sosa:resultTime ?t } GROUP BY ?s""",
    "mean_by_room": """SELECT ?r (AVG(?v) AS ?m) {
        ?o sosa:madeBySensor ?s ; sosa:hasSimpleResult ?v . ?s sosa:isHostedBy ?r } GROUP BY ?r""",
    "mean_by_named_room": """SELECT ?r ?name (AVG(?v) AS ?m) {
        ?o sosa:madeBySensor ?s ; sosa:hasSimpleResult ?v . ?s sosa:isHostedBy ?r . ?r rdfs:label ?name }
        GROUP BY ?r ?name""",
    "above_threshold": """SELECT ?s ?t ?v {
        ?o sosa:madeBySensor ?s ; sosa:resultTime ?t ; sosa:hasSimpleResult ?v FILTER(?v > 30) }""",
    "warm_rooms": """SELECT ?r {
        ?o sosa:madeBySensor/sosa:isHostedBy ?r ; sosa:hasSimpleResult ?v }
        GROUP BY ?r HAVING (AVG(?v) > 20) ORDER BY ?r""",
    "since_time": """SELECT ?s ?v {
        ?o sosa:madeBySensor ?s ; sosa:resultTime ?t ; sosa:hasSimpleResult ?v
        FILTER(?t >= "2026-05-04T10:15:00Z"^^xsd:dateTime) }""",
    "hourly_means": """SELECT ?s ?h (AVG(?v) AS ?m) {
        ?o sosa:madeBySensor ?s ; sosa:resultTime ?t ; sosa:hasSimpleResult ?v BIND(HOURS(?t) AS ?h) }
        GROUP BY ?s ?h""",
    "mean_by_property": """SELECT ?p (AVG(?v) AS ?m) {
        ?o sosa:observedProperty ?p ; sosa:hasSimpleResult ?v } GROUP BY ?p""",
    "optional_mean_by_sensor": """SELECT ?s (AVG(?v) AS ?m) {
        ?s a sosa:Sensor OPTIONAL { ?o sosa:madeBySensor ?s ; sosa:hasSimpleResult ?v } } GROUP BY ?s""",
    "optional_states": """SELECT ?d ?n ?v {
        ?d a saref:Device ; rdfs:label ?n OPTIONAL { ?d saref:hasState/saref:hasValue ?v } }""",
    "offline_by_not_exists": """SELECT ?d ?n {
        ?d a saref:Device ; rdfs:label ?n FILTER NOT EXISTS { ?d :online true } }""",
    "offline_by_minus": "SELECT ?d ?n { ?d a saref:Device ; rdfs:label ?n MINUS { ?d :online true } }",
    "offline_by_unbound": """SELECT ?d ?n {
        ?d a saref:Device ; rdfs:label ?n OPTIONAL { ?d :online ?x } FILTER(!BOUND(?x)) }""",
    "offline_count_by_room": """SELECT ?r (COUNT(?d) AS ?n) {
        ?d a saref:Device ; :in ?r FILTER NOT EXISTS { ?d :online true } } GROUP BY ?r""",
    "offline_count": "SELECT (COUNT(?d) AS ?n) { ?d a saref:Device FILTER NOT EXISTS { ?d :online true } }",
    "state_or_offline": """SELECT ?d (IF(BOUND(?x), ?v, "offline") AS ?st) {
        ?d a saref:Device ; saref:hasState/saref:hasValue ?v OPTIONAL { ?d :online ?x } }""",
    "inconsistent_devices": """SELECT ?d {
        { ?d saref:hasState/saref:hasValue "on" FILTER NOT EXISTS { ?d :online true } } UNION {
        ?d saref:hasState/saref:hasValue "off" ; :online true } }""",
    "rooms_with_device_on": """SELECT DISTINCT ?r {
        ?d :in ?r ; saref:hasState/saref:hasValue "on" ; :online true }""",
    "room_summaries": """SELECT ?r (COUNT(?d) AS ?n) (SUM(IF(BOUND(?x), 0, 1)) AS ?off) {
        ?d :in ?r OPTIONAL { ?d :online ?x } } GROUP BY ?r""",
    "offline_names": """SELECT ?n {
        ?d a saref:Device ; rdfs:label ?n FILTER NOT EXISTS { ?d :online true } } ORDER BY ?n""",
    "last_known_status": """SELECT ?d (COALESCE(?x, ?y, "?") AS ?z) {
        ?d a saref:Device OPTIONAL { ?d :online ?x } OPTIONAL { ?d :was ?y } }""",
    "offline_flags": "SELECT ?d ?off { ?d a saref:Device BIND(!EXISTS { ?d :online true } AS ?off) }",
    "construct_offline": """CONSTRUCT {
        ?d :is :offline } WHERE { ?d a saref:Device FILTER NOT EXISTS { ?d :online true } }""",
    "device_states": "SELECT ?d ?v { ?d a saref:Device ; saref:hasState ?s . ?s saref:hasValue ?v }",
    "neighbors_of_offline_devices": """SELECT ?d ?e {
        ?d :in ?r . ?e :in ?r FILTER NOT EXISTS { ?e :online true } }""",
}

# Queries about one air handling unit (AHU), sensor, room or device, whose number replaces `$number`.
DASHBOARD_QUERIES = {
    "ahu_temperatures": """SELECT ?s ?v {
        :ahu$number brick:feeds+ ?z . ?z brick:hasPoint ?s .
        ?s a/rdfs:subClassOf* brick:Temperature_Sensor ; brick:value ?v }""",
    "ahu_zone_temperatures": """SELECT ?z ?s ?v {
        :ahu$number brick:feeds+ ?z . ?z a brick:HVAC_Zone . ?s brick:isPointOf ?z ; a ?c ;
        brick:value ?v . ?c rdfs:subClassOf* brick:Temperature_Sensor }""",
    "ahu_room_temperatures": """SELECT ?r ?v {
        :ahu$number (brick:feeds|brick:hasPart)+ ?r . ?r a brick:Room . ?z brick:hasPart ?r ;
        brick:hasPoint ?s . ?s a brick:Zone_Air_Temperature_Sensor ; brick:value ?v }""",
    "sensor_latest_by_limit": """SELECT ?t ?v {
        ?o sosa:madeBySensor :s$number ; sosa:resultTime ?t ; sosa:hasSimpleResult ?v }
        ORDER BY DESC(?t) LIMIT 1""",
    "sensor_latest_by_max": """SELECT ?t ?v {
        { SELECT (MAX(?x) AS ?t) { ?y sosa:madeBySensor :s$number ;
        sosa:resultTime ?x } } ?o sosa:madeBySensor :s$number ; sosa:resultTime ?t ;
        sosa:hasSimpleResult ?v }""",
    "room_sum": """SELECT (SUM(?v) AS ?m) {
        ?o sosa:madeBySensor ?s ; sosa:hasSimpleResult ?v . ?s sosa:isHostedBy :room$number }""",
    "describe_device": "DESCRIBE :d$number",
    "room_offline_devices": """SELECT ?d {
        ?d a saref:Device ; :in :r$number FILTER NOT EXISTS { ?d :online true } }""",
}
