// Map of the members: the centre is one member, the distance from it is the round-trip time, the direction is fixed by
// zone and name.

/** @typedef {{member: Member, angle: number, x: number, y: number}} Place */

const INNER = 56;
const OUTER = 236;
/** Radius of members without a round-trip time, such as those that are down. */
const BEYOND = 268;
/** Radius that the names of members stay within, and that of the names of zones. */
const NAMES_END = 288;
const ZONE_NAMES = 306;
/** Number of characters that a label keeps from the start of a long name, and from the part that sets it apart. */
const LABEL_HEAD = 7;
const LABEL_TAIL = 12;
/** Maximum number of members with a name and a line beside them. */
const NAMED = 48;

/** Measures labels before they are in the document. */
const ruler = /** @type {CanvasRenderingContext2D} */ (document.createElement("canvas").getContext("2d"));

section("picture", [agent, membership], () => {
  const members = currentMembers();
  const { origin } = membership.value;
  const options = members.filter(live).sort((a, b) => order(a.name, b.name));
  render(the("origin"), ...options.map(({ id, name }) => keyed(id, new Option(shown(name), id))));
  // The user's choice stays selected while its times are being read.
  const selected = options.some(({ id }) => id === chosenOrigin) ? chosenOrigin : origin.id;
  if (the("origin").value !== selected) the("origin").value = selected;
  return [drawMap(members, origin.id)];
});

/**
 * Draws the members around the one with the id `origin`.
 * @param {Member[]} members
 * @param {string} origin
 */
function drawMap(members, origin) {
  const centre = /** @type {Member} */ (members.find((member) => member.id === origin));
  const around = members.filter((member) => member !== centre && member.status !== "left");
  around.sort((a, b) => order(zoneOf(a), zoneOf(b)) || order(a.name, b.name) || order(a.id, b.id));
  const scale = scaleOf(around.flatMap(({ rtt }) => rtt || []));
  const places = around.map((member, at) => {
    const angle = ((at + 0.5) / around.length) * 2 * Math.PI - Math.PI / 2;
    const radius = member.rtt ? scale.radius(member.rtt) : BEYOND;
    return { member, angle, x: radius * Math.cos(angle), y: radius * Math.sin(angle) };
  });

  const down = around.filter((member) => !live(member));
  const named = [centre, ...(around.length < NAMED ? around : down.length < NAMED ? down : [])];
  const labels = labelsOf(named.map(({ name }) => name));
  const style = getComputedStyle(the("picture"));
  ruler.font = `${style.getPropertyValue("--label-size")} ${style.fontFamily}`;
  const dots = [{ member: centre, angle: Math.PI / 2, x: 0, y: 0 }, ...places].map((place) => dot(place, labels));

  const rings = scale.rings.flatMap((ms) => ring(scale.radius(ms), `${Number(ms.toPrecision(1))} ms`));
  const summary = `${count(around.length, "member")} around ${shown(centre.name)}, ${down.length} of them down`;
  return draw(
    "svg",
    {
      id: "map",
      viewBox: "-320 -320 640 640",
      role: "img",
      "aria-label": `Map: ${summary}. The table has the same data.`,
    },
    ...[rings, links(centre, places), zones(places), dots].map((layer) => draw("g", {}, ...layer)),
  );
}

/**
 * Draws the lines to the members. Only this agent's own relays and neighbours are known.
 * @param {Member} centre
 * @param {Place[]} places
 */
function links(centre, places) {
  return places.flatMap(({ member, x, y }) => {
    const relay = centre.local && member.route?.via && places.find((place) => place.member.id === member.route.via);
    if (relay) return draw("line", { class: "link relayed", x1: relay.x, y1: relay.y, x2: x, y2: y });
    const kind = !live(member) ? "link down" : member.neighbour && centre.local ? "link neighbour" : "link";
    return kind === "link" && places.length > NAMED ? [] : draw("line", { class: kind, x1: 0, y1: 0, x2: x, y2: y });
  });
}

/**
 * Shortens long names in their middle. Names that would then look alike keep the part in which they differ instead.
 * @param {string[]} names
 * @returns {Map<string, string>} the label of each name
 */
function labelsOf(names) {
  const label = (/** @type {string[]} */ characters, from = Infinity) => {
    if (characters.length <= LABEL_HEAD + LABEL_TAIL + 1) return characters.join("");
    const start = Math.max(LABEL_HEAD, Math.min(from, characters.length - LABEL_TAIL));
    const end = start + LABEL_TAIL;
    const parts = [...characters.slice(0, LABEL_HEAD), start > LABEL_HEAD ? "…" : "", ...characters.slice(start, end)];
    return parts.join("") + (end < characters.length ? "…" : "");
  };

  const labels = new Map();
  const split = names.map((name) => ({ name, characters: charactersOf(shown(name)) }));
  for (const alike of Map.groupBy(split, ({ characters }) => label(characters)).values()) {
    for (const { name, characters } of alike) {
      const differences = alike.map((other) => characters.findIndex((it, at) => it !== other.characters[at]));
      const last = Math.max(...differences);
      labels.set(name, last < 0 ? label(characters) : label(characters, last - LABEL_TAIL / 2));
    }
  }
  return labels;
}

/**
 * @param {Place} place
 * @param {Map<string, string>} labels
 */
function dot(place, labels) {
  const { member, x, y } = place;
  const label = labels.get(member.name);
  const lag = member.lag ? `, missing ${lagInWords(member.lag)}` : "";
  const element = draw(
    "g",
    {
      class: `dot ${member.status}${member.lag ? " lacking" : ""}${x || y ? "" : " centre"}`,
      "data-origin": member.id,
    },
    draw("path", { d: SHAPES[member.status] ?? SHAPES.alive }),
    ...(label ? [draw("text", labelPosition(place, ruler.measureText(label).width), label)] : []),
    draw("title", {}, `${shown(member.name)}: ${member.status}, ${milliseconds(member.rtt)}${lag}`),
  );
  element.style.transform = `translate(${x.toFixed(1)}px, ${y.toFixed(1)}px)`;
  return keyed(member.id, element);
}

/**
 * Puts a label on the outer side of its dot. If it would reach the zones there, it stands above or below the dot.
 * @param {Place} place
 * @param {number} width
 */
function labelPosition({ angle, x, y }, width) {
  const beside = Math.sign(Math.cos(angle)) * (12 + width / 2);
  const fitsBeside = Math.abs(Math.cos(angle)) > 0.25 && Math.hypot(Math.abs(x) + 12 + width, y) < NAMES_END;
  const room = Math.max(0, Math.sqrt(NAMES_END ** 2 - y ** 2) - width / 2);
  const inwards = Math.min(Math.max(x, -room), room) - x;
  const isOutside = Math.hypot(x, y) > OUTER;
  const isAbove = Math.sin(angle) < 0 !== isOutside;
  return { x: (fitsBeside ? beside : inwards).toFixed(1), y: fitsBeside ? 4 : isAbove ? -13 : 24 };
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
  const labels = labelsOf(names);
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
    return [draw("path", { class: "arc", d: path }), draw("text", at, labels.get(name) || "no zone")];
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
