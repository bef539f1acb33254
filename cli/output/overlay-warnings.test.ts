import { expect, test } from "vitest";
import { nodeView, taskView } from "../../test/fixtures/views.ts";
import { overlayWarnings } from "./overlay-warnings.ts";
import { urlLines } from "./port-views.ts";

test("a node without the overlay is a problem only if there are several engines or an overlay", () => {
  const off = nodeView({
    engineId: "1",
    overlay: { status: "off", reason: "nft is missing", hint: "" },
  });
  const on = nodeView({ overlay: { status: "on", subnet: "", port: 7400, unreachable: ["n3"] } });
  expect(overlayWarnings([off, off])).toEqual([]);
  expect(overlayWarnings([off, { ...off, engineId: "2" }])).toHaveLength(2);
  expect(overlayWarnings([off, on]).join()).toMatch(/nft is missing.*path to n3.*UDP port 7400/);
});

test("a port that every node answers is printed once", () => {
  const ports = [
    { host: 80, container: 80, protocol: "tcp", address: "10.0.0.1", mode: "ingress" },
  ] as const;
  expect(urlLines([taskView({ ports }), taskView({ ports, slot: "hello.web.2" })])).toEqual([
    "http://10.0.0.1:80/  hello.web on every node",
  ]);
});
