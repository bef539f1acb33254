import { expect, test } from "vitest";
import { requireNoPortCloses } from "./cluster.ts";

function finalizing(closesPort: boolean, outdated: string[], unheard: string[]): () => void {
  const notice = { job: "shop", service: "db", message: "", hint: "", closesPort };
  return () => requireNoPortCloses({ upgrade: { level: 5, outdated, unheard }, notices: [notice] });
}

test("a port closes only on request, also while a new manager waits for a node", () => {
  for (const unheard of [[], ["s2"]])
    expect(finalizing(true, [], unheard)).toThrow("finalizing closes ports of shop.db");
});

test("no consent is needed if no port closes, or if an outdated node prevents finalizing", () => {
  expect(finalizing(false, [], [])).not.toThrow();
  expect(finalizing(true, ["s2"], [])).not.toThrow();
});
