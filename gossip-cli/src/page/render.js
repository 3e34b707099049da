// Builds elements, and updates the document in place. Text from members only ever becomes text nodes.
//
// A section builds its whole content from scratch, and `render` applies the difference. Nodes that are still wanted stay
// in the document, and so keep their focus, scroll position and selection. Listeners belong on the static document.

/** @typedef {string | Node | false | undefined} Content */

/** Length above which a word may be broken anywhere. An IPv4 address with its port is never longer. */
const LONG_WORD = 21;

/**
 * Returns the element with this id, which the static document has.
 * @param {string} id
 * @returns {any}
 */
function the(id) {
  return document.getElementById(id);
}

/**
 * Creates an HTML element.
 * @param {string} tag
 * @param {string | Record<string, string>} attributes or just the class
 * @param {...Content} content
 */
function make(tag, attributes, ...content) {
  const element = document.createElement(tag);
  const named = typeof attributes === "string" ? attributes && { class: attributes } : attributes;
  for (const [name, value] of Object.entries(named)) element.setAttribute(name, value);
  element.append(...content.flatMap(nodesOf));
  return element;
}

/**
 * Creates an SVG element.
 * @param {string} tag
 * @param {Record<string, string | number>} attributes
 * @param {...(string | Node)} content
 */
function draw(tag, attributes, ...content) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.append(...content);
  return element;
}

/**
 * Identifies an element among its siblings, so that it is recognised when their order changes.
 * @template {Element} T
 * @param {string} key
 * @param {T} element
 */
function keyed(key, element) {
  element.setAttribute("data-key", key);
  return element;
}

/**
 * Gives each word its own node, so that a selection survives changes to the other words.
 * @param {Content} content
 * @returns {Node[]}
 */
function nodesOf(content) {
  if (!content) return [];
  return typeof content === "string" ? content.split(/( +)/).filter(Boolean).map(wordNode) : [content];
}

/**
 * Keeps words such as `web-1` and `--why` in one piece. A browser would end a line after their punctuation.
 * @param {string} word
 */
function wordNode(word) {
  const isLong = word.length > LONG_WORD;
  if (!isLong && !/[^\w ]./u.test(word)) return document.createTextNode(word);
  return keyed(word, make("span", isLong ? "word long" : "word", document.createTextNode(word)));
}

/**
 * Makes `content` the content of an element, with as few changes as possible.
 * @param {Element} parent
 * @param {...Content} content
 */
function render(parent, ...content) {
  const range = getSelection()?.rangeCount ? getSelection()?.getRangeAt(0) : undefined;
  const isInUse = (/** @type {Node} */ node) =>
    node.contains(document.activeElement) || (!!range && !range.collapsed && range.intersectsNode(node));
  updateChildren(parent, content.flatMap(nodesOf), isInUse);
}

/**
 * @param {Element} parent
 * @param {Node[]} wanted
 * @param {(node: Node) => boolean} isInUse
 */
function updateChildren(parent, wanted, isInUse) {
  const unused = Map.groupBy(parent.childNodes, keyOf);
  const children = wanted.map((node) => {
    const existing = unused.get(keyOf(node))?.shift();
    if (existing instanceof Element && node instanceof Element) updateElement(existing, node, isInUse);
    return existing ?? node;
  });
  for (const node of [...unused.values()].flat()) node.remove();

  // Moving a node would clear its focus and selection, so the others move around a node that is in use.
  let next = parent.firstChild;
  for (const child of children) {
    const isAhead =
      next && child.parentNode === parent && next.compareDocumentPosition(child) & Node.DOCUMENT_POSITION_FOLLOWING;
    if (child === next || (isAhead && isInUse(child))) next = child.nextSibling;
    else parent.insertBefore(child, next);
  }
}

/**
 * @param {Element} element
 * @param {Element} wanted
 * @param {(node: Node) => boolean} isInUse
 */
function updateElement(element, wanted, isInUse) {
  if (element.isEqualNode(wanted)) return;
  for (const name of element.getAttributeNames()) if (!wanted.hasAttribute(name)) element.removeAttribute(name);
  for (const { name, value } of wanted.attributes) {
    if (element.getAttribute(name) === value) continue;
    // The Content Security Policy allows inline styles only through this property.
    if (name === "style") /** @type {HTMLElement} */ (element).style.cssText = value;
    else element.setAttribute(name, value);
  }
  updateChildren(element, [...wanted.childNodes], isInUse);
}

/**
 * Siblings with the same key are matched in their order.
 * @param {Node} node
 */
function keyOf(node) {
  return `${node.nodeName} ${node instanceof Element ? (node.getAttribute("data-key") ?? "") : node.nodeValue}`;
}

/** Maximum number of rows in a table or a list. */
const ROWS = 200;

/**
 * A column of a table. A narrow screen has no head, and shows the title before each cell unless the kind is `plain`.
 * @template T
 * @typedef {{title: string, kind?: string, cell: (item: T) => Content | Content[]}} Column
 */

/**
 * Creates a table with a row for each item, and says how many did not fit. The first column names the row.
 * @template T
 * @param {{label: string, columns: Column<T>[], key: (item: T) => string, empty: string, advice?: string}} layout
 * @param {T[]} items
 * @param {number} [total] the number of items, if there are more than those given
 * @returns {Content[]}
 */
function table({ label, columns, key, empty, advice = "" }, items, total = items.length) {
  if (!items.length) return [note("empty", empty)];

  const titles = columns.map(({ title, kind = "" }) => make("th", { scope: "col", class: kind }, title));
  const rows = items.slice(0, ROWS).map((item) => {
    const cells = columns.map(({ title, kind = "", cell }, at) => {
      const element = make(at ? "td" : "th", { class: kind, "data-column": title }, ...[cell(item)].flat());
      element.classList.toggle("blank", ["", "–"].includes(element.textContent ?? ""));
      return element;
    });
    return keyed(key(item), make("tr", "", ...cells));
  });
  const whole = make("table", "", make("thead", "", make("tr", "", ...titles)), make("tbody", "", ...rows));
  return [
    make("div", { class: "scroll", tabindex: "0", role: "region", "aria-label": label }, whole),
    total > rows.length && note("more", `Showing ${rows.length} of ${total}. `, ...withCommands(advice)),
  ];
}

/**
 * Creates a paragraph of secondary text.
 * @param {string} key
 * @param {...Content} content
 */
function note(key, ...content) {
  return keyed(key, make("p", "note", ...content));
}

/**
 * Marks up a text whose commands stand between backticks.
 * @param {string} text
 */
function withCommands(text) {
  return shown(text)
    .split("`")
    .map((part, at) => (at % 2 ? keyed(part, make("code", "", part)) : part));
}

/**
 * Draws shares side by side. The text beside the bar says the same.
 * @param {[number, string][]} parts each share from 0 to 1, and its class
 */
function bar(parts) {
  const pieces = parts.map(([share, kind]) => {
    const piece = make("i", kind);
    piece.style.width = `${share * 100}%`;
    return piece;
  });
  return make("span", "bar", ...pieces);
}
