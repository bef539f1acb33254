import { buildId, releaseNumber } from "../../runtime/installation.ts";

/** The version that a node reports: the release and the build, such as `0.2.0+abc1234`. */
export function orchVersion(): string {
  return `${releaseNumber()}+${buildId()}`;
}
