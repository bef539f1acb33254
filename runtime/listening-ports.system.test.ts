import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { present } from "../lib/assert.ts";
import { listeningPorts } from "./listening-ports.ts";

const SERVER = `
const listen = (host) => new Promise((resolve) => {
  const server = require("node:net").createServer().listen(0, host, () => resolve(server.address().port));
});
Promise.all([listen("0.0.0.0"), listen("127.0.0.1")]).then(([port]) => console.log(String(port)));
`;

test("finds the ports of a process's children, but no loopback port and no neighbour's", async () => {
  const neighbour = createServer().listen(0, "0.0.0.0");
  const words = ["-c", '"$0" -e "$1" & wait', process.execPath, SERVER];
  const shell = spawn("sh", words, { detached: true });
  const pid = present(shell.pid, "the shell runs");
  onTestFinished(() => {
    neighbour.close();
    process.kill(-pid);
  });
  const [printed] = await once(shell.stdout, "data");
  expect(await listeningPorts(pid)).toEqual([Number(String(printed))]);
});

test("cannot tell the ports of a process that does not exist", async () => {
  expect(await listeningPorts(2 ** 22 + 1)).toBeNull();
});
