// Text and elements. Text from members only ever becomes text nodes.

/**
 * Makes invisible characters visible, so that a name cannot change the order or the look of the text around it.
 * @param {unknown} text
 * @param {number} [most] maximum length
 * @returns {string}
 */
function shown(text, most = 120) {
  const whole = String(text ?? "");
  const cut = whole.length > most ? whole.slice(0, most) + "…" : whole;
  return cut.replace(/[\p{Cc}\p{Cf}\p{Co}\p{Cs}\p{Zl}\p{Zp}]/gu, escaped);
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
 * Shows a free text, such as a proposal, without the line ends that `echo` and editors add.
 * @param {unknown} text
 * @param {number} [most] maximum length
 * @returns {string}
 */
function prose(text, most) {
  const whole = String(text ?? "");
  let end = whole.length;
  while (end > 0 && "\r\n".includes(whole[end - 1])) end -= 1;
  return shown(whole.slice(0, end), most);
}

/**
 * Keeps words such as `web-1` and `--why` in one piece. A browser would end a line after their punctuation.
 * @param {string | Node} content
 * @returns {(string | Node)[]}
 */
function unbroken(content) {
  if (typeof content !== "string") return [content];
  return content.split(/( +)/).map((word) => {
    if (!/[^\w ]./u.test(word)) return word;
    const span = document.createElement("span");
    span.className = "word";
    span.textContent = word;
    return span;
  });
}

/**
 * Changes a text only if it differs, so that a screen reader does not repeat it.
 * @param {string} id
 * @param {string} text
 */
function setText(id, text) {
  if (the(id).textContent !== text) the(id).replaceChildren(...unbroken(text));
}

/**
 * Replaces the rows of a table. Each cell gets the name of its column, which a narrow screen shows in place of the head.
 * @param {string} id of the table's body
 * @param {HTMLElement[]} rows
 */
function setRows(id, rows) {
  const columns = [...the(id).parentElement.tHead.rows[0].cells].map((cell) => cell.textContent);
  for (const row of rows) {
    for (const [at, cell] of [...row.children].entries()) {
      cell.setAttribute("data-column", columns[at]);
      cell.classList.toggle("blank", ["", "–"].includes(cell.textContent ?? ""));
    }
  }
  the(id).replaceChildren(...rows);
}

/**
 * Returns the element with this id, which the document has.
 * @param {string} id
 * @returns {any}
 */
function the(id) {
  return document.getElementById(id);
}

/**
 * Creates an HTML element with a class and content.
 * @param {string} tag
 * @param {string} kind
 * @param {...(string | Node)} content
 * @returns {HTMLElement}
 */
function make(tag, kind, ...content) {
  const element = document.createElement(tag);
  if (kind) element.className = kind;
  element.append(...content.flatMap(unbroken));
  return element;
}

/**
 * Creates an SVG element with attributes.
 * @param {string} tag
 * @param {Record<string, string | number>} attributes
 * @param {...(string | Node)} content
 * @returns {SVGElement}
 */
function draw(tag, attributes, ...content) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.append(...content);
  return element;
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
