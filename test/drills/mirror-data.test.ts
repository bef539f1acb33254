import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { SLOW, SOON } from "../fixtures/databases/drill.ts";
import { mirrored } from "../fixtures/databases/mirrors.ts";
import { installS3, REPOSITORY, SECRETS, startS3 } from "../fixtures/shop/s3.ts";
import { testShop } from "../fixtures/shop/test-shop.ts";

// Covers: runtime/mirror/growth runtime/mirror/handover runtime/mirror/task-data
// Covers: runtime/worker/mirrored-mounts state/apply/data/mirrored-mounts

/* The other features for data, on a mirrored job. The tests run in order. */

const VOLUME = "notes_data";
const FILE = `x-orch: { data: { mirror: true } }
services:
  app:
    image: debian:13-slim
    command: sleep infinity
    init: true
    volumes: [data:/data, ./uploads:/uploads, "./app.ini:/app.ini:rw"]
volumes: { data: }`;
const { lab } = await testShop({ disk: { sizeMib: 6_000 } });
const { laptop } = lab;

function sh(script: string): Promise<string> {
  return laptop.sh(`exec 2>&1; cd notes; ${script}`);
}

function inJob(script: string, job = "notes"): Promise<string> {
  return sh(`orch exec ${job}.app sh -c '${script}'`);
}

function files(job = "notes"): Promise<string> {
  return inJob("echo $(cat /data/a /uploads/b /app.ini)", job);
}

test("a volume, a folder and a single file follow a failover", SLOW, async () => {
  await laptop.sh("mkdir -p notes/uploads; cat >notes/compose.yaml", FILE);
  await sh("echo logo >uploads/b; echo plain >app.ini; orch run");
  await inJob("echo first >/data/a; sync /data/a");
  const { owner } = await mirrored(lab, VOLUME);
  await owner.powerOff();
  await mirrored(lab, VOLUME);
  await owner.powerOn();
  await expect.poll(() => files().catch(String), SOON).toBe("first logo plain");
});

test("an edit reaches the mirror, and goes back with the data", SLOW, async () => {
  await sh("orch snapshot create notes; echo dark >app.ini; orch run");
  await inJob("echo second >/data/a");
  expect(await files()).toBe("second logo dark");
  await sh("orch rollback notes --with-data --yes; echo plain >app.ini");
  expect(await files()).toBe("first logo plain");
});

test("a backup returns single files and whole volumes into the mirror", SLOW, async () => {
  await installS3(laptop);
  await startS3(laptop);
  await sh(`cd; orch backup add far ${REPOSITORY} ${SECRETS} --every never; orch backup run`);
  await inJob("echo broken | tee /data/a /uploads/b");
  await sh("orch volume restore notes:./uploads --path b --yes");
  expect(await files()).toBe("broken logo plain");
  await sh(`orch volume restore ${VOLUME} --yes`);
  expect(await files()).toBe("first logo plain");
  await mirrored(lab, VOLUME);
});

test("a restart of Docker leaves the data path alone", SLOW, async () => {
  const { owner, mirror } = await mirrored(lab, VOLUME);
  const relay = (): Promise<string> => owner.sh("cat /run/orch-mirrors/*/path/link/live.pid");
  const before = await relay();
  await Promise.all([owner, mirror].map((each) => each.sh("systemctl restart docker")));
  await expect.poll(() => files().catch(String), SOON).toBe("first logo plain");
  expect(await relay()).toBe(before);
});

test("after a switch, the old owner keeps its image", SLOW, async () => {
  const { owner, mirror } = await mirrored(lab, VOLUME);
  const image = (): Promise<string> => owner.sh("stat -c '%i %w' /var/lib/orch-mirrors/*/image");
  const before = await image();
  await sh(`orch volume move ${VOLUME} ${mirror.name}`);
  expect(await mirrored(lab, VOLUME)).toMatchObject({ owner: mirror, mirror: owner });
  expect(await image()).toBe(before);
});

test.each(["owner", "mirror"] as const)(
  "a full disk of the %s means no space",
  SLOW,
  async (role) => {
    const before = await mirrored(lab, VOLUME);
    const fill = "fallocate -l $(($(df -B1 --output=avail /var/lib | tail -n 1) - 800000000))";
    await before[role].sh(`${fill} /var/lib/filler`);
    expect(await inJob("dd if=/dev/zero of=/data/large bs=1M conv=fsync || true")).toContain(
      "No space left on device",
    );
    await expect
      .poll(() => sh("orch status || true"), SOON)
      .toContain(`On node ${before[role].name}: The disk lacks`);
    await before[role].sh("rm /var/lib/filler");
    const more = "dd if=/dev/zero of=/data/more bs=1M count=50 conv=fsync";
    await expect.poll(() => inJob(more).catch(String), SOON).toContain("50+0 records out");
    await inJob("rm /data/large /data/more");
    expect(await mirrored(lab, VOLUME)).toEqual(before);
  },
);

test("off, a prune and on again give a new, small image", SLOW, async () => {
  const { owner } = await mirrored(lab, VOLUME);
  await sh(
    "sed -i 's/mirror: true/mirror: false/' compose.yaml; orch run; orch volume prune --yes",
  );
  const snapshots: { id: number }[] = JSON.parse(await laptop.sh("orch snapshot ls notes --json"));
  await sh(`orch snapshot rm notes ${snapshots.map(({ id }) => id).join(" ")}`);
  await sh("orch volume prune --yes");
  await expect.poll(() => owner.sh("ls /var/lib/orch-mirrors"), SOON).toBe("");
  await sh("sed -i 's/mirror: false/mirror: true/' compose.yaml; orch run");
  await mirrored(lab, VOLUME);
  expect(await files()).toBe("first logo plain");
});

test("a clone has its own files, and a renamed job its own mirror", SLOW, async () => {
  await sh("orch job clone notes stage");
  await inJob("echo staged >/data/a", "stage");
  expect([await files("stage"), await files()]).toEqual(["staged logo plain", "first logo plain"]);
  await sh("orch down -v -y stage; orch job rename notes journal --yes");
  await mirrored(lab, "journal_data");
  await sh("orch down -v -y notes");
  await expect.poll(() => files("journal").catch(String), SOON).toBe("first logo plain");
});

const PROJECT = `services:
  app:
    image: debian:13-slim
    command: sleep infinity
    init: true
    volumes: [data:/data, ./uploads:/uploads]
volumes: { data: }`;

function write(word: string): string {
  return `sh -c 'echo ${word} | tee /data/a /uploads/b; sync'`;
}

test("Compose gets its project back only with the writes since the mirror", SLOW, async () => {
  const one = lab.server(1);
  const there = (script: string): Promise<string> => one.sh(`exec 2>&1; cd /root/diary; ${script}`);
  const setMirror = (isOn: boolean): Promise<string> =>
    there(`sed -i /^x-orch/d compose.yaml
      echo 'x-orch: { data: { mirror: ${isOn} } }' >>compose.yaml; orch run`);
  await laptop.sh("docker save debian:13-slim | ssh root@s1 docker load");
  await one.sh(
    'mkdir -p /root/diary/uploads; cd /root/diary; echo "$(cat)" >compose.yaml',
    PROJECT,
  );
  await there(`docker compose up -d; docker compose exec -T app ${write("old")}`);
  await there("orch run --take-over");
  await setMirror(true);
  const { mirror } = await mirrored(lab, "diary_data");
  await there(`orch exec diary.app ${write("new")}`);
  for (const command of ["orch down", "orch down -v -y", "orch job rm --force diary"])
    expect(await there(`! ${command}`)).toContain("first run the job without `mirror`");
  expect(await there("! docker compose up -d")).toContain("Conflict");

  await there(`orch volume move diary_data ${mirror.name}`);
  await mirrored(lab, "diary_data");
  const [, move] = /run `(orch volume move .*? s1)`/.exec(await there("! orch down")) ?? [];
  await there(present(move, "the refusal names the move"));
  await setMirror(false);
  await there("orch down; docker compose up -d");
  expect(await there("docker compose exec -T app cat /data/a /uploads/b")).toBe("new\nnew");
});

test("a deletion needs no way back to Compose if it also takes the old files", SLOW, async () => {
  const one = lab.server(1);
  const there = (script: string): Promise<string> => one.sh(`exec 2>&1; cd /root/memo; ${script}`);
  const file = PROJECT.replace(", ./uploads:/uploads", "");
  await one.sh('mkdir /root/memo; cd /root/memo; echo "$(cat)" >compose.yaml', file);
  await there(`docker compose up -d; orch run --take-over
    echo 'x-orch: { data: { mirror: true } }' >>compose.yaml; orch run`);
  const { mirror } = await mirrored(lab, "memo_data");
  await there(`orch volume move memo_data ${mirror.name}`);
  expect(await there("! orch down -v -y")).toContain("orch volume move memo_data s1");
  await mirrored(lab, "memo_data");
  await there("orch volume move memo_data s1; orch down -v -y");
  await expect.poll(() => one.sh("docker volume ls -q"), SOON).not.toMatch(/^memo_data$/m);
});
