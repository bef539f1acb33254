import { once } from "node:events";
import { setImmediate as settle } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { Publisher } from "./publisher.ts";

const dns = { provider: "desec", secret: "dns", resolvers: [], zones: [] };

/** Each run of this lego is known by its token. It never sees the record of the token "stuck". */
function scene(cachedMs = 0) {
  const [started, stop] = [[] as string[], new AbortController()];
  onTestFinished(() => stop.abort());
  const publish: ConstructorParameters<typeof Publisher>[0]["publish"] = async (_, it, signal) => {
    started.push(it.token);
    if (it.token !== "stuck") it.onVisible();
    await once(it.token === "stuck" ? signal : it.release, "abort");
    return cachedMs;
  };
  const publisher = new Publisher({ publish }, stop.signal, 1);
  const begin = (domain: string, token = domain): void =>
    publisher.begin(domain, token, { dns, token, key: "" });
  return { publisher, started, begin };
}

test("the domains of one zone take turns, and an abandoned one loses its turn", async () => {
  const { publisher, started, begin } = scene();
  for (const domain of ["a.x.test", "b.x.test", "c.x.test", "y.test"]) begin(domain);
  await settle();
  expect(started).toEqual(["a.x.test", "y.test"]);
  publisher.keep((domain) => !/^[ab]/.test(domain));
  await vi.waitFor(() => expect(started).toEqual(["a.x.test", "y.test", "c.x.test"]));
});

test.each([
  { cachedMs: 60_000, last: "a.x.test" },
  { cachedMs: 1, last: "*.x.test" },
])("only the same name waits while its old record may be cached: %j", async (given) => {
  const { publisher, started, begin } = scene(given.cachedMs);
  for (const domain of ["x.test", "*.x.test", "a.x.test"]) begin(domain);
  publisher.end("x.test");
  await vi.waitFor(() => expect(started).toEqual(["x.test", "a.x.test"]));
  publisher.end("a.x.test");
  await settle();
  await vi.waitFor(() => expect(started.at(-1)).toBe(given.last));
});

test("corrected settings do not wait for a lego that never sees its record", async () => {
  const { publisher, begin } = scene(60_000);
  begin("x.test", "stuck");
  begin("x.test", "corrected");
  await vi.waitFor(() => expect(publisher.stateOf("x.test", "corrected")).toBe("visible"));
});
