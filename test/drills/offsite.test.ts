import { expect, test } from "vitest";
import type { BackupTargetView, SnapshotView } from "../../contract/data/backups.ts";
import { filesUnder, openedFile } from "../fixtures/opened-files.ts";
import { installS3, REPOSITORY, SECRETS, startS3 } from "../fixtures/shop/s3.ts";
import { testShop } from "../fixtures/shop/test-shop.ts";
import { isConfirmed, Visitors } from "../fixtures/shop/visitors.ts";
import { restic18Program } from "../needs/newer.ts";

// Covers: cli/backup/ cli/commands/cluster/backup cli/commands/cluster/restore
// Covers: cli/commands/volumes/from-backup node/api/routes/data/backups
// Covers: node/core/views/data/backup-targets node/features/backups/ scheduler/data/
// Covers: state/apply/data/ state/apply/data/backup-targets state/data/ state/schemas/data/
// Covers: state/snapshot/backup

/*
 * The shop loses all its servers, and comes back from S3. The tests run in order. The first three
 * servers install Debian's restic, and the last two have a newer one.
 */

const restic18 = restic18Program();
const { lab, operator } = await testShop({ servers: 6 });
const [{ laptop }, old, fresh] = [lab, lab.servers.slice(0, 3), lab.servers.slice(3)];
const visitors = new Visitors(laptop, old);
const SLOW = { timeout: 500_000 };
const SOON = { timeout: 120_000, interval: 500 };
const ALL_KEPT = { lost: [], doubled: [], damaged: [] };
const RESTORE = `orch cluster restore --from ${REPOSITORY} ${SECRETS}`;

/** The kinds of data that the shop does not have. */
const NOTES = `services:
  pad:
    image: debian:13-slim
    command: sleep infinity
    init: true
    volumes:
      - /anonymous
      - ./pages:/pages
      - ./large:/large:ro
      - {type: bind, source: /srv/unnamed, target: /unnamed, bind: {create_host_path: true}, x-orch: {backup: false}}
    deploy: {placement: {constraints: [node.labels.disk == big]}}`;

function sh(script: string): Promise<string> {
  return laptop.sh(`exec 2>&1; ${script}`);
}

async function refusal(script: string): Promise<string> {
  const { code, stdout, stderr } = await laptop.attempt(script);
  if (code === 0) throw new Error(`It has succeeded: ${script}\n${stdout}${stderr}`);
  return stdout + stderr;
}

function add(repository: string): string {
  return `orch backup add far ${repository} ${SECRETS} --every never`;
}

async function snapshots(): Promise<readonly SnapshotView[]> {
  return JSON.parse(await laptop.sh("orch backup ls far --json"));
}

async function targets(): Promise<readonly BackupTargetView[]> {
  return JSON.parse(await laptop.sh("orch backup ls --json"));
}

test("the shop opens", SLOW, async () => {
  await installS3(laptop);
  await sh("echo another >wrong");
  await operator.sh(`orch node label s2 disk=big
    orch ingress enable --internal-ca; orch run; orch cert ca >/root/root.crt`);
  await sh(`mkdir -p notes/pages notes/large; cd notes; echo '${NOTES}' >compose.yaml
    echo seed >pages/first; seq 900000 >large/numbers; git init --quiet; git add .; orch run
    orch exec notes.pad sh -c 'echo one >/anonymous/note; echo two >/pages/note'`);
  await visitors.during(() => visitors.served());
  expect(await visitors.audit()).toEqual(ALL_KEPT);
});

test("a target is added only if the nodes can use it", SLOW, async () => {
  expect(await refusal(add(REPOSITORY))).toContain("Cannot reach the S3 server");
  await startS3(laptop);
  expect(await refusal(add("/srv/backups"))).toContain("does not share the folder");
  expect(await refusal(add(REPOSITORY.replace("backups", "typo")))).toContain(
    "bucket does not exist",
  );
  expect(await targets()).toEqual([]);
  expect(await sh(add(REPOSITORY))).toContain("outside the cluster");
  expect(await refusal(`${add(REPOSITORY)} --password-file wrong`)).toContain("wrong password");
});

test("a backup fails while S3 is down, and otherwise disturbs no visitor", SLOW, async () => {
  await sh("systemctl stop s3");
  expect(await refusal("orch backup run")).toContain("Cannot reach the S3 server");
  await startS3(laptop);
  const visits = await visitors.during(async () =>
    expect(await sh("orch backup run")).toContain("notes:/srv/unnamed is not backed up"),
  );
  expect(visits.filter((visit) => !isConfirmed(visit))).toEqual([]);
  expect(await sh("orch cluster backup file --passphrase-file password")).toMatch(
    /not have the data of .*shop_db/,
  );
  for (const server of old) {
    expect(
      await server.sh("journalctl | grep hush- || grep -rlE 'hush-(key|pass)' /var/lib/orch || :"),
    ).toBe("");
    const opened = ["log", "snapshots"]
      .flatMap((folder) => filesUnder(server.path(`/var/lib/orch/${folder}`)))
      .map((path) => openedFile(path));
    const has = (word: string): boolean => opened.some((bytes) => bytes.includes(word));
    expect(["shop_db", "hush-key", "hush-pass"].filter(has)).toEqual(["shop_db"]);
  }
});

test("one volume returns to an earlier time, and the others stay", SLOW, async () => {
  await sh("orch backup run");
  const [earlier] = await snapshots();
  const upload = await visitors.visit("upload");
  await visitors.visit("order");
  await sh(`orch backup add far ${REPOSITORY} ${SECRETS} --every daily; orch backup run`);
  const restore = `orch volume restore shop_uploads --at ${earlier?.at}`;
  expect(await refusal(restore)).toContain("is set aside");
  await sh(`${restore} --yes`);
  await expect.poll(() => visitors.audit(), SOON).toEqual({ ...ALL_KEPT, lost: [upload.name] });
});

test("on fresh servers, a restore first says what is in its way", SLOW, async () => {
  await Promise.all(old.map((server) => server.powerOff()));
  for (const server of fresh.slice(1)) await server.put(restic18, "/usr/local/bin");
  await sh(`rm -rf shop notes .config/orch; systemctl stop docker.socket docker
    orch node add root@s4 root@s5 root@s6`);
  expect(await refusal(`${RESTORE} --password-file wrong`)).toContain("wrong password");
  expect(await refusal(RESTORE)).toMatch(
    /notes.pad needs a node with node.labels.disk==big[^]*s2 disk=big/,
  );
  await sh("orch node label s6 disk=big");
  expect(await refusal(`${RESTORE} --dry-run`)).toMatch(
    /would restore shop_db[^]*no data of notes:\/srv\/unnamed/,
  );
  expect([await sh("orch job ls --quiet"), await targets()]).toEqual(["", []]);
});

test(
  "an interrupted restore goes on, starts nothing empty, and is not backed up",
  SLOW,
  async () => {
    await sh(`${RESTORE} --install >said 2>&1 &
    until grep -q '^restoring' said; do kill -0 $! || { cat said; exit 1; }; sleep 0.1; done; kill -9 $!`);
    expect(await refusal(RESTORE)).toContain("no data of notes:/srv/unnamed");
    expect(JSON.parse(await laptop.sh("orch ps notes --json"))).toMatchObject([
      { state: "pending" },
    ]);
    expect(await refusal("orch backup run")).toContain("is not complete");
    expect(await refusal("orch cluster restore file --passphrase-file password")).toContain(
      "notes lacks the data of",
    );
    expect(new Set((await snapshots()).map(({ cluster }) => cluster)).size).toBe(1);
  },
);

test("the shop is back with its orders, uploads and certificates", SLOW, async () => {
  await sh(`orch volume forget notes:/srv/unnamed; ${RESTORE}`);
  visitors.servers = fresh;
  expect(await visitors.audit()).toEqual(ALL_KEPT);
  const files = "/anonymous/note /pages/note /pages/first /large/numbers";
  expect(await sh(`orch exec notes.pad tail -qn1 ${files}`)).toBe("one\ntwo\nseed\n900000");
});

test("backups go on, and another restore replaces no data", SLOW, async () => {
  await expect.poll(targets, SOON).toMatchObject([{ savedAt: expect.any(String) }]);
  await visitors.during(() => visitors.served());
  await sh(RESTORE);
  expect(await visitors.audit()).toEqual(ALL_KEPT);
});
