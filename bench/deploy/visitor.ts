import { get, type IncomingMessage } from "node:http";
import { text as textOf } from "node:stream/consumers";
import { pollUntil } from "../../io/waits.ts";

/* `visitor.ts TEXT COUNT URL...` prints when each of COUNT pages first has the text. */

const EVERY_MS = 50;
const ANSWER_MS = 1_000;
const LIMIT_MS = 600_000;
const [text = "", count, ...urls] = process.argv.slice(2);
let found = 0;

/** `fetch` would take a tenth of a core from the contenders. */
function hasText(url: string): Promise<boolean> {
  return new Promise((resolve) => {
    const read = (answer: IncomingMessage): void =>
      void textOf(answer).then(
        (page) => resolve(page.includes(text)),
        () => resolve(false),
      );
    const request = get(url, { agent: false, timeout: ANSWER_MS }, read);
    request.on("timeout", () => request.destroy()).on("error", () => resolve(false));
  });
}

process.stdout.write("ready\n");
await Promise.all(
  urls.map(async (url) => {
    if (!(await pollUntil(() => hasText(url), LIMIT_MS, EVERY_MS))) return;
    process.stdout.write(`${Date.now()}\n`);
    if (++found === Number(count)) process.exit();
  }),
);
