// Rates of the agent, with their last minutes as curves.

/** Minimum and maximum number of samples that a curve shows. */
const FEWEST = 30;
const SAMPLES = 150;

/**
 * Curves of one chart.
 * @typedef {{title: string, unit: string, series: {name: string, of: (info: any) => number}[]}} Chart
 */

/** Numbers of messages seen, counted from the stream of events. */
const seen = { messages: 0 };

/** @type {Chart[]} */
const CHARTS = [
  {
    title: "Traffic",
    unit: "B/s",
    series: [
      { name: "out", of: (info) => info.stats.bytes_sent },
      { name: "in", of: (info) => info.stats.bytes_received },
    ],
  },
  {
    title: "Packets",
    unit: "/s",
    series: [
      { name: "out", of: (info) => info.stats.packets_sent },
      { name: "in", of: (info) => info.stats.packets_received },
    ],
  },
  { title: "Messages", unit: "/s", series: [{ name: "all", of: () => seen.messages }] },
  { title: "Changed keys", unit: "/s", series: [{ name: "all", of: (info) => Number(info.kv.revision.split("-").pop()) }] },
];

/** @type {{at: number, values: number[][], run: string} | undefined} */
let last;
/** @type {number[][][]} */
const curves = CHARTS.map(({ series }) => series.map(() => []));

/**
 * Adds a sample, and draws all charts again.
 * @param {any} info
 */
function addRates(info) {
  const now = performance.now();
  const values = CHARTS.map(({ series }) => series.map(({ of }) => of(info)));
  const run = `${info.id} ${info.generation}`;
  if (last && last.run === run) {
    const seconds = (now - last.at) / 1000;
    for (const [chart, series] of values.entries()) {
      for (const [at, value] of series.entries()) {
        const samples = curves[chart][at];
        samples.push(Math.max(0, value - last.values[chart][at]) / seconds);
        if (samples.length > SAMPLES) samples.shift();
      }
    }
  }
  last = { at: now, values, run };
  the("charts").replaceChildren(...CHARTS.map(drawChart));
}

/**
 * Draws one chart with its current values as text.
 * @param {Chart} chart
 * @param {number} at
 */
function drawChart({ title, unit, series }, at) {
  const most = Math.max(0, ...curves[at].flat());
  const axisEnd = Math.max(1, most);
  const lines = curves[at].map((samples, number) => {
    const wide = Math.max(FEWEST, samples.length);
    const x = (/** @type {number} */ index) => (300 * (wide - samples.length + index)) / (wide - 1);
    const points = samples.map((value, index) => `${x(index).toFixed(1)},${(57 - (54 * value) / axisEnd).toFixed(1)}`);
    return draw("polyline", { class: `series s${number}`, points: points.join(" ") });
  });
  const now = series.map(({ name }, number) => {
    const value = curves[at][number].at(-1);
    const text = value === undefined ? "–" : `${short(value)}${unit}`;
    const key = series.length > 1 ? [make("i", `swatch s${number}`), `${name} `] : [];
    return make("span", "value", ...key, make("b", "", text));
  });
  const picture = draw("svg", { viewBox: "0 0 300 60", preserveAspectRatio: "none", "aria-hidden": "true" }, ...lines);
  const peak = make("span", "peak", `peak ${short(most)}${unit}`);
  return make("figure", "", make("figcaption", "", make("span", "title", title), ...now), peak, picture);
}
