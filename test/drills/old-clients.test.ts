import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { installedRelease } from "../fixtures/releases.ts";
import { releases } from "../releases/recorded.ts";
import { recordedSurface } from "../releases/surface-list.ts";
import { CHECKOUT, Lab, tour } from "../releases/surface-tour.ts";

/** The commands of the released builds and of this one, against each other's nodes. */

const TOUR_MS = 600_000;
/** The nodes of this release share a cluster with no later ones, so no later CLI meets them. */
const FIRST = "2bb5158";

function commandsOf(commit: string): readonly string[] {
  return recordedSurface(commit).subjects("command");
}

test("--json prints the fields of all releases", { timeout: TOUR_MS }, async () => {
  const commands = releases().flatMap(commandsOf);
  const seen = await tour({ cliBuild: CHECKOUT, nodeBuild: CHECKOUT, commands, json: true });
  expect(seen.failures).toEqual({});
  const lost = releases().flatMap((each) => recordedSurface(each).lostIn(seen.fields, ["json"]));
  expect(lost).toEqual([]);
});

test.each(releases())(
  "the commands of %s work with this build's nodes",
  { timeout: TOUR_MS },
  async (commit) => {
    const builds = { cliBuild: await installedRelease(commit), nodeBuild: CHECKOUT };
    const { failures, backup } = await tour({
      ...builds,
      commands: commandsOf(commit),
      json: false,
    });
    expect(failures).toEqual({});
    // The second command fails unless the job is there.
    const restore = { commands: ["orch cluster restore", "orch stop"], json: false, backup };
    for (const cliBuild of [builds.cliBuild, CHECKOUT])
      expect((await tour({ ...restore, cliBuild, nodeBuild: CHECKOUT })).failures).toEqual({});
  },
);

test.each(releases())(
  "the CLI of %s restores a backup of its own nodes to this build's nodes",
  { timeout: TOUR_MS },
  async (commit) => {
    const release = await installedRelease(commit);
    const cli = { cliBuild: release, json: false };
    const writes = ["orch run", "orch config set", "orch cluster backup"];
    const { backup } = await tour({ ...cli, nodeBuild: release, commands: writes });
    // The second command fails unless the job is there.
    const commands = ["orch cluster restore", "orch stop"];
    const { failures } = await tour({ ...cli, nodeBuild: CHECKOUT, commands, backup });
    expect(failures).toEqual({});
  },
);

test.each(releases().filter((commit) => commit !== FIRST))(
  "this build's commands work with the nodes of %s",
  { timeout: TOUR_MS },
  async (commit) => {
    const builds = { cliBuild: CHECKOUT, nodeBuild: await installedRelease(commit) };
    const { failures } = await tour({ ...builds, commands: commandsOf(commit), json: false });
    expect(failures).toEqual({});
  },
);

test.for(["CLI", "nodes"])(
  "deployments end rightly with the %s of 75d1a11",
  { timeout: TOUR_MS },
  async (older) => {
    const [release, lab] = [await installedRelease("75d1a11"), new Lab()];
    onTestFinished(() => lab.close());
    await lab.startCluster(older === "nodes" ? release : CHECKOUT);
    const deploy = async (name: string, script: string): Promise<number | null> => {
      const web = { command: ["sh", "-c", script], stop_grace_period: "1s" };
      writeFileSync(join(lab.folder, "compose.yaml"), JSON.stringify({ name, services: { web } }));
      const words = ["run", "--env-file", "variables"];
      return (await lab.run(older === "CLI" ? release : CHECKOUT, words)).code;
    };
    const status = async (): Promise<unknown> => {
      const { code, stdout } = await lab.run(CHECKOUT, ["status", "--quiet"]);
      return [code, ...(stdout.match(/^\S+/gm) ?? [])];
    };
    writeFileSync(join(lab.folder, "variables"), "STAGE=live");
    expect([await deploy("shop", "exec sleep 300"), await status()]).toEqual([0, [0]]);
    expect([await deploy("shop", "exit 1"), await status()]).toEqual([
      1,
      [1, "update-rolled-back"],
    ]);
    expect([await deploy("shop", "exec sleep 301"), await status()]).toEqual([0, [0]]);
    expect([await deploy("other", "exit 1"), await status()]).toEqual([1, [1, "keeps-failing"]]);
    // A released CLI checks the backup, so it must be able to read what this one has stored.
    await lab.run(CHECKOUT, ["run", "--env-file", "variables", "--no-wait"]);
    expect(await lab.run(release, ["cluster", "backup", "file"])).toMatchObject({ code: 0 });
  },
);
