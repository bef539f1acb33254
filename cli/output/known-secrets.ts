import type { WriteView } from "../../contract/common.ts";
import { counted } from "../../lib/words.ts";
import { API_CA_SECRET } from "../../state/names.ts";

/** Says which secrets a node knew that is no longer trusted, and what to do about it. */
export function knownSecretsNotes(node: string, { knew }: WriteView): readonly string[] {
  if (knew === undefined) return [];
  const { holdsLog, secrets } = knew;
  const rotate = secrets.includes(API_CA_SECRET)
    ? "`orch key rotate` and `orch key rotate api-ca`"
    : "`orch key rotate`";
  const advice = `If you do not trust its machine, run ${rotate}`;
  if (secrets.length === 0) return [`${node} knew the keys of the cluster. ${advice}.`];
  const all = counted(secrets.length, "secret");
  return [
    holdsLog
      ? `${node} held the log, so it knew the keys of the cluster and ${all}:`
      : `${node} did not hold the log now, but as a full member it could read ${all}:`,
    ...secrets.map((name) => `  ${name}`),
    `${advice}, and then change what these secrets contain.`,
  ];
}
