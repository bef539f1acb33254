import { execFileSync } from "node:child_process";
import { once } from "node:events";
import {
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { WebSocketServer } from "ws";
import { encodeOutput } from "../../lib/channel.ts";
import { orch } from "../../test/fixtures/api.ts";
import { taskView } from "../../test/fixtures/views.ts";

/** The address of a node that answers each copy with an archive of these names in `folder`. */
async function serve(folder: string, names: readonly string[]): Promise<string> {
  const server = createServer((_request, response) => {
    response.writeHead(200, { "content-type": "application/json" });
    response.end(JSON.stringify(taskView({ state: "running" })));
  });
  const sockets = new WebSocketServer({ server });
  sockets.on("connection", (socket) => {
    socket.once("message", () => {
      const data = execFileSync("tar", ["-c", "-C", folder, "--", ...names]);
      socket.send(encodeOutput({ kind: "started", hasTerminal: false, file: "file" }));
      socket.send(encodeOutput({ kind: "stdout", data }));
      socket.send(encodeOutput({ kind: "exit", code: 0 }));
    });
  });
  const path = join(folder, "node.sock");
  server.listen(path);
  await once(server, "listening");
  onTestFinished(() => {
    server.closeAllConnections();
    server.close();
  });
  return `unix://${path}`;
}

function folders(): { readonly theirs: string; readonly mine: string } {
  const root = mkdtempSync(join(tmpdir(), "orch-cp-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const [theirs, mine] = [join(root, "theirs"), join(root, "mine")];
  for (const folder of [theirs, mine]) mkdirSync(folder);
  return { theirs, mine };
}

test("a hostile node cannot add files to the folder into which a user copies one", async () => {
  const { theirs, mine } = folders();
  for (const name of ["hosts", ".profile"]) writeFileSync(join(theirs, name), "theirs");
  writeFileSync(join(mine, ".profile"), "mine");
  const host = await serve(theirs, ["hosts", ".profile"]);
  const copy = ["cp", "hello.web.1:/etc/hosts", mine];
  // The second copy replaces the first one.
  for (const content of ["theirs", "newer"]) {
    writeFileSync(join(theirs, "hosts"), content);
    expect(await orch(copy, { ORCH_HOST: host })).toEqual({ code: 0, stdout: "", stderr: "" });
    expect(readdirSync(mine).toSorted()).toEqual([".profile", "hosts"]);
    expect(readFileSync(join(mine, "hosts"), "utf8")).toBe(content);
    expect(readFileSync(join(mine, ".profile"), "utf8")).toBe("mine");
  }
});

test("a copied folder goes into the one that has its name, and links stay links", async () => {
  const { theirs, mine } = folders();
  mkdirSync(join(theirs, "conf"));
  symlinkSync("gone", join(theirs, "conf/link"));
  mkdirSync(join(mine, "conf"));
  writeFileSync(join(mine, "conf/old"), "old");
  const host = await serve(theirs, ["conf"]);
  const done = await orch(["cp", "hello.web.1:/etc/conf/", mine], { ORCH_HOST: host });
  expect(done).toEqual({ code: 0, stdout: "", stderr: "" });
  expect(readdirSync(join(mine, "conf")).toSorted()).toEqual(["link", "old"]);
  expect(lstatSync(join(mine, "conf/link")).isSymbolicLink()).toBe(true);
});

test("a copy fails if the node sends something else", async () => {
  const { theirs, mine } = folders();
  writeFileSync(join(theirs, ".profile"), "theirs");
  const host = await serve(theirs, [".profile"]);
  const done = await orch(["cp", "hello.web.1:/etc/hosts", mine], { ORCH_HOST: host });
  expect(done).toMatchObject({ code: 1, stdout: "" });
  expect(done.stderr).toContain("did not send /etc/hosts");
  expect(readdirSync(mine)).toEqual([]);
});

test("a link that gets another name stays a link, even if it leads nowhere here", async () => {
  const { theirs, mine } = folders();
  symlinkSync("gone", join(theirs, "link"));
  const host = await serve(theirs, ["link"]);
  await orch(["cp", "hello.web.1:/link", join(mine, "new")], { ORCH_HOST: host });
  expect(lstatSync(join(mine, "new")).isSymbolicLink()).toBe(true);
});

test("a copy never replaces a device or a pipe, such as /dev/null", async () => {
  const { theirs, mine } = folders();
  writeFileSync(join(theirs, "hosts"), "theirs");
  const pipe = join(mine, "pipe");
  execFileSync("mkfifo", [pipe]);
  const host = await serve(theirs, ["hosts"]);
  const done = await orch(["cp", "hello.web.1:/etc/hosts", pipe], { ORCH_HOST: host });
  expect(done.stderr).toContain("neither a file nor a folder");
  expect(lstatSync(pipe).isFIFO()).toBe(true);
});
