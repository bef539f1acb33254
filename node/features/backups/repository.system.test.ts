import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { outputOf } from "../../../io/programs.ts";
import { present } from "../../../lib/assert.ts";
import { faultOf, OrchError } from "../../../lib/errors.ts";
import type { Place } from "../../../runtime/data/places.ts";
import { captureFolder, dataIn, incomingFolder, sealOf } from "../../../runtime/data/store.ts";
import type { OrderOf, Part } from "../../../state/data/records.ts";
import { idOf } from "../../../test/fixtures/cluster.ts";
import { need } from "../../../test/needs/need.ts";
import { debianProgram } from "../../../test/needs/newer.ts";
import { pathOf } from "../../../test/needs/programs.ts";
import { downloadData, uploadData } from "./data-snapshot.ts";
import { listSnapshots, openOrCreate, snapshotsToRestore } from "./repository.ts";
import { type Access, isResticBefore, restic } from "./restic.ts";
import { keepUp, type Upkeep } from "./upkeep.ts";

const KEEP = { last: 1, daily: 0, weekly: 0, monthly: 0 };
const TARGET = {
  name: "far",
  repository: "",
  everyMs: null,
  keep: KEEP,
  lineage: { cluster: "-c", ancestors: [] },
};
const ORDER = { id: "1", operation: "op", parts: [], target: TARGET } as const;
const FILL = String.raw`mkdir inner; echo 1 >inner/file; touch -d @5 inner/file; ln inner/file twin
  truncate -s 20M sparse; ln -s .. outside; echo odd >"$(printf 'a\n\377')"
  chown 7:8 . twin; chmod 750 .; setfattr -n user.note -v kept twin`;
const DESCRIBE = String.raw`find . -printf '%p %y %m %U:%G %n %T@ %l\n' | sort
  getfattr -d twin; cksum twin sparse; find . -name sparse -printf '%b\n'`;
const LEAVE_LOCK = `rm -f input; mkfifo input
  RESTIC_PASSWORD=p "$1" backup --no-cache --repo repository --stdin <>input &
  until ls repository/locks | grep -qxE '[0-9a-f]{64}'; do kill -0 $!; sleep 0.1; done
  kill -9 $!; wait`;

let [folder, program] = ["", ""];
let access: Access;

function sh(cwd: string, script: string): Promise<string> {
  return outputOf("sh", ["-ec", script], { cwd });
}

function placeOn(node: string, path: string = "/data"): Place {
  const [live, store] = [join(folder, node, "live"), join(folder, node, "[st*re]/part")];
  return { part: { kind: "path", id: path, path }, name: path, live, anchor: live, store };
}

function captured(): string {
  return dataIn(captureFolder(placeOn("a")));
}

function upload(dateMs: number, more: Partial<OrderOf<"upload">> = {}): Promise<unknown> {
  const volumes = [{ name: "job:/data", slot: 1, job: "job", parts: [] }];
  return uploadData(
    access,
    [placeOn("a")],
    { ...ORDER, kind: "upload", volumes, dateMs, ...more },
    () => {},
  );
}

async function download(place: Place, cleared: readonly Part[] = []): Promise<string> {
  const { id } = present((await listSnapshots(access)).snapshots[0], "there is a snapshot");
  const host = { folder: join(folder, "node"), docker: () => null };
  await downloadData(
    access,
    { host, places: [place] },
    { ...ORDER, kind: "download", snapshot: id, cleared, stopping: [] },
    () => {},
  );
  return dataIn(incomingFolder(place));
}

function upkeep(more: Partial<OrderOf<"upload">["target"]> = {}): Promise<Upkeep> {
  return keepUp(access, { target: { ...TARGET, ...more }, dateMs: Date.now() }, () => {});
}

async function prune(): Promise<void> {
  const { failure } = await upkeep();
  if (failure !== undefined) throw new OrchError(failure);
}

/** Returns a prefix that gives restic's command to the script. */
function scriptWith(text: string): string {
  writeFileSync(join(folder, "script"), `cd ${folder}\n${text}`);
  return `sh ${folder}/script`;
}

/** restic never has a network here. */
function wrapRestic(prefix: string): void {
  const script = `#!/bin/sh\nexec unshare --net ${prefix} ${program} "$@"\n`;
  writeFileSync(join(folder, "restic"), script, { mode: 0o755 });
}

async function prepare(find: () => string | null): Promise<void> {
  need("namespaces", "restic", "setpriv", "setfattr");
  [program, folder] = [present(find(), "restic is there"), mkdtempSync(join(tmpdir(), "orch-r-"))];
  wrapRestic("");
  vi.stubEnv("PATH", `${folder}:${process.env["PATH"]}`);
  const [repository, cache] = [join(folder, "repository"), join(folder, "cache")];
  access = {
    repository,
    cache,
    credentials: { password: "p" },
    signal: new AbortController().signal,
  };
  await openOrCreate(access);
  mkdirSync(captured(), { recursive: true });
  writeFileSync(join(dirname(captured()), "seal"), "op");
  await sh(captured(), FILL);
}

function cleanUp(): void {
  vi.unstubAllEnvs();
  rmSync(folder, { recursive: true, force: true });
}

describe("on unlike machines", () => {
  beforeAll(() => prepare(() => debianProgram("restic", "sid")));
  afterAll(cleanUp);

  test("a restore handles no SELinux label if the source had no SELinux", async () => {
    await sh(captured(), "setfattr -n security.selinux -v u:r:t twin");
    await upload(1);
    const attributes = await sh(await download(placeOn("b")), "getfattr -m- twin");
    expect(attributes.trim().split("\n").slice(1)).toEqual(["user.note"]);
  });

  test("a new repository fits the oldest restic, and another is refused with a command", async () => {
    const refusal = { fault: { hint: expect.stringMatching(/0\.14 or later.*curl/) } };
    await expect(openOrCreate(access, ["old"])).rejects.toMatchObject(refusal);
    const fresh = { ...access, repository: join(folder, "fresh") };
    expect(await openOrCreate(fresh, ["old"])).toBe(true);
    program = debianProgram("restic", "bullseye");
    wrapRestic("");
    expect(await openOrCreate(fresh, ["old"])).toBe(false);
    await expect(openOrCreate(access)).rejects.toMatchObject(refusal);
  });
});

const RESTICS = [
  ["the machine's restic", () => pathOf("restic")],
  // It stands in for 0.12, which Debian does not have.
  ["Debian's oldest restic", () => debianProgram("restic", "bullseye")],
  ["Debian's newest restic", () => debianProgram("restic", "sid")],
] as const;

describe.each(RESTICS)("with %s", (_name, find) => {
  beforeAll(() => prepare(find));
  afterAll(cleanUp);

  test("data arrives unchanged elsewhere, also after a write that kept size and time", async () => {
    await upload(1);
    await sh(captured(), "echo 2 >twin; touch -d @5 twin");
    await upload(2);
    expect(await sh(await download(placeOn("b")), DESCRIBE)).toBe(await sh(captured(), DESCRIBE));
    expect(await sealOf(incomingFolder(placeOn("b")))).toBe("op");
  });

  test("a file can be taken from a saved folder, but not through a link", async () => {
    expect(await outputOf("cat", [await download(placeOn("b", "/data/inner/file"))])).toBe("2\n");
    await expect(download(placeOn("b", "/data/outside"))).rejects.toThrow("does not have");
    expect(await sealOf(incomingFolder(placeOn("b")))).toBeNull();
  });

  test("parts on one disk share a run of restic, unless one lies in another", async () => {
    const paths = ["/data/inner", "/data/sparse", "/data/inner/file"];
    const places = paths.map((path, index) => {
      const place = placeOn("c", path);
      return { ...place, store: `${place.store}${index}` };
    });
    const { id } = present((await listSnapshots(access)).snapshots[0], "there is a snapshot");
    const host = { folder: join(folder, "node"), docker: () => null };
    const order = { ...ORDER, kind: "download", snapshot: id, cleared: [], stopping: [] } as const;
    wrapRestic(scriptWith('echo "$2" >>calls; exec "$@"'));
    await downloadData(access, { host, places }, order, () => {}).finally(() => wrapRestic(""));
    const look = 'cd "[st*re]"; cat part0/*/data/file part2/*/data; stat -c %s part1/*/data';
    expect(await sh(join(folder, "c"), look)).toBe(`2\n2\n${20 * 2 ** 20}\n`);
    const runs = (await isResticBefore(access, "0.15")) ? "3\n" : "2\n";
    expect(await sh(folder, "grep -c restore calls")).toBe(runs);
  });

  test("a sparse file returns to a disk that is shorter, or the failure names restic", async () => {
    await sh(folder, "mkdir small; mount -t tmpfs -o size=8M tmpfs small");
    onTestFinished(async () => {
      await sh(folder, "umount small");
    });
    // The reserve of a real disk lasts until the node has noticed it.
    wrapRestic(scriptWith('"$@" || exit; [ $(stat -f -c %a small) -gt 0 ] || exec sleep 60'));
    const outcome = await download(placeOn("small")).then(
      (data) => sh(data, "stat -c %s sparse"),
      (error: unknown) => faultOf(error).hint,
    );
    wrapRestic("");
    const isOld = await isResticBefore(access, "0.15");
    expect(outcome).toMatch(isOld ? /holes.*restic 0\.15 or later/ : String(20 * 2 ** 20));
  });

  test("a download fails if the install could not follow it", async () => {
    mkdirSync(join(folder, "node/runtime"), { recursive: true });
    const cleared = [{ kind: "path", id: "own", path: join(folder, "node") }] as const;
    await expect(download(placeOn("b"), cleared)).rejects.toThrow("the node itself needs");
  });

  test("an incomplete snapshot does not count, and is pruned despite a stale lock", async () => {
    await sh(captured(), "chmod 755 .; echo 3 >locked; chmod 0 locked");
    wrapRestic("setpriv --bounding-set=-dac_override,-dac_read_search");
    await expect(upload(3)).rejects.toThrow("locked");
    wrapRestic("");
    await upload(4);
    expect(await listSnapshots(access)).toMatchObject({
      snapshots: [{ dateMs: 4 }, { dateMs: 2 }, {}],
      remains: [{}],
    });
    wrapRestic(scriptWith(LEAVE_LOCK));
    await restic(access, []);
    wrapRestic("");
    await prune();
    expect(await listSnapshots(access)).toMatchObject({ snapshots: [{ dateMs: 4 }], remains: [] });
  });

  // The pid of a lock says nothing about another machine, so a dead restic stands for a live one.
  test.each(["a user", "a node"])(
    "the fresh lock of %s on another machine with this name stays",
    async (who) => {
      if (who === "a node") {
        wrapRestic(scriptWith(LEAVE_LOCK));
        const code = `const [file, access] = JSON.parse(process.argv[1]);
        await (await import(file)).restic({ ...access, signal: new AbortController().signal }, []);`;
        const given = JSON.stringify([join(import.meta.dirname, "restic.ts"), access]);
        const boot = `cat /proc/sys/kernel/random/uuid >boot
        mount --bind boot /proc/sys/kernel/random/boot_id; exec "$@"`;
        const words = ["--mount", "sh", "-ec", boot, "sh", process.execPath, "-e", code, given];
        await outputOf("unshare", words, { cwd: folder });
        wrapRestic("");
      } else await sh(folder, `${scriptWith(LEAVE_LOCK)} ${program}`);
      await restic(access, ["unlock"]);
      expect(await restic(access, ["list", "locks", "--no-lock"])).toHaveLength(1);
      await restic(access, ["unlock", "--remove-all"]);
    },
  );

  test("no half of a backup is pruned because the other is unreadable or lost", async () => {
    const { id, receipt } = present((await listSnapshots(access)).snapshots[0], "there is one");
    for (const file of [id, receipt]) {
      // Only the listing meets the fault, so restic itself would prune.
      const script = `[ "$2" = snapshots ] || exec "$@"
        rm -r cache/*/snapshots; cp repository/snapshots/${file} good; : >repository/snapshots/${file}
        "$@"; code=$?; cp good repository/snapshots/${file}; exit $code`;
      wrapRestic(scriptWith(script));
      await expect(prune()).rejects.toThrow(`Cannot read snapshots/${file}`);
      wrapRestic("");
      await sh(folder, `rm repository/snapshots/${file}`);
      await prune();
      await sh(folder, `cp good repository/snapshots/${file}`);
    }
    expect(await listSnapshots(access)).toMatchObject({ snapshots: [{ id, receipt }] });
  });

  test("a damaged snapshot is named, and the others are restored only by choice", async () => {
    const file = `snapshots/${"0".repeat(64)}`;
    await sh(folder, `seq 100 >repository/${file}`);
    const damage = expect.stringContaining(`Cannot read ${file}`);
    await expect(upload(5)).rejects.toMatchObject({
      fault: { message: damage, details: { damage } },
    });
    const listing = await listSnapshots(access);
    expect(() => snapshotsToRestore(listing, undefined)).toThrow(`Cannot read ${file}`);
    expect(snapshotsToRestore(listing, 5)).toMatchObject([{ dateMs: 4 }]);
    expect(await sh(await download(placeOn("b")), "cat locked")).toBe("3\n");
    await sh(folder, `rm repository/${file}`);
  });

  test("a wrong password, missing keys and an S3 server that is down have their codes", async () => {
    const wrong = openOrCreate({ ...access, credentials: { password: "other" } });
    await expect(wrong).rejects.toMatchObject({ fault: { code: "unauthorized" } });
    const inS3 = { ...access, repository: "s3:http://127.0.0.1:9000/bucket" };
    await expect(restic(inS3, ["version"])).rejects.toThrow("needs keys");
    const credentials = { password: "p", s3: { keyId: "some-id", secretKey: "some-key" } };
    await expect(restic({ ...inS3, credentials }, ["cat", "config"])).rejects.toMatchObject({
      fault: { code: "unreachable" },
    });
  });

  test("damage is reported, and a restic that hangs is given up", async () => {
    await sh(folder, "rm checked-* repository/index/*");
    await expect(prune()).rejects.toThrow("checking and pruning have failed");
    await sh(folder, "mkfifo never");
    const words = ["cat", "config", `--password-file=${folder}/never`];
    await expect(restic(access, words, { stallMs: 1 })).rejects.toThrow("no progress");
  });
});

const DAMAGED = { details: { damage: expect.any(String) } };
const LARGEST = "$(ls -S repository/data/*/* | head -n1)";

function writer(...own: readonly string[]): Pick<OrderOf<"upload">, "target"> {
  return { target: { ...TARGET, rounds: { own, foreign: [], accepted: [] } } };
}

/** Does what the hint says, with a restic that is new enough. */
function repair(script: string): Promise<string> {
  const command = `${debianProgram("restic", "sid")} --no-cache --repo repository`;
  return sh(folder, `export RESTIC_PASSWORD=p; restic() { ${command} "$@"; }\n${script}`);
}

describe.each(RESTICS)("a repository in trouble, with %s", (_name, find) => {
  const damage = "known";
  beforeAll(async () => {
    await prepare(find);
    await sh(captured(), "head -c 3M /dev/urandom >large");
  });
  afterAll(cleanUp);

  test("a missing file is found at once, stops all pruning, and is stored again", async () => {
    await upload(1);
    await prune();
    await sh(folder, `rm ${LARGEST}`);
    await upload(2);
    expect(await upkeep()).toEqual({ rounds: [], failure: expect.objectContaining(DAMAGED) });
    expect((await listSnapshots(access)).snapshots).toHaveLength(2);
    await repair("restic repair index");
    await expect(download(placeOn("b"))).rejects.toMatchObject({ fault: DAMAGED });
    await upload(3, { target: { ...TARGET, damage } });
    expect(await upkeep({ damage })).toEqual({ rounds: [], isSound: true });
    expect(await sh(await download(placeOn("b")), "cksum large")).toBe(
      await sh(captured(), "cksum large"),
    );
  });

  test("a bad file fails the check until it is repaired, also if no node has its data", async () => {
    await sh(folder, `f=${LARGEST}; chmod u+w $f; seq 999 | dd of=$f bs=1 seek=999 conv=notrunc`);
    await expect(download(placeOn("b"))).rejects.toMatchObject({ fault: DAMAGED });
    expect((await upkeep({ damage })).failure).toMatchObject(DAMAGED);
    await repair(`restic check --read-data 2>&1 | grep '^restic repair packs' >advice
      . ./advice; restic repair index; restic repair snapshots --forget`);
    await sh(captured(), "rm large");
    await upload(4, { target: { ...TARGET, damage } });
    expect(await upkeep({ damage })).toEqual({ rounds: [], isSound: true });
    expect(await listSnapshots(access)).toMatchObject({ snapshots: [{ dateMs: 4 }] });
  });

  test("a clone's snapshots are listed and stay, also those without a receipt", async () => {
    const provenance = { parentMs: null, writer: idOf("a"), version: 7, hasWorked: true };
    await upload(5, writer("b"));
    const { receipt } = present((await listSnapshots(access)).snapshots[0], "there is one");
    await sh(folder, `rm repository/snapshots/${receipt}`);
    await upload(6, { ...writer("b", "c"), provenance });
    await upload(7, writer("a"));
    expect((await upkeep(writer("a").target)).rounds).toEqual(["b", "c", "a"]);
    expect(await listSnapshots(access)).toMatchObject({
      snapshots: [{ round: "a" }, { round: "c", provenance }, { dateMs: 4 }],
      remains: [{ round: "b" }],
    });
  });
});

describe("a check that cannot be made", () => {
  beforeAll(() => prepare(() => pathOf("restic")));
  afterAll(cleanUp);

  test.each([
    "Load(<data/1db853b762>, 0, 0) returned error, retrying after 1s: 503 Service Unavailable",
    "Load(<data/1db853b762>, 0, 0) failed: read tcp: connection reset by peer",
  ])("is no damage: %s", async (line) => {
    const said = `${line}\nFatal: repository contains errors`;
    wrapRestic(scriptWith(`[ "$2" = check ] || exec "$@"; echo '${said}' >&2; exit 1`));
    const { failure, isSound } = await upkeep();
    expect([failure?.details, isSound]).toEqual([{}, undefined]);
  });
});
