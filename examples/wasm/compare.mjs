// Runs scenarios in the WebAssembly module and in a native `gossip`. Fails unless their reports have equal hashes.
//   node compare.mjs MODULE BINARY SEED SCENARIO...
// A scenario is a file, or the word `members` for whole members under faults that the seed draws.
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

const [moduleFile, binary, seed, ...scenarios] = process.argv.slice(2);
if (scenarios.length === 0) {
  console.error("usage: node compare.mjs MODULE BINARY SEED SCENARIO...");
  process.exit(2);
}
const { instance } = await WebAssembly.instantiate(readFileSync(moduleFile));
const wasm = instance.exports;

// A view ends when the module's memory grows, so each use takes a new one.
function buffer() {
  return Buffer.from(wasm.memory.buffer, wasm.buffer_address(), wasm.buffer_length());
}

function load(scenario) {
  if (scenario !== "members") return readFileSync(scenario, "utf8");

  wasm.draw_members(BigInt(seed));
  return buffer().toString();
}

function runInModule(text) {
  wasm.allocate_buffer(Buffer.byteLength(text));
  buffer().write(text);
  try {
    if (wasm.run_scenario(BigInt(seed))) return buffer().toString().trim();
  } catch (cause) {
    throw new Error(`the module has trapped: ${buffer()}`, { cause });
  }
  throw new Error(`the run has failed in the module: ${buffer()}`);
}

function runNatively(text) {
  const folder = mkdtempSync(join(tmpdir(), "gossip-"));
  try {
    const file = join(folder, "scenario.toml");
    writeFileSync(file, text);
    return execFileSync(binary, ["sim", "run", file, "--seeds", seed, "--json"], { encoding: "utf8" }).trim();
  } finally {
    rmSync(folder, { recursive: true });
  }
}

function hash(report) {
  return createHash("sha256").update(report).digest("hex").slice(0, 16);
}

function printDifferences(...reports) {
  const [inModule, native] = reports.map((report) => JSON.parse(report).seeds[0]);
  for (const metric of Object.keys({ ...inModule, ...native })) {
    if (inModule[metric] !== native[metric]) {
      console.error(`  ${metric}: wasm32 ${inModule[metric]}, native ${native[metric]}`);
    }
  }
}

for (const scenario of scenarios) {
  const text = load(scenario);
  const inModule = runInModule(text);
  const native = runNatively(text);

  console.log(`wasm32 ${hash(inModule)}  native ${hash(native)}  seed ${seed}  ${scenario}`);
  if (inModule !== native) {
    console.error("error: the reports differ");
    printDifferences(inModule, native);
    process.exitCode = 1;
  }
}
