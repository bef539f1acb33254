import { afterEach, beforeEach, expect, test } from "vitest";
import { ApiServer } from "../../../test/fixtures/api-server.ts";
import { BACKUP_KEY, SEALED } from "../../../test/fixtures/secrets.ts";
import { seal } from "../../../runtime/local/sealing.ts";
import { jobSpec, serviceSpec } from "../../../test/fixtures/cluster.ts";

const OCTETS = { "content-type": "application/octet-stream" };
const JSON_BODY = { "content-type": "application/json" };

let server: ApiServer;

beforeEach(async () => {
  server = await ApiServer.start();
});

afterEach(() => server.stop());

async function call(
  method: "GET" | "PUT" | "POST" | "DELETE",
  path: string,
  body: unknown = null,
): Promise<{ readonly status: number; readonly text: string }> {
  const isText = typeof body === "string" || body === null;
  const response = await server.pool.request({
    method,
    path,
    headers: isText ? OCTETS : JSON_BODY,
    body: isText ? body : JSON.stringify(body),
  });
  return { status: response.statusCode, text: await response.body.text() };
}

test("a secret is in no answer, and a backup has it only with a key", async () => {
  await call("PUT", "/v1/secrets/db", "hunter2");
  const own = { secrets: { db: { external: true }, own: { content: "hunter2" } } };
  const services = { a: { image: "b", secrets: ["db", "own"] } };
  const compose = JSON.stringify({ name: "safe", services, ...own });
  expect((await call("PUT", "/v1/jobs/-", { compose })).status).toBe(200);
  const paths = ["/v1/secrets", "/v1/secrets/db", "/v1/jobs/safe", "/v1/tasks", "/v1/configs"];
  const answers = await Promise.all(paths.map((path) => call("GET", path)));
  const secrets = { key: SEALED.key, salt: "s" };
  const plain = await call("POST", "/v1/cluster/backup", {});
  const sealed = await call("POST", "/v1/cluster/backup", { secrets });
  const text = [...answers, plain, sealed].map((reply) => reply.text).join("\n");
  expect(text).not.toMatch(/hunter2|aHVudGVyM/);
  expect(plain.text).not.toContain('"section":"secrets"');
  expect(sealed.text).toContain(seal(BACKUP_KEY, "db", new TextEncoder().encode("hunter2")));
  expect(sealed.text).toContain(seal(BACKUP_KEY, "safe/own", new TextEncoder().encode("hunter2")));
  const wrong = { ...SEALED, key: "A".repeat(43) };
  expect(await call("POST", "/v1/secrets/back/restore", wrong)).toMatchObject({
    status: 400,
    text: expect.stringContaining("another passphrase"),
  });
});

test("a login is in no answer, and no job can mount it", async () => {
  const login = { kind: "password", username: "ann", password: "hunter2" };
  expect((await call("PUT", "/v1/registries/r.io", login)).status).toBe(200);
  const answers = [
    await call("GET", "/v1/registries"),
    await call("GET", "/v1/secrets/registry:r.io"),
  ];
  for (const { text } of answers) {
    expect(text).toContain("r.io");
    expect(text).not.toContain("hunter2");
  }
  await call("PUT", "/v1/secrets/db", "x");
  const mount = async (name: string): Promise<number> => {
    const file = { kind: "secret", external: true, name, version: 0, isFolder: false } as const;
    const files = [{ ...file, target: "/s", uid: 0, gid: 0, mode: 0o444 }];
    return (await call("PUT", "/v1/jobs/j", { spec: jobSpec("j", serviceSpec("s", { files })) }))
      .status;
  };
  expect([await mount("db"), await mount("registry:r.io")]).toEqual([200, 400]);
  expect(
    (await call("PUT", "/v1/registries/r.io", { kind: "helper", helper: "a/../sh" })).status,
  ).toBe(400);
});

test("logins for repositories are restored, and a logout removes those of its registry", async () => {
  for (const name of ["registry:r.io/team/app", "registry:r.io:5000/app"]) {
    const data = seal(BACKUP_KEY, name, new Uint8Array(1));
    await call("POST", `/v1/secrets/${encodeURIComponent(name)}/restore`, { ...SEALED, data });
  }
  expect((await call("DELETE", "/v1/registries/r.io", {})).status).toBe(200);
  expect((await call("DELETE", "/v1/registries/r.io", {})).status).toBe(404);
  const { text } = await call("GET", "/v1/registries");
  expect(JSON.parse(text)).toMatchObject([{ name: "r.io:5000/app" }]);
});
