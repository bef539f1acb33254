import type { TaskId } from "../state/ids.ts";
import type { Draft } from "./condition.ts";

/** A task that runs another image than its service has. See state/jobs/other-image.ts. */
export interface OtherImage {
  readonly service: string;
  readonly task: TaskId;
  readonly id: string;
}

export function otherImageDraft(job: string, { service, task, id }: OtherImage): Draft {
  return {
    code: "image-replaced",
    severity: "warning",
    summary: `${job}.${service} runs another image than its job has`,
    cause: `Another program, such as Watchtower, has given its container the image ${id.slice(0, 19)}. A service with data keeps that image, which other nodes may lack. Run \`orch run --pull\` to give the job the newest one`,
    task,
  };
}
