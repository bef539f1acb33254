import type { JobView } from "../../contract/jobs/jobs.ts";
import { listInWords } from "../../lib/words.ts";

export const PERMISSIONS = ["outbound", "schedules", "backups"] as const;

const WORDS = {
  outbound: "connections to the outside",
  schedules: "schedules",
  backups: "backups",
};

/** Says in what an isolated job differs from its file. */
export function noteIsolation({ name, isolation }: JobView, write: (line: string) => void): void {
  if (isolation === undefined) return;
  const { of, purpose, denied } = isolation;
  write(
    purpose === "trial"
      ? `${name} is the trial of a restore.`
      : `${name} is ${isolation.isPreview ? "a preview" : "a clone"} of ${of}. It has its own data and networks, and no published ports.`,
  );
  if (denied.length > 0)
    write(
      `Its ${listInWords(denied.map((each) => WORDS[each]))} are off. To turn one on: orch job allow ${name} ${denied[0]}`,
    );
}
