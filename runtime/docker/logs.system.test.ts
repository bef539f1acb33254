import { once } from "node:events";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { connect } from "./client.ts";
import { demultiplex, outputOf } from "./logs.ts";

test.each([true, false])("output is passed on before its end, with follow %s", async (follow) => {
  const path = join(tmpdir(), `orch-logs-${process.pid}.sock`);
  await using server = createServer(({ url = "" }, response) => {
    if (url.includes("/logs")) response.write("first\n");
    else response.end(JSON.stringify({ Config: { Tty: true } }));
  });
  await once(server.listen(path), "listening");
  const over = new AbortController();
  const container = connect({ kind: "socket", path }).getContainer("c");
  try {
    const lines = demultiplex(await outputOf(container, { follow, abortSignal: over.signal }));
    expect((await lines.next()).value).toMatchObject({ text: "first" });
  } finally {
    over.abort();
  }
});
