import type { CommandContext } from "../../context.ts";
import { note, print, printJson } from "../../output/output.ts";

/** `orch task inspect|stop|restart TASK` */
export async function taskVerb(
  { client, json, quiet }: CommandContext,
  verb: "inspect" | "stop" | "restart",
  name: string,
  recreate = false,
): Promise<void> {
  // The write names the task by its id. Otherwise a repetition could hit the next task of the slot.
  const task = await client.get("/v1/tasks/{id}", { id: name });
  if (verb === "inspect") return quiet ? print(task.id) : printJson(task);
  // A node of the previous release refuses the option. Only a container has files to keep.
  const mayKeep = verb === "restart" && !recreate && task.image !== null;
  const keeps = mayKeep && (await client.get("/v1/cluster")).log.featureLevel >= 5;
  const written = keeps
    ? await client.write("POST /v1/tasks/{id}/restart", {
        id: task.id,
        body: { keepContainer: true },
      })
    : await client.write(`POST /v1/tasks/{id}/${verb}`, { id: task.id });
  if (json) return printJson(written);
  if (quiet) return print(task.id);
  const stopped = written.changed ? "is stopping" : "was already stopped";
  note(`Task ${task.id} (${task.slot}) ${verb === "stop" ? stopped : "is restarting"}.`);
}
