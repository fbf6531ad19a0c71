// Kills and restarts a broker, and leaves it running. The argument is the folder of the library.
"use strict";

const assert = require("node:assert");
const { connect } = require("node:net");
const { startOdradek } = require(process.argv[2]);

function isListening(address) {
  const [host, port] = address.split(":");
  return new Promise((resolve) => {
    const socket = connect(Number(port), host, () => resolve(Boolean(socket.destroy())));
    socket.on("error", () => resolve(false));
  });
}

async function main() {
  const kafka = await startOdradek({ topics: ["orders"] });
  await kafka.killNode(1);
  assert.ok(!(await isListening(kafka.bootstrapServers)));
  await kafka.restartNode(1);
  assert.ok(await isListening(kafka.bootstrapServers));
  console.log("left running:", kafka.bootstrapServers);
}

main();
