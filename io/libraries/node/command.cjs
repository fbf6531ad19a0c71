// The command that runs Odradek: the program in ODRADEK_EXECUTABLE, or else the command that the project pins in a
// file, or else `odradek`.
"use strict";

const { existsSync, readFileSync } = require("node:fs");
const { dirname, join, resolve } = require("node:path");

const COMMAND_FILE = ".odradek-command";
const WORD = /(?:"[^"]*"|'[^']*'|[^\s"'])+/g;
const QUOTED = /"([^"]*)"|'([^']*)'/g;

const HOW_TO_INSTALL = `In a clone of Odradek's repository, run:
    python3 -m venv .venv && . .venv/bin/activate && pip install '.[console]'
Then run the tests from that shell, or set ODRADEK_EXECUTABLE to the absolute path of .venv/bin/odradek.
Or put the command that runs Odradek into the file ${COMMAND_FILE} of your project.`;

/** The search for the file begins here. A test may change the current directory later. */
const FIRST_DIRECTORY = process.cwd();

/** The pinned command may install Odradek for all later tests. So it must not get the temporary HOME of one test. */
const FIRST_ENVIRONMENT = { ...process.env };

/**
 * Returns the command. By default it has the current directory and environment. `advice` is for the case that it cannot
 * be started.
 * @returns {{ program: string, args: string[], directory?: string, environment?: NodeJS.ProcessEnv, advice: string }}
 */
function odradekCommand() {
  const executable = process.env.ODRADEK_EXECUTABLE;
  const path = executable ? undefined : findCommandFile();
  if (!path) return { program: executable || "odradek", args: [], advice: HOW_TO_INSTALL };
  const [program, ...args] = readWords(path);
  return {
    program: program.includes("/") ? resolve(dirname(path), program) : program,
    args,
    directory: dirname(path),
    environment: FIRST_ENVIRONMENT,
    advice: `Install ${program}, which ${path} names, or set ODRADEK_EXECUTABLE.`,
  };
}

/** Returns the path of the nearest file with a command, up to the root of the repository. */
function findCommandFile() {
  for (let folder = FIRST_DIRECTORY; ; folder = dirname(folder)) {
    if (existsSync(join(folder, COMMAND_FILE))) return join(folder, COMMAND_FILE);
    if (existsSync(join(folder, ".git")) || folder === dirname(folder)) return undefined;
  }
}

/**
 * Returns the words of the file, without their quotes. There is at least one.
 * @param {string} path
 */
function readWords(path) {
  const text = readFileSync(path, "utf8").replace(/^\uFEFF/, "").replace(/^[ \t]*#.*/gm, "");
  const words = text.match(WORD);
  if (!words || text.replace(WORD, "").trim()) {
    throw new Error(`odradek: ${path} must have a command, in which each quote is closed`);
  }
  return words.map((word) => word.replace(QUOTED, "$1$2"));
}

exports.odradekCommand = odradekCommand;
