import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readdirSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import kafkajs from "kafkajs";
import { startOdradek } from "odradek-test";

/**
 * Writes a record to the topic "orders", and returns its offset.
 * @param {import("odradek-test").Cluster} kafka
 */
async function produce(kafka) {
  const client = new kafkajs.Kafka({ brokers: kafka.brokers, logLevel: kafkajs.logLevel.NOTHING });
  const producer = client.producer({ allowAutoTopicCreation: false });
  await producer.connect();
  try {
    const [written] = await producer.send({ topic: "orders", messages: [{ value: "order" }] });
    return Number(written.baseOffset);
  } finally {
    await producer.disconnect();
  }
}

// This test is the first, so it starts the harness.
test("a broker has the current environment, which the pinned command has not", async (context) => {
  const original = tmpdir();
  const changed = mkdtempSync(join(original, "changed-"));
  process.env.TMPDIR = changed;
  await startOdradek({ test: context });
  process.env.TMPDIR = original;
  assert.equal(readdirSync(changed).length, 1);
});

test("a node keeps its records through a stop and a crash", async (context) => {
  const kafka = await startOdradek({ test: context, topics: ["orders"], settings: { "of.passed.test": 1 } });
  assert.equal(await produce(kafka), 0);
  await kafka.stopNode(1);
  await assert.rejects(kafka.addFault("full --node 1"), /node 1 does not run/);
  await kafka.restartNode(1);
  await kafka.killNode(1);
  await kafka.restartNode(1);
  assert.equal(await produce(kafka), 1);
});

test("a fault rejects records until it is removed", async (context) => {
  const kafka = await startOdradek({ test: context, topics: ["orders"] });
  const fault = await kafka.addFault("error --api Produce --error INVALID_RECORD");
  await assert.rejects(produce(kafka));
  await fault.remove();
  assert.equal(await produce(kafka), 0);
  assert.equal(await fault.hits(), 1);
  await kafka.clean("orders", "8d");
  assert.equal(await produce(kafka), 1);
  await kafka.reset();
  assert.equal(await produce(kafka), 0);
  assert.equal(await kafka.report(), "");
});

test("a broker has the current directory, and closing it without a test prints its warnings", async () => {
  process.chdir(mkdtempSync(join(tmpdir(), "directory-")));
  const kafka = await startOdradek({ settings: { "log.dirs": "a folder & more", "of.no.test": true } });
  assert.ok(existsSync("a folder & more/meta.properties"));
  await kafka.close();
  await kafka.close();
  await assert.rejects(kafka.restartNode(1), /closed/);
});

test("a broker outlives the later hooks of its test, and then ends", async (context) => {
  /** @type {import("odradek-test").Cluster[]} */
  const clusters = [];
  /** @type {number[]} */
  const offsets = [];
  await context.test("with two brokers", async (inner) => {
    for (const _ of [1, 2]) {
      const kafka = await startOdradek({ test: inner, topics: ["orders"] });
      clusters.push(kafka);
      inner.after(async () => void offsets.push(await produce(clusters[0])));
    }
  });
  assert.deepEqual(offsets, [0, 1]);
  for (const kafka of clusters) await assert.rejects(kafka.warnings(), /closed/);
});

test("a broker ends at once if its test has ended during the start", async (context) => {
  const homes = () => readdirSync(tmpdir()).filter((name) => name.startsWith("odradek-"));
  const before = homes();
  /** @type {Promise<unknown>} */
  let starting = Promise.resolve();
  await context.test("which does not wait", (inner) => {
    starting = startOdradek({ test: inner });
  });
  await assert.rejects(starting, /the test has ended/);
  assert.deepEqual(homes(), before);
});

test("wrong options are refused", async () => {
  // @ts-expect-error
  await assert.rejects(startOdradek({ topic: ["orders"] }), /no option topic/);
  await assert.rejects(startOdradek({ test: {} }), /no context of a test/);
  await assert.rejects(startOdradek({ nodes: 0 }), /from 1 to 9/);
});

test("a copy of the module, as Jest makes for each file, has the same harness", () => {
  const require = createRequire(import.meta.url);
  const path = require.resolve("odradek-test/harness.cjs");
  const first = require(path);
  delete require.cache[path];
  assert.notEqual(require(path), first);
  assert.equal(require(path).sharedHarness(), first.sharedHarness());
});

test("a cluster with a registry does not keep the process alive", async () => {
  const kafka = await startOdradek({ nodes: 2, registry: true });
  assert.equal(kafka.brokers.length, 2);
  assert.deepEqual(await (await fetch(`${kafka.registryUrl}/subjects`)).json(), []);
});

test("fails on purpose", async (context) => {
  await startOdradek({ test: context, settings: { "of.failed.test": 1 } });
  assert.fail("on purpose");
});

/** @type {import("odradek-test").Cluster} */
let ofFailedHook;

test("a hook fails on purpose", async (context) => {
  ofFailedHook = await startOdradek({ test: context });
  context.after(() => assert.fail("on purpose"));
});

test("the broker of that test ends too", { timeout: 60_000 }, async () => {
  await assert.rejects(async () => {
    for (let attempt = 0; attempt < 1000; attempt++) await ofFailedHook.warnings();
  }, /closed/);
});
