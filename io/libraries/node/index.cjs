// Real brokers for tests. index.d.cts describes the interface. This is CommonJS, so that Jest needs no transformation.
"use strict";

const { sharedHarness } = require("./harness.cjs");

/** @typedef {import("./index.cjs").Cluster} Cluster */
/** @typedef {import("./harness.cjs").Field} Field */

/**
 * The part of a test's context that this library uses: `onTestFinished` and `task` are of Vitest, and the rest of
 * node:test.
 * @typedef {object} TestContext
 * @property {(hook: () => Promise<void> | void, options?: object) => void} [after]
 * @property {AbortSignal} [signal]
 * @property {boolean} [passed]
 * @property {(hook: () => Promise<void>) => void} [onTestFinished]
 * @property {{ result?: { state?: string } }} [task]
 */

/** @type {typeof import("./index.cjs").startOdradek} */
async function startOdradek({ test, nodes = 1, settings = {}, topics = [], registry = false, ...unknown } = {}) {
  for (const name of Object.keys(unknown)) {
    throw new TypeError(`odradek: there is no option ${name}: use test, nodes, settings, topics or registry`);
  }
  if (!Array.isArray(topics)) throw new TypeError('odradek: topics must be an array, such as ["orders:3"]');
  const context = /** @type {TestContext | undefined} */ (test);
  if (context && !(context.onTestFinished ?? context.after)) {
    throw new TypeError("odradek: test is no context of a test of node:test or Vitest: leave it out, and call close()");
  }

  const harness = sharedHarness();
  const started = await harness.request("start", [
    ["nodes", String(nodes)],
    ["registry", registry ? "1" : "0"],
    ["directory", process.cwd()],
    ...topics.map((topic) => /** @type {Field} */ (["topic", topic])),
    ...assignments("setting", settings),
    ...assignments("env", process.env),
    ...assignments("harness-env", harness.environment ?? {}),
  ]);
  const hasFailed = () => context && (context.passed === false || context.task?.result?.state === "fail");
  const cluster = clusterOf(harness, started, hasFailed);
  if (context?.after && context.signal?.aborted) {
    await cluster.close(); // node:test has run the hooks of that test already.
    throw new Error("odradek: the test has ended during the start of its brokers: give it a longer timeout");
  }
  if (context?.onTestFinished) context.onTestFinished(cluster.close); // Vitest runs the later hooks first.
  else if (context) closeAfterLastHook(context, cluster.close);
  return cluster;
}

/**
 * Closes a cluster after the `after` hooks of a test of node:test, in which its clients disconnect. These hooks run in
 * the order in which they were added. So each hook that the test adds is followed by one of ours, and the last closes.
 * @param {TestContext} context
 * @param {() => Promise<void>} close
 */
function closeAfterLastHook(context, close) {
  const addHook = /** @type {NonNullable<TestContext["after"]>} */ (context.after).bind(context);
  let lastNumber = 0;
  let isClosing = false;
  const closeOnce = async () => {
    if (isClosing) return;
    isClosing = true;
    await close();
  };
  const addClosingHook = () => {
    const number = ++lastNumber;
    addHook(() => (number === lastNumber ? closeOnce() : undefined));
  };
  // A hook that fails makes node:test skip the later ones. The signal then marks the end of the test, which has failed.
  addHook(() => context.signal?.addEventListener("abort", () => closeOnce().catch(() => {})));
  addClosingHook();
  context.after = (...hookAndOptions) => {
    addHook(...hookAndOptions);
    addClosingHook();
  };
}

/**
 * @param {ReturnType<typeof sharedHarness>} harness
 * @param {Record<string, string>} started The response to the request "start".
 * @param {() => boolean | undefined} hasFailed Whether the test has failed; undefined if nothing tells.
 * @returns {Cluster}
 */
function clusterOf(harness, started, hasFailed) {
  /** @type {(verb: string, ...fields: Field[]) => Promise<Record<string, string>>} */
  const request = (verb, ...fields) => harness.request(verb, [["cluster", started.cluster], ...fields]);
  /** @type {(verb: string) => (id: number) => Promise<void>} */
  const actionOnNode = (verb) => async (id) => {
    await request(verb, ["node", String(id)]);
  };
  const warnings = async () => (await request("warnings")).text;
  const report = async () => (await request("report")).text;
  return {
    brokers: started.bootstrap_servers.split(","),
    bootstrapServers: started.bootstrap_servers,
    registryUrl: started.registry_url,
    stopNode: actionOnNode("stop-node"),
    killNode: actionOnNode("kill-node"),
    restartNode: actionOnNode("restart-node"),
    warnings,
    report,
    async clean(topic, after = "0s") {
      await request("clean", ["topic", topic], ["after", after]);
    },
    async reset() {
      await request("reset");
    },
    async addFault(description) {
      const { fault } = await request("add-fault", ["description", description]);
      return {
        hits: async () => Number((await request("count-hits", ["fault", fault])).hits),
        async remove() {
          await request("remove-fault", ["fault", fault]);
        },
      };
    },
    async close() {
      const failed = hasFailed();
      for (const read of failed ? [warnings, report] : failed === undefined ? [warnings] : []) {
        const text = await read().catch(() => ""); // A closed cluster has neither.
        if (text) process.stderr.write(`${text}\n`);
      }
      await request("close");
    },
  };
}

/**
 * Returns a field with the value NAME=VALUE for each entry.
 * @type {(field: string, entries: Record<string, unknown>) => Field[]}
 */
function assignments(field, entries) {
  const defined = Object.entries(entries).filter(([, value]) => value !== undefined);
  return defined.map(([name, value]) => [field, `${name}=${value}`]);
}

exports.startOdradek = startOdradek;
