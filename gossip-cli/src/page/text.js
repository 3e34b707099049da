// Formats names, free text, numbers and times.

const GRAPHEMES = new Intl.Segmenter();
const COLLATOR = new Intl.Collator("en", { numeric: true });

/**
 * Makes invisible characters visible, so that a name cannot change the order or the look of the text around it.
 * It never shortens a text, because two names may differ in any position.
 * @param {unknown} text
 * @returns {string}
 */
function shown(text) {
  return String(text ?? "").replace(/[\p{Cc}\p{Cf}\p{Co}\p{Cs}\p{Zl}\p{Zp}]/gu, escaped);
}

/**
 * Escapes a character in the way of the commands.
 * @param {string} character
 * @returns {string}
 */
function escaped(character) {
  const usual = { "\n": "\\n", "\r": "\\r", "\t": "\\t" }[character];
  return usual ?? `\\u{${(character.codePointAt(0) ?? 0).toString(16)}}`;
}

/**
 * Shows the beginning of a free text, such as a message, without the line ends that `echo` and editors add.
 * @param {unknown} text
 * @param {number} most maximum length
 * @returns {string}
 */
function prose(text, most) {
  const whole = String(text ?? "");
  let end = whole.length;
  while (end > 0 && "\r\n".includes(whole[end - 1])) end -= 1;
  if (end <= most) return shown(whole.slice(0, end));
  // The last character of the slice may be incomplete.
  return `${shown(
    charactersOf(whole.slice(0, most + 1))
      .slice(0, -1)
      .join(""),
  )}…`;
}

/**
 * Splits a text into the characters that a reader sees, so that an emoji stays whole.
 * @param {string} text
 */
function charactersOf(text) {
  return Array.from(GRAPHEMES.segment(text), ({ segment }) => segment);
}

/**
 * Compares two names, with `node-9` before `node-10`.
 * @param {string} a
 * @param {string} b
 */
function order(a, b) {
  return COLLATOR.compare(a, b);
}

/**
 * Writes a time of day.
 * @param {number} time as from `Date.now`
 */
function clock(time) {
  return new Date(time).toTimeString().slice(0, 8);
}

/**
 * Writes a duration in seconds, minutes or hours.
 * @param {number} ms
 */
function duration(ms) {
  const seconds = Math.round(ms / 1000);
  if (seconds < 120) return `${seconds} s`;
  return seconds < 7200 ? `${Math.round(seconds / 60)} min` : `${Math.round(seconds / 3600)} h`;
}

/**
 * Writes a number with at most three digits and a prefix, such as 12.3 k.
 * @param {number} value
 * @returns {string}
 */
function short(value) {
  const step = value >= 1e9 ? 3 : value >= 1e6 ? 2 : value >= 1e3 ? 1 : 0;
  const scaled = value / 1000 ** step;
  const digits = scaled >= 100 || Number.isInteger(scaled) ? 0 : scaled >= 10 ? 1 : 2;
  return `${scaled.toFixed(digits)} ${["", "k", "M", "G"][step]}`;
}

/**
 * Writes a round-trip time.
 * @param {number | undefined} ms
 * @returns {string}
 */
function milliseconds(ms) {
  return ms === undefined ? "–" : `${ms < 10 ? ms.toFixed(2) : ms.toFixed(ms < 100 ? 1 : 0)} ms`;
}

/**
 * Writes a number with its noun: `1 key`, `2 keys`.
 * @param {number} number
 * @param {string} noun
 * @returns {string}
 */
function count(number, noun) {
  return `${number} ${noun}${number === 1 ? "" : "s"}`;
}
