import { once } from "node:events";
import { createServer } from "node:https";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { faultOf } from "../../../../lib/errors.ts";
import { requireDirectory } from "./acme.ts";
import { newLeaf, newRoot } from "./signing.ts";

test("a directory that is untrusted, no ACME, silent or unreachable is refused", async () => {
  const authority = await newRoot(Date.now());
  const { key, chain } = await newLeaf(authority, "localhost", Date.now());
  const server = createServer({ key, cert: chain }, ({ url }, response) => {
    const links = { newNonce: base, newAccount: base, newOrder: base };
    if (url !== "/silent") response.end(url === "/directory" ? JSON.stringify(links) : "<html>");
  });
  const stop = (): void => server.close().closeAllConnections();
  onTestFinished(stop);
  await once(server.listen(0, "127.0.0.1"), "listening");
  const base = `https://localhost:${z.object({ port: z.int() }).parse(server.address()).port}`;
  const said = (path: string, root: string | null = authority.chain, limitMs = 10_000) =>
    requireDirectory({ kind: "acme", url: base + path, email: null, root }, limitMs).then(
      () => "usable",
      (error: unknown) => `${faultOf(error).message}. ${faultOf(error).hint}`,
    );
  expect(await said("/directory")).toBe("usable");
  const untrusted = await said("/directory", null);
  expect(untrusted).toMatch(/nothing was changed.*certificate.*--acme-root/);
  expect(untrusted).not.toContain("Node.js");
  expect(await said("/")).toMatch(/not valid ACME.*--acme-url/);
  expect(await said("/silent", authority.chain, 100)).toContain("no answer in 1 s");
  stop();
  expect(await said("/directory")).toContain("cannot be reached");
});
