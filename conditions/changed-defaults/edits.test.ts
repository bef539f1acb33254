import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { parseText } from "../../test/fixtures/compose.ts";
import { editNotices } from "./edits.ts";

test("only a service with a relative path on a node is named", () => {
  const relative = "{type: bind, source: /srv/html, target: /h, x-orch: {relative: ./html}}";
  const outcome = parseText(
    `services: {web: {image: a, volumes: [${relative}]}, db: {image: a, volumes: ["/srv/db:/db"]}}`,
  );
  const spec = present(outcome.kind === "parsed" ? outcome.spec : null, "it is valid");
  expect(editNotices({ spec })).toMatchObject([
    { service: "web", message: expect.stringContaining("your files of html") },
  ]);
});
