// Map of the members: the centre is one member, the distance from it is the round-trip time, the direction is fixed by
// zone and name.

/**
 * A member as the agent sees it.
 * @typedef {{
 *   id: string, name: string, status: string, addr: string, zone: string, local: boolean, neighbour?: boolean,
 *   tags: Record<string, string>, rtt?: number, lag?: {status: string, writes: number, lag_ms: number},
 *   route?: any, relay?: string, keys?: {key: string, here: string[], there: string[]}[]
 * }} Member
 */

const INNER = 56;
const OUTER = 236;
/** Radius of members without a round-trip time, such as those that are down. */
const BEYOND = 268;
/** Radius that the names of members stay within, and that of the names of zones. */
const NAMES_END = 288;
const ZONE_NAMES = 306;
/** Maximum length of a label. */
const LABEL = 24;
/** Maximum number of members with a name and a line beside them. */
const NAMED = 48;

/** @type {Map<string, SVGElement>} */
const dots = new Map();

/**
 * Draws the members around the one with the id `origin`.
 * @param {Member[]} members
 * @param {string} origin
 * @param {(id: string) => void} choose called when a member is clicked
 */
function drawMap(members, origin, choose) {
  const centre = members.find((member) => member.id === origin);
  const around = members.filter((member) => member.id !== origin && member.status !== "left");
  around.sort((a, b) => order(zoneOf(a), zoneOf(b)) || order(a.name, b.name) || order(a.id, b.id));
  const known = around.flatMap((member) => (live(member) && member.rtt ? [member.rtt] : []));
  const scale = scaleOf(known);
  const [back, front] = layers();
  back.replaceChildren(...scale.rings.flatMap((ms) => ring(scale.radius(ms), `${Number(ms.toPrecision(1))} ms`)));
  const places = around.map((member, at) => {
    const angle = ((at + 0.5) / around.length) * 2 * Math.PI - Math.PI / 2;
    const radius = live(member) && member.rtt ? scale.radius(member.rtt) : BEYOND;
    return { member, angle, x: radius * Math.cos(angle), y: radius * Math.sin(angle) };
  });
  for (const { member, x, y } of places) {
    // Only this agent's own routes are known.
    const relay = centre?.local && places.find((place) => place.member.id === member.route?.via);
    if (relay) back.append(draw("line", { class: "link relayed", x1: relay.x, y1: relay.y, x2: x, y2: y }));
    if (relay || around.length > NAMED && !member.neighbour && live(member)) continue;
    const kind = !live(member) ? "link down" : member.neighbour && centre?.local ? "link neighbour" : "link";
    back.append(draw("line", { class: kind, x1: 0, y1: 0, x2: x, y2: y }));
  }
  back.append(...zones(places));
  const all = centre ? [{ member: centre, angle: Math.PI / 2, x: 0, y: 0 }, ...places] : places;
  const ids = new Set(all.map(({ member }) => member.id));
  for (const [id, dot] of dots) if (!ids.has(id)) dot.remove(), dots.delete(id);
  for (const place of all) placeDot(front, place, all.length <= NAMED, choose);
  const down = around.filter((member) => !live(member)).length;
  the("map").setAttribute(
    "aria-label",
    `Map: ${count(around.length, "member")} around ${shown(centre?.name)}, ${down} of them down. The table has the same data.`,
  );
}

/** Returns the layers for lines and for dots. */
function layers() {
  const map = the("map");
  if (!map.childElementCount) map.append(draw("g", {}), draw("g", {}));
  return [...map.children];
}

/**
 * Moves the dot of a member, and creates it first if it is new.
 * @param {SVGElement} layer
 * @param {{member: Member, angle: number, x: number, y: number}} place
 * @param {boolean} named
 * @param {(id: string) => void} choose
 */
function placeDot(layer, { member, angle, x, y }, named, choose) {
  let dot = dots.get(member.id);
  if (!dot) {
    dot = draw("g", {}, draw("path", {}), draw("text", {}), draw("title", {}));
    dot.addEventListener("click", () => choose(member.id));
    dots.set(member.id, dot);
    layer.append(dot);
  }
  dot.setAttribute("class", `dot ${member.status}${member.lag ? " lacking" : ""}${x || y ? "" : " centre"}`);
  dot.style.transform = `translate(${x.toFixed(1)}px, ${y.toFixed(1)}px)`;
  const [shape, text, title] = dot.children;
  shape.setAttribute("d", SHAPES[member.status] ?? SHAPES.alive);
  text.textContent = named || !live(member) ? shown(member.name, LABEL) : "";
  if (text.textContent) placeName(/** @type {SVGTextElement} */ (text), angle, x, y);
  title.textContent = `${shown(member.name)}: ${member.status}, ${milliseconds(member.rtt)}${member.lag ? `, missing ${lackOf(member)}` : ""}`;
}

/**
 * Puts a name on the outer side of its dot. If it would reach the zones there, it stands above or below the dot.
 * @param {SVGTextElement} text
 * @param {number} angle
 * @param {number} x
 * @param {number} y
 */
function placeName(text, angle, x, y) {
  const width = text.getComputedTextLength();
  const beside = Math.sign(Math.cos(angle)) * (12 + width / 2);
  const fitsBeside = Math.abs(Math.cos(angle)) > 0.25 && Math.hypot(Math.abs(x) + 12 + width, y) < NAMES_END;
  const room = Math.max(0, Math.sqrt(NAMES_END ** 2 - y ** 2) - width / 2);
  const inwards = Math.min(Math.max(x, -room), room) - x;
  const isOutside = Math.hypot(x, y) > OUTER;
  const isAbove = Math.sin(angle) < 0 !== isOutside;
  text.setAttribute("x", (fitsBeside ? beside : inwards).toFixed(1));
  text.setAttribute("y", fitsBeside ? "4" : isAbove ? "-13" : "24");
}

/** Each status has its own shape, so that colour is not needed to see it. */
const SHAPES = /** @type {Record<string, string>} */ ({
  alive: "M-7,0a7,7 0 1,0 14,0a7,7 0 1,0 -14,0",
  suspect: "M0,-9L9,7H-9Z",
  down: "M-7,-5l2,-2l5,5l5,-5l2,2l-5,5l5,5l-2,2l-5,-5l-5,5l-2,-2l5,-5z",
});

/**
 * Draws a circle with its round-trip time.
 * @param {number} radius
 * @param {string} text
 */
function ring(radius, text) {
  return [draw("circle", { class: "ring", r: radius }), draw("text", { class: "scale", x: 0, y: -radius - 3 }, text)];
}

/**
 * Draws an arc with the name of each zone, if there are several.
 * @param {{member: Member, angle: number}[]} places
 */
function zones(places) {
  const names = [...new Set(places.map(({ member }) => zoneOf(member)))];
  if (names.length < 2 || names.length > 12) return [];
  const half = Math.PI / places.length;
  return names.flatMap((name) => {
    const angles = places.filter(({ member }) => zoneOf(member) === name).map(({ angle }) => angle);
    const [from, to] = [angles[0] - half + 0.03, angles[angles.length - 1] + half - 0.03];
    const point = (/** @type {number} */ angle) => `${292 * Math.cos(angle)},${292 * Math.sin(angle)}`;
    const middle = (from + to) / 2;
    const path = `M${point(from)}A292,292 0 ${to - from > Math.PI ? 1 : 0} 1 ${point(to)}`;
    // The name follows the arc, and is upright in the lower half, too.
    const isBelow = Math.sin(middle) > 0;
    const turn = (middle * 180) / Math.PI + (isBelow ? -90 : 90);
    const at = { class: "zone", transform: `rotate(${turn}) translate(0, ${isBelow ? ZONE_NAMES : -ZONE_NAMES})` };
    return [draw("path", { class: "arc", d: path }), draw("text", at, shown(name || "no zone", LABEL))];
  });
}

/**
 * Finds a logarithmic scale for these times, with rings at 1, 2 and 5 times the powers of ten.
 * @param {number[]} times in milliseconds
 */
function scaleOf(times) {
  const steps = [-3, -2, -1, 0, 1, 2, 3, 4].flatMap((power) => [1, 2, 5].map((digit) => digit * 10 ** power));
  const [least, most] = times.length ? [Math.min(...times), Math.max(...times)] : [1, 10];
  const low = steps.filter((step) => step <= least).pop() ?? steps[0];
  const high = steps.find((step) => step >= most && step >= 4 * low) ?? steps[steps.length - 1];
  const inside = steps.filter((step) => step > low && step <= high);
  const every = Math.ceil(inside.length / 5);
  const radius = (/** @type {number} */ ms) => {
    const share = Math.log(ms / low) / Math.log(high / low);
    return INNER + (OUTER - INNER) * Math.min(Math.max(share, 0), 1);
  };
  return { radius, rings: inside.filter((_, at) => (inside.length - 1 - at) % every === 0) };
}

/** @param {Member} member */
function live(member) {
  return member.status === "alive" || member.status === "suspect";
}

/** @param {Member} member */
function zoneOf(member) {
  return member.zone || member.tags.zone || "";
}

/** @param {string} a @param {string} b */
function order(a, b) {
  return a.localeCompare(b, "en", { numeric: true });
}
