import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { Order } from "../../../../test/fixtures/firewall-process.ts";
import { allRows } from "../../../../test/fixtures/named-rows.ts";
import { PEER_RANGE as range, peerAt } from "../../../../test/fixtures/peer-rows.ts";
import { need } from "../../../../test/needs/need.ts";
import { PROGRAM_PATH, run } from "../command.ts";
import { kernelNames } from "../site.ts";

const PROCESS = join(import.meta.dirname, "../../../../test/fixtures/firewall-process.ts");

/** Like nft 1.1.4, lists the number of elements of a set. Here it differs in each listing. */
const COUNTING_NFT = `#!/bin/sh
  PATH=\${PATH#*:}
  [ "$1" = --terse ] || exec nft "$@"
  listing=$(nft "$@") && echo "$listing" | sed -E "s/^\\s*size [0-9]+$/&\\t# count $$/"`;

test("a changed number of elements needs no repair, but a changed rule does", async () => {
  need("nat", "nft");
  const folder = mkdtempSync(join(tmpdir(), "orch-nft-"));
  writeFileSync(join(folder, "nft"), COUNTING_NFT, { mode: 0o755 });
  const child = spawn("unshare", ["--net", process.execPath, PROCESS], {
    env: { PATH: `${folder}:${PROGRAM_PATH}` },
    stdio: ["ignore", "ignore", "inherit", "ipc"],
  });
  onTestFinished(() => {
    child.kill("SIGKILL");
    rmSync(folder, { recursive: true });
  });
  const order = async (what: Order): Promise<unknown> => {
    child.send(what);
    const answers: unknown[] = await once(child, "message");
    return answers[0];
  };
  const { node, subnet } = peerAt(0);
  const site = { node, tag: "0123abcd", folder, range, subnet, publish: null };
  expect(await order({ site, rows: { ...allRows([]), range } })).toBeNull();
  expect(await order("repair")).toBeNull();
  const change = `flush chain inet ${kernelNames(site.tag).table} refuse`;
  await run("nsenter", [`--net=/proc/${child.pid}/ns/net`, "nft", change]);
  expect(await order("repair")).toContain("nftables");
});
