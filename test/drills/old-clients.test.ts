import { expect, test } from "vitest";
import { releaseFolder } from "../fixtures/releases.ts";
import { releases } from "../releases/recorded.ts";
import { recordedSurface } from "../releases/surface-list.ts";
import { CHECKOUT, tour } from "../releases/surface-tour.ts";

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
    const builds = { cliBuild: await releaseFolder(commit), nodeBuild: CHECKOUT };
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
    const release = await releaseFolder(commit);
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
    const builds = { cliBuild: CHECKOUT, nodeBuild: await releaseFolder(commit) };
    const { failures } = await tour({ ...builds, commands: commandsOf(commit), json: false });
    expect(failures).toEqual({});
  },
);
