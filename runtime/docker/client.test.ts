import { inspect } from "node:util";
import { expect, test } from "vitest";
import { connect } from "./client.ts";

test.each([
  { kind: "socket", path: "/docker.sock" },
  { kind: "tcp", host: "engine", port: 2375, certFolder: null },
] as const)("the cost of a call over $kind does not grow with the open calls", (address) => {
  expect(inspect(connect(address).modem, { showHidden: true, depth: null })).not.toMatch(/sockets/);
});
