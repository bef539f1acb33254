import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { need } from "../../../test/needs/need.ts";
import { FILES } from "../systemd/upgrade-attempt.ts";

/** A machine that runs the version `old`, and still has a forgotten archive in /opt/orch itself. */
const MACHINE = `set -eu
for folder in /opt /usr/local/bin /var/lib; do mount -t tmpfs none $folder; done
mkdir -p ${FILES}
for root in /opt/orch /opt/orch/versions/old /opt/orch/versions/new; do
  mkdir -p $root/bin $root/libexec $root/dist/bundle
  touch $root/dist/bundle/cli.mjs
  printf '#!/bin/sh\\necho 0.2.0\\n' >$root/bin/orch
  chmod +x $root/bin/orch
done
ln -s /opt/orch/versions/old /opt/orch/current
/proc/self/fd/3 --input-type=module --eval "$1"
readlink /opt/orch/current`;

const STEPS = `const { METHODS } = await import("${import.meta.resolve("./methods.ts")}");
await METHODS.archive.keepOld("/opt/orch/versions/old");
await METHODS.archive.install("/opt/orch/versions/new");
await METHODS.archive.restore();`;

test("an archive goes back to the version that ran", async () => {
  need("namespaces");
  // The mounts may hide Node.js, so it is opened before them.
  const script = `exec 3<"$0"; ${MACHINE}`;
  const words = ["--mount", "sh", "-c", script, process.execPath, STEPS];
  const { stdout } = await promisify(execFile)("unshare", words);
  expect(stdout).toBe("/opt/orch/versions/old\n");
});
