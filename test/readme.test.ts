import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { takeBuilds } from "../compose/build/read.ts";
import { ProblemList } from "../compose/document/problem.ts";
import { parseDocument } from "../compose/job/parse.ts";
import { present } from "../lib/assert.ts";
import { loadFolder } from "./fixtures/document.ts";

test("the Compose file of the README is a job with a domain, and gets no warning", () => {
  const readme = readFileSync(join(import.meta.dirname, "../README.md"), "utf8");
  const [, compose = ""] = /```yaml\n([^]*?)```/.exec(readme) ?? [];
  const { project, problems } = loadFolder({ "compose.yaml": compose, Dockerfile: "FROM debian" });
  expect(problems).toEqual([]);
  const reading = { problems: new ProblemList(), warnings: new ProblemList() };
  const { document } = takeBuilds(present(project, "it is YAML"), "a", reading);
  expect(parseDocument(document, { file: "compose.yaml", defaultName: "a" })).toMatchObject({
    kind: "parsed",
    warnings: [],
    spec: { services: [{ name: "web", routes: [{ domain: "shop.example.com" }] }] },
  });
});
