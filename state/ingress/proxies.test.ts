import * as fc from "fast-check";
import { expect, test } from "vitest";
import { settingsIn } from "./proxies.ts";

const encoded = (value: unknown): string =>
  Buffer.from(JSON.stringify(value)).toString("base64url");

test("settings are read as they were stored, and other content counts as none", async () => {
  const rest = { httpPort: 80, httpsPort: 443, loadBalancers: [], authority: { kind: "none" } };
  await fc.assert(
    fc.property(
      fc.stringMatching(/^[a-zä€?~]{1,20}$/),
      fc.string(),
      fc.jsonValue(),
      (value, text, json) => {
        const constraints = [{ attribute: "node.labels.edge", operator: "==", value }];
        const settings = { isEnabled: true, constraints, workers: ["id-a"], ...rest };
        expect(settingsIn(encoded(settings))).toEqual(settings);
        expect([settingsIn(text), settingsIn(encoded(json))]).toEqual([null, null]);
      },
    ),
  );
});
