import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { ORCH } from "../fixtures/api.ts";
import { IMAGE, on, server } from "../fixtures/machine-image.ts";
import type { Machine } from "../fixtures/machine.ts";
import { testMachines } from "../fixtures/test-machines.ts";
import { need } from "../needs/need.ts";

/* A full member and a worker each run a job with marked contents. Later tests use earlier jobs. */

const machines = testMachines(2);
const [member, worker, client] = [machines.at(1), machines.at(2), machines.client];
const RECORDER = join(import.meta.dirname, "../fixtures/received.ts");
const RECEIVED = join(worker.folder, "received");
const KINDS = ["secret", "config", "environment", "login", "image"] as const;

const newMark = (): string => `m${randomBytes(12).toString("hex")}`;
const newMarks = (): ReadonlyMap<string, string> => new Map(KINDS.map((kind) => [kind, newMark()]));
const MARKS = { own: newMarks(), other: newMarks() } as const;
const PASSWORD = newMark();

/** The mark as text, in hexadecimal, and in base64 at each of the three offsets. */
function spellings(mark: string): readonly string[] {
  const shifted = [0, 1, 2].map((at) => Buffer.from(mark.slice(at, at + 21)));
  const encoded = shifted.flatMap((it) => [it.toString("base64"), it.toString("base64url")]);
  return [mark, Buffer.from(mark).toString("hex"), ...encoded];
}

/** Searches the worker's disk with its engine and its received messages, and its memory disks. */
async function isOnWorker(mark: string): Promise<boolean> {
  const search = 'grep -rlaF -D skip -f - "$HOME" /run/orch* /dev/shm || true';
  return (await worker.sh(search, spellings(mark).join("\n"))) !== "";
}

const getsKey = (): boolean => readFileSync(RECEIVED).includes("PRIVATE KEY");
const visit = ({ host }: Machine): Promise<string> =>
  client.fetch(`-k --resolve site.test:443:${host} https://site.test`);
const saved = (): Promise<string> => worker.sh("find orch/output -path '*/own/*' -type f");

async function deploy(job: keyof typeof MARKS, place: Machine, keys: object): Promise<void> {
  const [secret, config, environment, login, image] = MARKS[job].values();
  await member.sh(`printf ${secret} | orch secret set ${job}
    printf ${login} | orch registry login ${job}.invalid -u ann --password-stdin
    mkdir ${job}; { echo ${image}; head -c 50000 /dev/urandom; } >${job}/mark
    id=$(docker create ${IMAGE} true); docker cp ${job}/mark $id:/mark
    docker commit $id ${job}:1; docker rm $id; orch image push ${job}:1`);
  const files = { secrets: [job], configs: ["note"], environment: { MARK: environment } };
  await member.run(job, {
    services: {
      web: server(place, { image: `${job}:1`, pull_policy: undefined, ...files, ...keys }),
      api: server(member),
    },
    secrets: { [job]: { external: true } },
    configs: { note: { content: config } },
    volumes: { files: {} },
  });
}

beforeAll(async () => {
  need("rsync", "restic", "haproxy");
  await machines.start();
  await machines.form(1);
  // The recorder changes a module, so the worker must run from source.
  await worker.join(member, `env NODE_OPTIONS=--import=${RECORDER} ${ORCH}`);
  await member.sh("orch node demote m2");
  await deploy("other", member, { ports: ["8081:80"] });
  const deployKey = { ...on(worker), labels: { "orch.metrics": "read" } };
  await deploy("own", worker, { ports: ["8080:80"], volumes: ["files:/files"], deploy: deployKey });
}, 400_000);

test("a task on a worker has its files, its image, its network and its metrics", async () => {
  const web = await machines.container("own.web");
  const { own } = MARKS;
  expect(await web.sh("cat /run/secrets/own /note; head -1 /mark")).toBe(
    ["secret", "config", "image"].map((kind) => own.get(kind)).join(""),
  );
  await expect.poll(() => web.fetch("api")).toContain("own.api on m1");
  await expect.poll(() => web.fetch("orch.internal:7355/metrics/cluster")).toContain("orch_");
  for (const { host } of [member, worker])
    await expect.poll(() => client.fetch(`${host}:8080`)).toContain("own.web on m2");
});

test("a worker reaches no container of another job, and does not answer its port", async () => {
  const [api, other] = [await machines.container("own.api"), await machines.container("other.web")];
  await expect.poll(() => worker.fetch(api.address)).toContain("own.api");
  await expect.poll(() => client.fetch(`${member.host}:8081`)).toContain("other.web");
  await Promise.all([
    expect(worker.fetch(other.address)).rejects.toThrow("exit"),
    expect(client.fetch(`${worker.host}:8081`)).rejects.toThrow("exit"),
  ]);
});

test("a worker's data is backed up, restored onto a full member, and moved back", async () => {
  const web = await machines.container("own.web");
  await web.sh("echo saved >/files/note");
  await member.sh(`echo ${PASSWORD} >password
    orch backup add far "$HOME/far" --password-file password --every never; orch backup run`);
  await web.sh("echo later >/files/note");
  await expect(member.sh("orch volume restore own_files --yes")).rejects.toThrow("onto a worker");
  await member.run("own", {
    services: {
      web: server(null, { image: "own:1", pull_policy: undefined, volumes: ["files:/files"] }),
    },
    volumes: { files: {} },
    "x-orch": { workers: true },
  });
  await member.sh("orch volume restore own_files --yes; orch volume move own_files m2");
  const moved = await machines.container("own.web");
  expect([moved.machine.name, await moved.sh("cat /files/note")]).toEqual(["m2", "saved"]);
}, 400_000);

test("a worker serves a domain and gets its key only after `--worker`", async () => {
  await member.sh("orch ingress enable --internal-ca");
  await member.run("site", {
    services: { web: server(worker, { "x-orch": { domain: { name: "site.test", port: 80 } } }) },
  });
  await expect.poll(() => visit(member)).toContain("site.web on m2");
  await expect(visit(worker)).rejects.toThrow("exit 7");
  expect(getsKey()).toBe(false);
  await member.run("site", {
    services: { web: server(member, { "x-orch": { domain: { name: "site.test", port: 80 } } }) },
  });
  await member.sh("orch ingress enable --worker m2");
  await expect.poll(() => visit(worker)).toContain("site.web on m1");
  expect(getsKey()).toBe(true);
}, 400_000);

test("nothing of the other job is in the worker's files or received messages", async () => {
  const found = async (marks: ReadonlyMap<string, string>): Promise<readonly string[]> => {
    const areThere = await Promise.all(marks.values().map(isOnWorker));
    return KINDS.filter((_, at) => areThere[at]);
  };
  expect(await found(MARKS.other)).toEqual([]);
  expect(await isOnWorker(PASSWORD)).toBe(false);
  // No task of the worker pulls from a registry.
  expect(await found(MARKS.own)).toEqual(["secret", "config", "environment", "image"]);

  // Layers travel compressed, so these are compared as the holder stores them.
  const received = readFileSync(RECEIVED);
  const blobs = join(member.folder, "orch/artifacts/blobs");
  const hasLayer = async (job: string): Promise<readonly boolean[]> => {
    const layers = await member.sh(`docker inspect -f '{{join .RootFS.Layers " "}}' ${job}:1`);
    const hash = present(
      readdirSync(blobs).find((name) => layers.endsWith(name)),
      "it is held",
    );
    const blob = readFileSync(join(blobs, hash));
    const pieces = [10_000, 20_000, 30_000].map((at) => blob.subarray(at, at + 32));
    return [received.includes(hash), pieces.some((piece) => received.includes(piece))];
  };
  expect([await hasLayer("own"), await hasLayer("other")]).toEqual([
    [true, true],
    [false, false],
  ]);
  for (const kind of ["secret", "config", "environment"])
    expect(received.includes(present(MARKS.own.get(kind), "it is a kind"))).toBe(true);
});

test("a worker deletes the output of a job that was removed", async () => {
  await expect.poll(saved).not.toBe("");
  await member.sh("orch job rm --force own");
  await expect.poll(saved).toBe("");
});
