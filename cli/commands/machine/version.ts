import { DATA_FORMAT } from "../../../lib/data-format.ts";
import { buildCommit, buildId, releaseNumber } from "../../../runtime/installation.ts";
import { FEATURE_LEVEL } from "../../../state/feature-level.ts";
import type { GlobalFlags } from "../../context.ts";
import { print, printJson } from "../../output/output.ts";

export function version(flags: GlobalFlags): void {
  const release = releaseNumber();
  if (flags.json) {
    printJson({
      version: release,
      node: process.version,
      build: buildId(),
      commit: buildCommit(),
      featureLevel: FEATURE_LEVEL,
      dataFormat: DATA_FORMAT,
    });
  } else if (flags.quiet) print(release);
  else {
    print(`orch ${release} (Node ${process.version})`);
    print(`Build ${buildId()}, feature level ${FEATURE_LEVEL}, data format ${DATA_FORMAT}`);
  }
}
