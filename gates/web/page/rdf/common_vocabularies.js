// Common RDF vocabularies, with their prefixes and their most used classes and properties.

// prefix: [namespace, classes, properties]
const VOCABULARIES = {
  rdf: [
    "http://www.w3.org/1999/02/22-rdf-syntax-ns#",
    "Property Statement List",
    "type value first rest subject predicate object",
  ],
  rdfs: [
    "http://www.w3.org/2000/01/rdf-schema#",
    "Class Resource Literal Datatype",
    "label comment subClassOf subPropertyOf domain range seeAlso isDefinedBy member",
  ],
  owl: [
    "http://www.w3.org/2002/07/owl#",
    "Class ObjectProperty DatatypeProperty Ontology NamedIndividual Restriction",
    "sameAs equivalentClass inverseOf imports versionInfo onProperty",
  ],
  xsd: [
    "http://www.w3.org/2001/XMLSchema#",
    "string boolean integer decimal double float date dateTime time duration anyURI",
    "",
  ],
  sosa: [
    "http://www.w3.org/ns/sosa/",
    "Observation Sensor Platform FeatureOfInterest ObservableProperty Procedure Sample Actuation Actuator Result",
    "madeBySensor madeObservation observedProperty observes hasFeatureOfInterest isFeatureOfInterestOf hasSimpleResult hasResult resultTime phenomenonTime usedProcedure isHostedBy hosts isSampleOf",
  ],
  ssn: [
    "http://www.w3.org/ns/ssn/",
    "System Deployment Property Stimulus",
    "hasProperty isPropertyOf hasSubSystem implements hasDeployment",
  ],
  geo: [
    "http://www.opengis.net/ont/geosparql#",
    "Feature Geometry",
    "hasGeometry asWKT asGeoJSON sfWithin sfContains sfIntersects",
  ],
  wgs: ["http://www.w3.org/2003/01/geo/wgs84_pos#", "Point SpatialThing", "lat long alt location"],
  schema: [
    "http://schema.org/",
    "Person Organization Place Event Product CreativeWork Dataset PostalAddress GeoCoordinates",
    "name description url image identifier address geo latitude longitude startDate endDate author about location",
  ],
  foaf: [
    "http://xmlns.com/foaf/0.1/",
    "Person Agent Organization Group Document",
    "name givenName familyName mbox homepage knows member based_near depiction",
  ],
  dct: [
    "http://purl.org/dc/terms/",
    "Agent Location PeriodOfTime",
    "title description creator created modified issued publisher subject identifier license source spatial temporal isPartOf hasPart",
  ],
  skos: [
    "http://www.w3.org/2004/02/skos/core#",
    "Concept ConceptScheme Collection",
    "prefLabel altLabel notation definition broader narrower related inScheme hasTopConcept topConceptOf exactMatch closeMatch",
  ],
  prov: [
    "http://www.w3.org/ns/prov#",
    "Entity Activity Agent",
    "wasGeneratedBy wasDerivedFrom wasAttributedTo used startedAtTime endedAtTime generatedAtTime",
  ],
  dcat: [
    "http://www.w3.org/ns/dcat#",
    "Dataset Catalog Distribution DataService",
    "distribution accessURL downloadURL mediaType theme keyword",
  ],
  qudt: [
    "http://qudt.org/schema/qudt/",
    "Quantity QuantityValue Unit QuantityKind",
    "numericValue unit hasUnit hasQuantityKind",
  ],
  unit: ["http://qudt.org/vocab/unit/", "", ""],
  quantitykind: ["http://qudt.org/vocab/quantitykind/", "", ""],
  brick: [
    "https://brickschema.org/schema/Brick#",
    "Building Floor Room Zone Equipment AHU VAV Meter Point Sensor Setpoint Command Alarm Temperature_Sensor Humidity_Sensor CO2_Sensor Occupancy_Sensor",
    "hasPoint isPointOf hasPart isPartOf hasLocation isLocationOf feeds isFedBy hasUnit lastKnownValue value timestamp",
  ],
  ref: [
    "https://brickschema.org/schema/Brick/ref#",
    "TimeseriesReference BACnetReference",
    "hasExternalReference hasTimeseriesId storedAt",
  ],
  rec: ["https://w3id.org/rec#", "Building Level Room Space Zone Asset", "hasPart isPartOf locatedIn isLocationOf"],
  bot: [
    "https://w3id.org/bot#",
    "Site Building Storey Space Zone Element",
    "hasBuilding hasStorey hasSpace containsElement adjacentZone",
  ],
  saref: [
    "https://saref.etsi.org/core/",
    "Device Sensor Measurement Property State",
    "makesMeasurement relatesToProperty hasValue hasTimestamp isMeasuredIn",
  ],
  sh: [
    "http://www.w3.org/ns/shacl#",
    "NodeShape PropertyShape",
    "path targetClass property datatype minCount maxCount",
  ],
  time: ["http://www.w3.org/2006/time#", "Instant Interval", "hasBeginning hasEnd inXSDDateTimeStamp"],
  tw: ["urn:triplewire:", "", ""],
  h: ["urn:triplewire:history:", "", ""],
  ex: ["http://example.org/", "", ""],
};

export const COMMON_PREFIXES = new Map(Object.entries(VOCABULARIES).map(([name, [iri]]) => [name, iri]));

/** Yield { iri, kind } for each term, where `kind` is "class" or "property". */
export function* commonTerms() {
  for (const [iri, classes, properties] of Object.values(VOCABULARIES)) {
    for (const [kind, names] of [
      ["class", classes],
      ["property", properties],
    ]) {
      for (const name of names.split(" ").filter(Boolean)) yield { iri: iri + name, kind };
    }
  }
}
