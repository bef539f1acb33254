import { hasRelativePaths } from "../../../state/apply/relative-paths.ts";
import { type NodeId, nodeId } from "../../../state/ids.ts";
import type { JobSpec } from "../../../state/spec.ts";
import type { Backend } from "../backend.ts";
import { bootId } from "../../../runtime/local/boot-id.ts";
import type { JobSubmission } from "./submission.ts";

/** Names this node as the caller if the job has relative paths and they are on this machine. */
export function callerOf(
  spec: JobSpec,
  submission: JobSubmission,
  backend: Pick<Backend, "local">,
): { readonly caller?: NodeId } {
  const isHere = hasRelativePaths(spec) && submission.bootId === bootId();
  return isHere ? { caller: nodeId(backend.local().id) } : {};
}
