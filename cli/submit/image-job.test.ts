import { expect, test } from "vitest";
import { parse } from "yaml";
import { imageSubmission } from "./image-job.ts";
import type { ImageJob } from "./image-job.ts";
import type { ComposeSubmission } from "./submission.ts";

const ALONE: ImageJob = {
  image: "registry:5000/team/web:1.2@sha256:aa",
  name: null,
  replicas: null,
  publish: [],
  env: [],
  cpus: null,
  memory: null,
  constraints: [],
  command: [],
};

/** Returns the Compose file of a submission as data. */
function fileOf({ content }: ComposeSubmission): unknown {
  return "compose" in content ? parse(content.compose) : null;
}

test("an image becomes a file with one service that has the name of the image", () => {
  const submission = imageSubmission(ALONE);
  expect(submission).toMatchObject({ name: null, defaultName: "web", origin: { kind: "image" } });
  expect(fileOf(submission)).toEqual({
    services: { web: { image: ALONE.image, restart: "on-failure" } },
  });
});

test("every flag becomes a key of the file, and dollar signs stay the same", () => {
  const submission = imageSubmission({
    ...ALONE,
    name: "shop",
    replicas: "3",
    publish: ["8080:80", "9000"],
    env: ["A=$1"],
    cpus: "0.5",
    memory: "64m",
    constraints: ["node.labels.disk==ssd"],
    command: ["sh", "-c", "echo $HOME"],
  });
  const resources = { cpus: "0.5", memory: "64m" };
  expect(submission.name).toBe("shop");
  expect(fileOf(submission)).toEqual({
    services: {
      shop: {
        image: ALONE.image,
        restart: "on-failure",
        command: ["sh", "-c", "echo $$HOME"],
        ports: ["8080:80", "9000"],
        environment: ["A=$$1"],
        deploy: {
          replicas: 3,
          resources: { limits: resources },
          placement: { constraints: ["node.labels.disk==ssd"] },
        },
      },
    },
  });
});

test("an invalid number of replicas is refused with the name of the flag", () => {
  expect(() => imageSubmission({ ...ALONE, replicas: "many" })).toThrow(/--replicas "many"/);
});

test.each(["cron", "global", ""])(
  "the error for --type '%s' names the flag, not a file",
  (type) => {
    expect(() => imageSubmission({ ...ALONE, type })).toThrow(`Invalid --type "${type}"`);
  },
);
