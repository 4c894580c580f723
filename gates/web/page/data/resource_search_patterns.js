// Regular expressions that find a typed word without regard to case or accents.
//
// SPARQL cannot remove accents from a stored text. So the typed word is folded to its base letters, and each letter
// becomes a class of all characters that fold to it, followed by any combining accents. The patterns need no flag for
// case, and use only syntax that means the same in SPARQL and in JavaScript with the flag "u".

// The accents of Latin, Greek and Cyrillic, and the optional vowel points of Hebrew and Arabic. Other combining marks,
// such as the vowels of Devanagari and the voicing marks of Japanese, are part of a word's spelling.
const ACCENT = "[\u0300-\u036f\u0591-\u05bd\u05bf\u05c1\u05c2\u05c7\u064b-\u065f\u0670]";
// Nearly the same characters, percent-encoded.
const ENCODED_ACCENT =
  "%([Cc][CDcd]%[89ABab][0-9A-Fa-f]|[Dd](6%[9ABab][0-9A-Fa-f]|7%8[127]|9%(8[B-Fb-f]|9[0-9A-Fa-f])))";
const ACCENTS_PATTERN = new RegExp(ACCENT, "gu");
// The characters that Unicode does not decompose, and what people type in their place.
const BASE_LETTERS = new Map(
  Object.entries({ æ: "ae", ð: "d", đ: "d", ħ: "h", ł: "l", ø: "o", œ: "oe", þ: "th", ŧ: "t", "’": "'" }),
);
// The ranges of code points that have accented letters or ligatures.
const FOLDED_RANGES = [
  [0x20, 0x6ff],
  [0x1e00, 0x2019],
  [0xfb00, 0xfb06],
];

let charactersByBase = null;

/** Return the base letters of one character, in lowercase. Its uppercase form turns ß into ss, and ς into σ. */
function foldCharacter(character) {
  const unaccented = character.normalize("NFD").replace(ACCENTS_PATTERN, "").normalize("NFC");
  const lowercase = unaccented.toLowerCase().toUpperCase().toLowerCase();
  return BASE_LETTERS.get(lowercase) ?? lowercase;
}

/** List the characters in FOLDED_RANGES that fold to `base`, which is one letter, or several for a ligature. */
function listVariants(base) {
  if (charactersByBase === null) {
    const characters = FOLDED_RANGES.flatMap(([first, last]) =>
      Array.from({ length: last - first + 1 }, (_, index) => String.fromCodePoint(first + index)),
    );
    charactersByBase = Map.groupBy(characters, foldCharacter);
  }
  return charactersByBase.get(base) ?? [];
}

/** List the texts that can stand for a base letter. Korean and Japanese also have a decomposed form. */
const listSpellings = letter => [
  ...new Set([letter, letter.toUpperCase(), letter.normalize("NFD"), ...listVariants(letter)]),
];

const escapeText = text => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
const writeChoice = patterns => (patterns.length === 1 ? patterns[0] : `(${patterns.join("|")})`);

/** Write the pattern for any one of some spellings. */
function writeSpellings(spellings) {
  const { single = [], longer = [] } = Object.groupBy(spellings, text => ([...text].length > 1 ? "longer" : "single"));
  const characters = single.map(escapeText).join("");
  return writeChoice([single.length > 1 ? `[${characters}]` : characters, ...longer.map(escapeText)]);
}

/** Write the pattern for any one of some spellings, which may be percent-encoded. */
function writeEncodedSpellings(spellings) {
  const encodings = spellings.filter(text => !/^[a-z\d]$/i.test(text)).map(percentEncode);
  const alternatives = [...Map.groupBy(encodings, encoding => encoding.slice(0, -1))].map(([start, group]) => {
    const lastDigits = group.map(encoding => encoding.at(-1)).join("");
    return `${start.replace(/[A-F]/g, digit => `[${addLowercase(digit)}]`)}[${addLowercase(lastDigits)}]`;
  });
  return writeChoice([writeSpellings(spellings), ...alternatives]);
}

const addLowercase = digits => digits.replace(/[A-F]/g, digit => digit + digit.toLowerCase());
const percentEncode = text =>
  Array.from(new TextEncoder().encode(text), byte => `%${byte.toString(16).toUpperCase().padStart(2, "0")}`).join("");

/**
 * Write the pattern for a word.
 *
 * @param writeLetter Returns the pattern for the spellings of one letter.
 * @param accents The pattern for the accents that may follow a letter.
 */
function writeWordPattern(word, writeLetter, accents) {
  const letters = [...word.toWellFormed().normalize("NFC")].flatMap(character => [...foldCharacter(character)]);
  if (letters.length === 0) return escapeText(word); // the word has only accents
  const writeAt = index => writeLetter(listSpellings(letters[index])) + accents;
  let pattern = "";
  for (let index = 0; index < letters.length; index += 1) {
    const ligatures = index + 1 < letters.length ? listVariants(letters[index] + letters[index + 1]) : [];
    if (ligatures.length > 0) {
      pattern += writeChoice([writeAt(index) + writeAt(index + 1), writeLetter(ligatures) + accents]);
      index += 1;
    } else {
      pattern += writeAt(index);
    }
  }
  return pattern;
}

/** Write the pattern that finds a word in a literal. */
export const writeTextPattern = word => writeWordPattern(word, writeSpellings, `${ACCENT}*`);

/** Write the pattern that finds a word in an IRI. */
export const writeIriPattern = word => writeWordPattern(word, writeEncodedSpellings, `(${ACCENT}|${ENCODED_ACCENT})*`);

/** Split a typed text into its distinct words. */
export const splitWords = text => [...new Set(text.trim().split(/\s+/))];
