import { expect, test } from "vitest";
import { jobSpec, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { ignoredOptionsWarning } from "./ignored-options.ts";

test.for([
  [{ overlay: { address: "10.192.0.1", ports: [] } }, [expect.stringMatching(/back: a=b$/)]],
  [{}, []],
] as const)("options are reported once, and only in the overlay (%#)", async ([stored, wanted]) => {
  const networks = [{ name: "back", driverOptions: { a: "b" } }];
  const job = jobSpec("shop", ...["web", "db"].map((name) => serviceSpec(name, { networks })));
  const body = { spec: jobSpec("shop", serviceSpec("web", stored)) };
  const read = (): Promise<{ body: object; headers: Record<string, string> }> =>
    Promise.resolve({ body, headers: {} });
  const warnings = await ignoredOptionsWarning(job, { read });
  expect(warnings.map(({ message }) => message)).toEqual(wanted);
});
