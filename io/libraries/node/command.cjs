// The command that runs Odradek: the program in ODRADEK_EXECUTABLE, or else the command that the project pins in a
// file, or else `odradek`.
"use strict";

const { existsSync, lstatSync, readFileSync, statSync } = require("node:fs");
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

/**
 * Returns the path of the nearest file with a command, up to the root of the repository. A project without `.git` has
 * no such root, so the search can reach a shared folder. A file that another user has put there is ignored.
 */
function findCommandFile() {
  for (let folder = FIRST_DIRECTORY; ; folder = dirname(folder)) {
    const path = join(folder, COMMAND_FILE);
    if (existsSync(path)) {
      if (hasTrustedOwner(path) || isInTrustedRepository(folder)) return path;
      process.stderr.write(`odradek: ignoring ${path}, which belongs to another user. To use it, make it your own.\n`);
    }
    if (existsSync(join(folder, ".git")) || folder === dirname(folder)) return undefined;
  }
}

/**
 * Whether this folder, or one above it, has a `.git` with a trusted owner.
 * @param {string} folder
 * @returns {boolean}
 */
function isInTrustedRepository(folder) {
  const parent = dirname(folder);
  return hasTrustedOwner(join(folder, ".git")) || (parent !== folder && isInTrustedRepository(parent));
}

/**
 * Whether a file belongs to the owner of the test's directory, to this user, or to root. For a symbolic link, that must
 * hold for both the link and its target. On Windows, Node reports the owner 0 for every file.
 * @param {string} path
 */
function hasTrustedOwner(path) {
  try {
    const trusted = [statSync(FIRST_DIRECTORY).uid, process.geteuid?.(), 0];
    return trusted.includes(lstatSync(path).uid) && trusted.includes(statSync(path).uid);
  } catch {
    return false;
  }
}

/**
 * Returns the words of the file, without their quotes. There is at least one.
 * @param {string} path
 */
function readWords(path) {
  const content = readFileSync(path, "utf8");
  if (content.includes("\0")) throw new Error(`odradek: ${path} seems to be in UTF-16: save it as UTF-8`);
  const text = content.replace(/^\uFEFF/, "").replace(/^[ \t]*#.*/gm, "");
  const words = text.match(WORD);
  if (!words || text.replace(WORD, "").trim()) {
    throw new Error(`odradek: ${path} must have a command, in which each quote is closed`);
  }
  return words.map((word) => word.replace(QUOTED, "$1$2"));
}

exports.odradekCommand = odradekCommand;
