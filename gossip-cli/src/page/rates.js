// Rates of the agent, with their last minutes as curves.

/** Minimum and maximum time that a chart covers, in milliseconds. */
const SHORTEST_CHART = 60_000;
const LONGEST_CHART = 300_000;

/**
 * The values of the counters at one time. Rates are known only between readings with the same `run`, and those of
 * messages only between readings with the same `streamPeriod`.
 * @typedef {{time: number, run: string, streamPeriod?: number, counters: Record<string, number>}} Reading
 */

/** @typedef {{title: string, unit: string, series: {name: string, counter: string}[]}} Chart */

/** @type {Chart[]} */
const CHARTS = [
  {
    title: "Traffic",
    unit: "B/s",
    series: [
      { name: "out", counter: "bytes_sent" },
      { name: "in", counter: "bytes_received" },
    ],
  },
  {
    title: "Packets",
    unit: "/s",
    series: [
      { name: "out", counter: "packets_sent" },
      { name: "in", counter: "packets_received" },
    ],
  },
  { title: "Messages", unit: "/s", series: [{ name: "", counter: "messages" }] },
  { title: "Changed keys", unit: "/s", series: [{ name: "", counter: "revision" }] },
];

/** @type {Reading[]} */
let readings = [];

/**
 * @param {any} info
 * @param {string} run
 */
function addRates(info, run) {
  const time = Date.now();
  const { bytes_sent, bytes_received, packets_sent, packets_received } = info.stats;
  const revision = Number(info.kv.revision.split("-").pop());
  // The agent has no counter of messages, so the page counts their events.
  const counters = { bytes_sent, bytes_received, packets_sent, packets_received, revision, messages: stream.messages };
  readings = readings.filter((reading) => reading.time < time && time - reading.time <= LONGEST_CHART);
  readings.push({ time, run, streamPeriod: stream.isOpen() ? stream.interruptions : undefined, counters });
}

/**
 * Returns the rate of a counter at each reading, or `undefined` where the page did not observe it.
 * @param {string} counter
 */
function ratesOf(counter) {
  return readings.map((reading, at) => {
    const before = readings[at - 1];
    if (before?.run !== reading.run || reading.time - before.time > 2 * MAX_AGE) return undefined;
    const isStreamed = reading.streamPeriod !== undefined && reading.streamPeriod === before.streamPeriod;
    if (counter === "messages" && !isStreamed) return undefined;
    return (1000 * (reading.counters[counter] - before.counters[counter])) / (reading.time - before.time);
  });
}

section("rates", [agent], () => CHARTS.map(drawChart));

/**
 * Draws one chart with its current values as text.
 * @param {Chart} chart
 */
function drawChart({ title, unit, series }) {
  const caption = make("span", "title", title);
  if (series[0].counter === "messages" && stream.isRefused()) {
    return make("figure", "", make("figcaption", "", caption), note("unavailable", stream.freshness().reason));
  }

  const curves = series.map(({ counter }) => ratesOf(counter));
  const known = curves.flat().filter((rate) => rate !== undefined);
  const most = Math.max(0, ...known);
  const values = series.map(({ name }, number) => {
    const rate = curves[number].at(-1);
    const key = name ? [make("i", `swatch s${number}`), `${name} `] : [];
    return make("span", "value", ...key, make("b", "", rate === undefined ? "–" : `${short(rate)}${unit}`));
  });
  const lines = curves.map((rates, number) =>
    draw("path", { class: `series s${number}`, d: pathOf(rates, Math.max(1, most)) }),
  );
  return make(
    "figure",
    "",
    make("figcaption", "", caption, make("span", "peak", known.length ? `peak ${short(most)}${unit}` : "measuring …")),
    make("p", "values", ...values),
    draw("svg", { viewBox: "0 0 300 60", preserveAspectRatio: "none", "aria-hidden": "true" }, ...lines),
  );
}

/**
 * Returns a curve over time, which is interrupted where the rate is unknown.
 * @param {(number | undefined)[]} rates one for each reading
 * @param {number} top the rate at the top of the chart
 */
function pathOf(rates, top) {
  const end = readings[readings.length - 1].time;
  const span = Math.max(SHORTEST_CHART, end - readings[0].time);
  const steps = rates.map((rate, at) => {
    if (rate === undefined) return "";
    const y = (57 - (54 * rate) / top).toFixed(1);
    const point = (/** @type {Reading} */ { time }) => `${(300 - (300 * (end - time)) / span).toFixed(1)},${y}`;
    return `${rates[at - 1] === undefined ? `M${point(readings[at - 1])}` : ""}L${point(readings[at])}`;
  });
  return steps.join("");
}
