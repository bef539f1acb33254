import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { need } from "../../../../test/needs/need.ts";
import { newLeaf, newRoot } from "./signing.ts";

test.each(["shop.test", `${"a".repeat(63)}.shop.test`])(
  "curl and OpenSSL's strict mode accept the internal certificate of %s",
  async (domain) => {
    need("curl", "openssl");
    const cwd = mkdtempSync(join(tmpdir(), "orch-signing-"));
    onTestFinished(() => rmSync(cwd, { recursive: true }));
    const root = await newRoot(Date.now());
    const { key, chain } = await newLeaf(root, domain, Date.now());
    writeFileSync(join(cwd, "root"), root.chain);
    writeFileSync(join(cwd, "leaf"), chain);
    const server = createServer({ key, cert: chain }, (_, answer) => answer.end("hello"));
    onTestFinished(() => void server.close());
    await once(server.listen(join(cwd, "socket")), "listening");
    const run = async (program: string, words: string): Promise<string> =>
      (await promisify(execFile)(program, words.split(" "), { cwd })).stdout;

    const strict = "-x509_strict -check_ss_sig -auth_level 2 -purpose sslserver";
    expect(await run("openssl", `verify ${strict} -CAfile root leaf`)).toBe("leaf: OK\n");
    const curl = `-sS --noproxy * --unix-socket socket --cacert root https://${domain}/`;
    expect(await run("curl", curl)).toBe("hello");
  },
);
