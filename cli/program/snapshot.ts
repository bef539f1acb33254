import type { Command } from "commander";
import type * as Snapshots from "../commands/volumes/snapshots.ts";
import { withContext, withTarget } from "../context.ts";

const JOB = ["[job]", "the job (default: this folder's job)"] as const;
const load = (): Promise<typeof Snapshots> => import("../commands/volumes/snapshots.ts");

/** Adds the flags of the commands that return data. */
export function addRestoreFlags(command: Command): Command {
  return command
    .option(
      "--volume <name>",
      "also return this volume, which other jobs use (repeatable)",
      (name: string, others: readonly string[] | undefined) => [...(others ?? []), name],
    )
    .option("--partial", "go on although some of the job's data would not return")
    .option("-y, --yes", "do not ask before writes are lost");
}

export function addSnapshot(program: Command): void {
  const snapshot = program
    .command("snapshot")
    .description("save and restore a job's data together with its version")
    .commandsGroup("Jobs:");
  snapshot
    .command("create")
    .description("take a snapshot on the nodes that have the data; pauses the services briefly")
    .argument(...JOB)
    .action(async (job: string | undefined, _flags: object, command: Command) => {
      await withTarget(command, job, "changes", (await load()).snapshotCreate);
    });
  snapshot
    .command("ls")
    .description("list the snapshots of a job")
    .argument(...JOB)
    .action(async (job: string | undefined, _flags: object, command: Command) => {
      await withTarget(command, job, "reads", (await load()).snapshotLs);
    });
  addRestoreFlags(snapshot.command("restore"))
    .description("return a job's data and version to a snapshot; says what is lost, and asks first")
    .argument("<job>", "the job")
    .argument("[id]", "the snapshot (default: the newest)")
    .option("--no-wait", "do not wait until the job runs")
    .action(
      async (
        job: string,
        id: string | undefined,
        flags: Snapshots.RestoreFlags,
        command: Command,
      ) => {
        const { snapshotRestore } = await load();
        await withContext(command, (context) => snapshotRestore(context, job, id, flags));
      },
    );
  snapshot
    .command("rm")
    .description("delete snapshots")
    .argument("<job>", "the job")
    .argument("<id...>", "the snapshots")
    .action(async (job: string, ids: string[], _flags: object, command: Command) => {
      const { snapshotRm } = await load();
      await withContext(command, (context) => snapshotRm(context, job, ids));
    });
}
