import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { diffServices } from "../../../node/api/routes/jobs/job-diff.ts";
import { hasSameTasks } from "../../../state/services/service-change.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import { parseText, problemsOf, warningsOf } from "../../../test/fixtures/compose.ts";
import { loadFolder } from "../../../test/fixtures/document.ts";
import { withTravellingFiles } from "../../document/travelling-files.ts";
import { parseDocument, type ParseOutcome } from "../parse.ts";

const OPTIONS = { file: "compose.yaml", defaultName: "j", environment: {} };
const ONE = "x-orch: {partition: at-most-one}";
const RECOVER = "copies: 1, recover: {max_age: 1h}";

/** The service is in line 2, its volume in line 3, and the job's keys are in line 4. */
function file(keys: string, { db = "volumes: [v:/v]", volume = "", job = "" } = {}): string {
  return `services:\n  db: {image: db, ${db}}\nvolumes: {w: {}, v: {x-orch: {${keys}}, ${volume}}}\nx-orch: {data: {${job}}}`;
}

function servicesOf(outcome: ParseOutcome): readonly ServiceSpec[] {
  if (outcome.kind === "invalid") throw new Error(JSON.stringify(outcome.problems));
  return outcome.spec.services;
}

function dbOf(text: string): ServiceSpec {
  return present(servicesOf(parseText(text))[0], "there is a service");
}

function mount(keys: string, orch: string): { readonly db: string } {
  return { db: `volumes: [{target: /m, ${keys}, x-orch: {${orch}}}]` };
}

function globalFile(orch: string, job = ""): string {
  const db = `${mount("type: bind, source: /srv/agent", orch).db}, deploy: {mode: global}`;
  return file("", { db, job });
}

test("a global service's absolute path can be left out, but not saved", () => {
  expect(dbOf(globalFile("backup: false")).protection).toEqual([{ target: "/m", backup: false }]);
  expect(dbOf(globalFile("", "backup: false")).protection).toEqual([
    { target: null, backup: false },
  ]);
  expect(() => dbOf(globalFile("backup: true"))).toThrow(/global service/);
});

test("a mount overrides its volume key by key, and the job's keys have no target", () => {
  const keys =
    "copies: 2, every: 1d, max_pause: 2s, bandwidth: 40MB/s, backup: far, recover: {max_age: 2d}";
  const { db } = mount("type: volume, source: v", "copies: '3'");
  expect(dbOf(file(keys, { db: `${db}, ${ONE}`, job: "backup: no" })).protection).toEqual([
    { target: null, backup: false },
    {
      target: "/m",
      copies: 3,
      everyMs: 86_400_000,
      maxPauseMs: 2000,
      bytesPerSecond: 40 << 20,
      recover: { afterMs: 300_000, maxAgeMs: 172_800_000 },
      backup: "far",
    },
  ]);
});

test.each([
  [file("copies: 6"), /^3:.*at most 5/],
  [file("copies: all"), /^3:.*number of other nodes/],
  [file("copy: 2"), /^3:.*tracked, all or none/],
  [file("replicas: 2"), /^3:.*share or own/],
  [file("", { job: "copy: 2" }), /^4:.*unknown key "copy"/],
  [file("copies: 1, every: 15"), /^3:.*not a duration/],
  [file("copies: 1, every: 1s"), /^3:.*too short/],
  [file("bandwidth: 40Mb/s"), /^3:.*bits or bytes/],
  [file("bandwidth: 40"), /^3:.*too little/],
  [file("backup: 's3:host/bucket'"), /^3:.*small letters/],
  [file("every: 1h", { db: "volumes: [v:/a, v:/b]" }), /^3:.*every needs copies/],
  [file("", { job: "recover: {max_age: 1h}" }), /^4:.*recover needs copies/],
  [file("copies: 1, recover: true"), /^3:.*map with max_age/],
  [file("copies: 1, recover: {after: 1m}"), /^3:.*needs max_age/],
  [file(RECOVER), /^3:.*db would go on writing/],
  [file(RECOVER, { db: `volumes: [v:/v, w:/w], ${ONE}` }), /^3:.*"w" of db lacks/],
  [file("", { db: `volumes: [v:/v, /srv:/s], ${ONE}`, job: RECOVER }), /^4:.*"\/srv" of db lacks/],
  [
    file("copies: 1, recover: {after: 0s, max_age: 20s}", { db: `volumes: [v:/v], ${ONE}` }),
    /^3:.*waits for 27s/,
  ],
  [file("copies: 1, shared: true"), /^3:.*all nodes share/],
  [file("copies: 1", { volume: "driver: rexray" }), /^3:.*its driver/],
  [file("copies: 1", { volume: "driver_opts: {type: tmpfs, device: tmpfs}" }), /^3:.*its driver/],
  [file("copies: 1", { db: "volumes: [v:/v], deploy: {mode: global}" }), /^3:.*global service/],
  [file("", mount("type: tmpfs", "copies: 1")), /^2:.*type tmpfs/],
  [file("", mount("type: image, source: i", "copies: 1")), /^2:.*type image/],
  [file("", mount("type: volume", "replicas: share")), /^2:.*another volume/],
  [file("replicas: share, shared: true"), /^3:.*all nodes share/],
  [file("replicas: share", { db: "volumes: [v:/v], deploy: {mode: global}" }), /^3:.*every node/],
  [
    file("replicas: share", {
      db: "volumes: [v:/v, {type: volume, source: v, target: /w, x-orch: {replicas: own}}]",
    }),
    /^2:.*says share/,
  ],
  [
    file("replicas: share", {
      db: "scale: 2, volumes: [v:/v, {type: volume, source: w, target: /w, x-orch: {replicas: own}}]",
    }),
    /^2:.*only once/,
  ],
])("bad keys get one error with their line: %#", (text, error) => {
  expect(problemsOf(text)).toEqual([expect.stringMatching(error)]);
});

test.each([
  [
    file("", { db: "volumes: [v:/v, /srv:/s, '/etc/a:/a:ro', /run/a:/r]", job: "copies: 1" }),
    /gives no copies to the path "\/srv"/,
  ],
  [
    file("", { db: "volumes: [v:/v], deploy: {mode: global}", job: "copies: 1" }),
    /leaves out the volume "v".*global/,
  ],
  [file(`${RECOVER}, every: 2h`, { db: `volumes: [v:/v], ${ONE}` }), /may be older than 1h/],
])("a gap in the protection gets a warning: %#", (text, warning) => {
  expect(warningsOf(text)).toEqual([expect.stringMatching(warning)]);
});

test("the keys of an included file cover only its services, with their steps", () => {
  const { document } = loadFolder({
    "compose.yaml":
      "include: [db.yaml]\nservices: {web: {image: w}, p: {command: p}}\nx-orch: {data: {copies: 1, backup: a}}",
    "db.yaml": "services: {db: {image: d, pre_start: [{command: c}]}}\nx-orch: {data: {copies: 2}}",
  });
  const services = servicesOf(parseDocument(present(document, "it is YAML"), OPTIONS));
  const [one, two] = [1, 2].map((copies) => [{ target: null, copies, backup: "a" }]);
  expect(services.map(({ protection }) => protection)).toEqual([one, undefined, two, two]);
});

test("a folder that would travel does not lose its keys silently", () => {
  const text = file("", mount("type: bind, source: ./conf, read_only: true", "copies: 1"));
  const document = present(loadFolder({ "compose.yaml": text }).document, "it is YAML");
  const sent = withTravellingFiles(document, () => ({
    kind: "folder",
    files: [],
    uid: 0,
    gid: 0,
    mode: 0o755,
  }));
  expect(parseDocument(sent, OPTIONS)).toMatchObject({
    problems: [{ line: 2, message: expect.stringContaining("read-only path") }],
  });
});

test("the keys appear in a diff, and only replicas that begin to share restart", () => {
  const [before, after] = [
    dbOf(file("")),
    dbOf(file("replicas: own, every: 900s", { job: "copies: 2" })),
  ];
  expect(diffServices([before], [after])[0]?.keys.map(({ key, to }) => `${key}=${to}`)).toEqual([
    "volumes.0.x-orch.replicas=own",
    "volumes.0.x-orch.every=15m",
    "x-orch.data.copies=2",
  ]);
  expect(hasSameTasks(before, after)).toBe(true);
  expect(hasSameTasks(before, dbOf(file("replicas: share")))).toBe(false);
});

test("the services take the job's partition, unless they have their own", () => {
  const text = `services:
  db: {image: db, volumes: [v:/v]}
  web: {image: web, x-orch: {partition: at-least-one}}
volumes: {v: {}}
x-orch: {partition: at-most-one, data: {${RECOVER}}}`;
  const partitions = servicesOf(parseText(text)).map(({ partition }) => partition);
  expect(partitions).toEqual(["at-most-one", "at-least-one"]);
  expect(JSON.stringify(parseText(text.replace("at-most-one", "one")))).toContain("at-most-one");
});
