import { expect, test } from "vitest";
import { resolvConf } from "./resolv-conf.ts";

const MACHINE = "# search no\nnameserver 127.0.0.53\nsearch corp lan\noptions edns0 ndots:5\n";

test.for([
  [{}, "", "options ndots:0"],
  [{}, MACHINE, "search corp lan\noptions edns0 ndots:0"],
  [{ dnsSearch: ["own"], dnsOpt: ["ndots:2"] }, MACHINE, "search own\noptions ndots:2"],
  [{ dnsSearch: ["."] }, MACHINE, "options edns0 ndots:0"],
] as const)("the file for the options %j", ([options, machine, rest]) => {
  expect(resolvConf("10.193.0.2", options, machine)).toBe(`nameserver 10.193.0.2\n${rest}\n`);
});

test.for([
  [{}, { search: ["engine"] }, "search engine\noptions edns0 ndots:0"],
  [{}, { search: ["."], options: ["ndots:3"] }, "options ndots:3"],
  [
    { dnsSearch: ["own"] },
    { search: ["a"], options: ["rotate"] },
    "search own\noptions rotate ndots:0",
  ],
] as const)("the options %j come before those of the engine, %j", ([options, set, rest]) => {
  const engine = { servers: ["192.0.2.1"], options: [], ...set };
  expect(resolvConf("10.193.0.2", options, MACHINE, engine)).toBe(
    `nameserver 10.193.0.2\n${rest}\n`,
  );
});
