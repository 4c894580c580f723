// A parser for CSV (RFC 4180) with commas, semicolons or tabs as the delimiter.

const DELIMITERS = [",", ";", "\t"];

/** Parse CSV into { names, rows, delimiter }, padding short rows. Throw an Error that names the invalid row. */
export function parseCsv(text) {
  const content = text.replace(/^\uFEFF/, "");
  const headerLine = content.slice(0, content.search(/\r?\n|$/));
  const delimiter = DELIMITERS.toSorted((a, b) => headerLine.split(b).length - headerLine.split(a).length)[0];
  const [names, ...rows] = parseRecords(content, delimiter);
  if (!names || rows.length === 0) throw new Error("the file needs a header row and at least one row of values");
  rows.forEach((row, index) => {
    if (row.length > names.length) {
      throw new Error(`row ${index + 2} has ${row.length} values, but the header has ${names.length}`);
    }
    while (row.length < names.length) row.push("");
  });
  return { names: names.map((name, index) => name.trim() || `column ${index + 1}`), rows, delimiter };
}

/** Split CSV into records of field values, skipping empty records. */
function parseRecords(text, delimiter) {
  const records = [];
  let record = [];
  for (let offset = 0; offset < text.length; ) {
    let quotedValue = "";
    if (text[offset] === '"') {
      const quoteOffset = offset;
      for (offset += 1; ; offset += 1) {
        const end = text.indexOf('"', offset);
        if (end < 0) {
          throw new Error(
            `row ${records.length + 1}: missing closing quote after ${text.slice(quoteOffset, quoteOffset + 20)}`,
          );
        }
        quotedValue += text.slice(offset, end);
        offset = end + 1;
        if (text[offset] !== '"') break;
        quotedValue += '"';
      }
    }
    const start = offset;
    while (offset < text.length && text[offset] !== delimiter && text[offset] !== "\n" && text[offset] !== "\r")
      offset += 1;
    record.push(quotedValue + text.slice(start, offset));
    if (text[offset] === delimiter) {
      offset += 1;
      if (offset < text.length && text[offset] !== "\n" && text[offset] !== "\r") continue;
      record.push("");
    }
    if (text[offset] === "\r") offset += 1;
    if (text[offset] === "\n") offset += 1;
    if (record.some(value => value !== "")) records.push(record);
    record = [];
  }
  return records;
}
