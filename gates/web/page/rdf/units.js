// Symbols for the units of the QUDT vocabulary, which Brick and SOSA data use.

const QUDT_UNIT = /^https?:\/\/qudt\.org\/vocab\/unit\/(.{1,200})$/;
/** The properties that give a resource's unit, such as ex:unit and brick:hasUnit. */
export const UNIT_PROPERTY = /[#/:]((has)?units?(Code|Text|OfMeasure)?|uom|isMeasuredIn)$/i;
/** The properties of the value that is in a resource's unit, such as ex:value. A batteryValue is in another. */
export const MAIN_VALUE_PROPERTY =
  /[#/:](has|hasSimple|numeric|current|present|last|latest)?_?(value|result|reading)$/i;

// The names of other units, such as W and PPB, are readable as they are.
const SYMBOLS = new Map(
  Object.entries({
    DEG_C: "°C",
    DEG_F: "°F",
    DEG: "°",
    PERCENT: "%",
    PERCENT_RH: "% RH",
    PPM: "ppm",
    PPB: "ppb",
    LUX: "lx",
    HZ: "Hz",
    PA: "Pa",
    HectoPA: "hPa",
    KiloPA: "kPa",
    BAR: "bar",
    MilliBAR: "mbar",
    PSI: "psi",
    DeciB: "dB",
    KiloW: "kW",
    MegaW: "MW",
    "W-HR": "Wh",
    "KiloW-HR": "kWh",
    "MegaW-HR": "MWh",
    MilliV: "mV",
    MilliA: "mA",
    M: "m",
    MilliM: "mm",
    CentiM: "cm",
    KiloM: "km",
    M2: "m²",
    M3: "m³",
    FT: "ft",
    FT2: "ft²",
    FT3: "ft³",
    MI: "mi",
    SEC: "s",
    MilliSEC: "ms",
    MIN: "min",
    HR: "h",
    DAY: "d",
    GM: "g",
    KiloGM: "kg",
    MilliGM: "mg",
    MicroGM: "µg",
    IN: "in",
    IN_HG: "inHg",
    KN: "kn",
    RAD: "rad",
    KiloHZ: "kHz",
    MegaHZ: "MHz",
    KiloJ: "kJ",
    MegaJ: "MJ",
    GigaJ: "GJ",
    "V-A": "VA",
    "KiloV-A": "kVA",
    "V-A_Reactive": "var",
    "KiloV-A_Reactive": "kvar",
    "KiloV-A_Reactive-HR": "kvarh",
    OHM: "Ω",
    SEC2: "s²",
    MicroS: "µS",
    PH: "pH",
    UNITLESS: "unitless",
    NUM: "count",
    UNKNOWN: "(unknown unit)",
  }),
);

/** Return the symbol for the IRI of a QUDT unit, such as "m³/h", or null for any other IRI. */
export function unitSymbol(iri) {
  return (
    QUDT_UNIT.exec(iri)?.[1]
      .split("-PER-")
      .map(name => SYMBOLS.get(name) ?? name)
      .join("/") ?? null
  );
}

/** Return the variable that holds the unit of each row's value, or undefined. */
export function findUnitVariable(variables, rows) {
  const holdsQudtUnit = name => rows.some(row => row[name]?.type === "uri" && QUDT_UNIT.test(row[name].value));
  return variables.find(holdsQudtUnit) ?? variables.find(name => /^(units?|hasUnit|uom)$/i.test(name));
}
