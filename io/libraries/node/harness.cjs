// The process "odradek harness", which runs all brokers of this test process. It ends when its standard input does.
// The README of Odradek's libraries defines the protocol.
"use strict";

const childProcess = require("node:child_process");
const { createInterface } = require("node:readline");
const { URLSearchParams } = require("node:url");
const { odradekCommand } = require("./command.cjs");

/** @typedef {[name: string, value: string]} Field */

class Harness {
  /** Why the process serves no more requests; empty while it runs. */
  failure = "";
  /** The environment with which the process was started, if that was not the current one. */
  environment;
  #lastId = 0;
  /**
   * The requests without a response, by their ids.
   * @type {Map<string, (response: Record<string, string>) => void>}
   */
  #waiting = new Map();
  #process;

  constructor() {
    const { program, args, directory, environment, advice } = odradekCommand();
    this.environment = environment;
    this.#process = childProcess.spawn(program, [...args, "harness", "--protocol", "1"], {
      cwd: directory,
      env: environment ?? process.env, // Under Jest, `spawn` would take another `process.env` by itself.
      stdio: ["pipe", "pipe", "inherit"],
    });
    this.#process.on("error", (error) => this.#fail(`it cannot be started: ${error.message}\n${advice}`));
    this.#process.on("close", () => this.#fail('the process "odradek harness" has ended; see its message on stderr'));
    this.#process.stdin.on("error", () => {}); // The event "close" follows.
    createInterface({ input: this.#process.stdout }).on("line", (line) => {
      const response = Object.fromEntries(new URLSearchParams(line));
      this.#waiting.get(response.id)?.(response); // A line of a wrapper has no such id.
    });
  }

  /**
   * Sends a request, and returns the fields of its response.
   * @param {string} verb
   * @param {Field[]} fields
   */
  async request(verb, fields) {
    if (this.failure) throw new Error(`odradek: ${this.failure}`);
    const id = String(++this.#lastId);
    /** @type {Promise<Record<string, string>>} */
    const responded = new Promise((resolve) => this.#waiting.set(id, resolve));
    this.#keepAliveWhileWaiting();
    this.#process.stdin.write(`${new URLSearchParams([["id", id], ["verb", verb], ...fields])}\n`);
    const response = await responded;
    this.#waiting.delete(id);
    this.#keepAliveWhileWaiting();
    if ("error" in response) throw new Error(`odradek: ${response.error}`);
    return response;
  }

  /** Lets Node end when its own work is done, unless a response is due. */
  #keepAliveWhileWaiting() {
    const pipes = /** @type {import("node:net").Socket[]} */ ([this.#process.stdin, this.#process.stdout]);
    for (const handle of [this.#process, ...pipes]) {
      if (this.#waiting.size > 0) handle.ref();
      else handle.unref();
    }
  }

  /** @param {string} reason */
  #fail(reason) {
    this.failure ||= reason;
    for (const resolve of this.#waiting.values()) resolve({ error: this.failure });
  }
}

// Jest loads this module anew for each test file, and gives each file its own globals. Only Node's own modules are
// shared, so one of them holds the harness. Otherwise each file would leave an idle process behind.
const holder = /** @type {Record<symbol, Harness | undefined>} */ (/** @type {unknown} */ (childProcess));
const KEY = Symbol.for("odradek.harness.1");

/** Returns the harness of this process, and starts it if none runs. */
function sharedHarness() {
  const running = holder[KEY];
  return running && !running.failure ? running : (holder[KEY] = new Harness());
}

exports.sharedHarness = sharedHarness;
