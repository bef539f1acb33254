import { expect, test } from "vitest";
import type { Snippet } from "../../contract/what-if.ts";
import { LossScene } from "../../test/fixtures/loss-scenes.ts";
import { snippetsOf } from "./what-if-snippets.ts";

const LIKES_B = "affinity: [{expr: node.hostname == b, weight: 100}]";

function sceneOf(file: string): LossScene {
  return new LossScene({ nodes: { b: {}, c: {}, d: {} }, files: { j: file } });
}

function snippetsFor(scene: LossScene): Promise<readonly Snippet[]> {
  const losses = scene.names.map((name) => scene.whatIf(name));
  return snippetsOf(losses, async (job) => scene.state.jobs.get(job)?.spec);
}

function critical(scene: LossScene): readonly string[] {
  return scene.names
    .flatMap((name) => scene.whatIf(name).findings)
    .flatMap(({ severity, summary }) => (severity === "critical" ? summary : []));
}

const BLOG = `
services:
  db: {image: db, volumes: ["db:/db"]}
  web: {image: web, depends_on: [db], volumes: ["html:/html", "up:/up"]}
volumes: {db: {}, html: {}, up: {}}`;

const COPIED = BLOG.replace("{db: {},", "{db: {x-orch: {copies: 1}},");

test("unprotected data gets a mirror, whose price says when other ways are better", async () => {
  const [snippet] = await snippetsFor(sceneOf(BLOG));
  expect(snippet?.text.match(/x-orch.*/g)).toEqual(Array(3).fill("x-orch: { mirror: true }"));
  expect(snippet?.prices).toEqual([
    expect.stringMatching(/commit waits.*`copies`.*replicates itself/),
  ]);
});

test("a job gets one snippet that names each key once, with its price", async () => {
  const [snippet, ...others] = await snippetsFor(sceneOf(COPIED));
  expect(others).toEqual([]);
  expect(snippet?.text.match(/partition/g)).toHaveLength(2);
  expect(snippet?.text.match(/copies: 1, recover/g)).toHaveLength(3);
  expect(snippet?.text.match(/x-orch/g)).toHaveLength(5);
  expect(snippet?.prices.join("\n")).toMatch(
    /db and web can have no canary.*stops first.*loses the manager.\n.*pauses.*disk.*\n.*loses the writes/,
  );
});

test.each([
  ["named volumes", BLOG],
  ["copies of one volume", COPIED],
  [
    "a canary",
    `services: {web: {image: web, volumes: ["up:/up"], deploy: {update_config: {order: start-first}},
      x-orch: {domain: {name: j.test, port: 80}, canary: {for: 1m}}}}\nvolumes: {up: {}}`,
  ],
  [
    "a pin beside another constraint",
    `services: {web: {image: web, deploy: {placement: {constraints: [node.hostname == b, node.hostname != d]}}}}`,
  ],
  [
    "two paths, and a mount with keys of its own",
    `services: {db: {image: db, x-orch: {${LIKES_B}}, volumes: ["/srv/a$$b:/a", "/srv/b:/b",
      {type: volume, source: v, target: /v, volume: {nocopy: true}, x-orch: {copies: 0, backup: false}}]}}
volumes: {v: {}}`,
  ],
  [
    "a label of SELinux",
    `services: {db: {image: db, volumes: ["v:/v:z"]}}\nvolumes: {v: {x-orch: {copies: 0}}}`,
  ],
  [
    "a step before the start",
    `services: {db: {image: db, volumes: ["v:/v"], pre_start: [{command: exit 0}]}}\nvolumes: {v: {}}`,
  ],
  [
    "replicas that have all data",
    `services: {db: {image: db, healthcheck: {test: ask}, volumes: ["v:/v"], deploy: {replicas: 3},
      x-orch: {active: leads}}}\nvolumes: {v: {}}`,
  ],
])("with %s, the snippet is valid and leaves no critical finding", async (_, file) => {
  const scene = sceneOf(file);
  const mounts = (): unknown => scene.state.jobs.get("j")?.spec.services.map((it) => it.volumes);
  const before = mounts();
  expect(critical(scene)).not.toEqual([]);
  scene.paste(await snippetsFor(scene));
  expect(critical(scene)).toEqual([]);
  expect(mounts()).toEqual(before);
});

test("without the spec, a job whose mount must change gets no snippet", async () => {
  const scene = sceneOf(`services: {db: {image: db, x-orch: {${LIKES_B}}, volumes: ["/srv:/a"]}}`);
  expect(await snippetsFor(scene)).toHaveLength(1);
  expect(await snippetsOf([scene.whatIf("b")], async () => undefined)).toEqual([]);
});
