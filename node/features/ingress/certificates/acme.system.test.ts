import { once } from "node:events";
import { createServer as createProxy } from "node:http";
import { createServer } from "node:https";
import { connect } from "node:net";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { faultOf } from "../../../../lib/errors.ts";
import { requireDirectory } from "./acme.ts";
import { newLeaf, newRoot } from "./signing.ts";

test("a directory that is untrusted, no ACME, silent or unreachable is refused, and HTTPS_PROXY counts", async () => {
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
  const tunnels: unknown[] = [];
  const proxy = createProxy().on("connect", ({ url }, socket) => {
    tunnels.push(url);
    const open = (): void => {
      socket.write("HTTP/1.1 200 OK\r\n\r\n");
      socket.pipe(connect(Number(new URL(base).port), "127.0.0.1")).pipe(socket);
    };
    // The first tunnel takes longer than an idle connection may last.
    setTimeout(open, tunnels.length === 1 ? 2_500 : 0);
  });
  onTestFinished(() => void proxy.close());
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const { port } = z.object({ port: z.int() }).parse(proxy.address());
  for (const scheme of ["http://", ""]) {
    vi.stubEnv("https_proxy", `${scheme}127.0.0.1:${port}`).stubEnv("no_proxy", "other.test");
    expect(await said("/directory").finally(() => vi.unstubAllEnvs())).toBe("usable");
  }
  expect(tunnels).toEqual([new URL(base).host, new URL(base).host]);
  stop();
  expect(await said("/directory")).toContain("cannot be reached");
});
