import { run } from "../command.ts";

const DIAL_MS = 3_000;

/** It runs in a process of its own, because Node.js cannot enter a network namespace. */
const SCRIPT = `
const [port, ...hosts] = process.argv.slice(1);
const dial = (host) => new Promise((resolve) => {
  const socket = require("node:net").connect({ host, port, timeout: ${DIAL_MS} });
  const end = (result) => { socket.destroy(); resolve(result); };
  socket.on("connect", () => end("ok")).on("timeout", () => end("ETIMEDOUT"));
  socket.on("error", (error) => end(error.code));
});
Promise.all(hosts.map(dial)).then((results) => process.stdout.write(results.join(" ")));
`;

/**
 * Opens and closes a TCP connection to each address, and returns `ok` or an error code for each.
 * `namespace`: the file of the caller's network namespace, or null for that of the machine.
 */
export async function dial(
  namespace: string | null,
  addresses: readonly string[],
  port: number,
): Promise<readonly string[]> {
  const words = ["-e", SCRIPT, String(port), ...addresses];
  const output =
    namespace === null
      ? await run(process.execPath, words)
      : await run("nsenter", [`--net=${namespace}`, process.execPath, ...words]);
  return output.split(" ");
}
