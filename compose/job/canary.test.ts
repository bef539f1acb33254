import { expect, test } from "vitest";
import { parseText, problemsOf } from "../../test/fixtures/compose.ts";

function file(canary: string, more = "", domain = "shop.test"): string {
  return `services:\n  web: {image: a, ${more} x-orch: {domain: ${domain}, canary: ${canary}}}`;
}

test.each([
  ["{share: 25%, for: 1h30m}", { percent: 25, forMs: 5_400_000 }],
  ["{share: 1 %}", { percent: 1, forMs: 300_000 }],
  ["{for: 5m}", { percent: 10, forMs: 300_000 }],
])("canary: %s is read", (text, canary) => {
  expect(parseText(file(text))).toMatchObject({ spec: { services: [{ canary }] } });
});

test.each(["", "{}", "[]"])(
  "the empty value %s means no canary, as in earlier releases",
  (text) => {
    const outcome = parseText(file(text, "", "[]"));
    expect(outcome).toMatchObject({
      kind: "parsed",
      warnings: [{ path: "services.web.x-orch.canary" }],
    });
    expect(outcome).not.toHaveProperty("spec.services.0.canary");
  },
);

test("a service with a volume has a canary if it starts first", () => {
  const more = "volumes: [/srv:/srv], deploy: {update_config: {order: start-first}},";
  expect(parseText(file("{for: 5m}", more)).kind).toBe("parsed");
});

test.each([
  ...["10", "0.1", "0%", "51%", "2.5%", "-1%", "[10%]"].map((share) => file(`{share: ${share}}`)),
  ...["5", "9s", "8d", "soon"].map((time) => file(`{for: ${time}}`)),
  file("10%"),
  file("{duration: 5m}"),
  file("{for: 5m}", "", "[]"),
  file("{for: 5m}", "", "{name: www.shop.test, redirect: shop.test}"),
  file("{for: 5m}", "volumes: [/srv:/srv],"),
  file("{for: 5m}", "deploy: {update_config: {order: stop-first}},"),
  file("{for: 5m}, partition: at-most-one", "deploy: {update_config: {order: start-first}},"),
])("%s is refused", (text) => {
  expect(problemsOf(text)).toHaveLength(1);
});
