import { expect, test } from "vitest";
import { cachedMs, lastWords, runWords, variablesOf } from "./lego-text.ts";

const DNS = { provider: "route53", secret: "dns", resolvers: [], zones: [] };
const HELP = ["AWS_REGION", "AWS_SECRET_ACCESS_KEY", "AWS_SHARED_CREDENTIALS_FILE"]
  .map((name) => `  - "${name}":  See "LD_PRELOAD"`)
  .join("\n");

test("the secret may have comments, quotes and the line ends of Windows, and stays text", () => {
  const text = "# ours\r\nexport AWS_REGION='eu'\r\n\r\nAWS_SECRET_ACCESS_KEY=$(id)=#\"\r\n";
  expect(variablesOf(text, HELP, DNS)).toEqual({
    AWS_REGION: "eu",
    AWS_SECRET_ACCESS_KEY: '$(id)=#"',
  });
});

test.each([
  "LD_PRELOAD=hunter2",
  "PATH=hunter2",
  "ROUTE53_TOKEN_FILE=hunter2",
  "LEGO_DEPLOY_HOOK=hunter2",
  "AWS_SHARED_CREDENTIALS_FILE=hunter2",
  "AWS_REGION=hunter2\0",
  "hunter2",
  "hunter2==",
])("the line %j is refused, and not quoted", (line) => {
  const read = (): unknown => variablesOf(`AWS_REGION=eu\n${line}`, HELP, DNS);
  expect(read).toThrow(/^Line 2 of the secret "dns" (?!.*hunter2)/);
});

test("lego's last error comes on one line, without the values of the secret", () => {
  const variables = {
    TOKEN: "a/b c+d",
    PAIRS: "a.test:hunter2",
    URL: "https://u:sesame@x",
    TTL: "4",
  };
  const log = [
    "2030/01/02 03:04:05 [INFO] acme: Preparing",
    "2030/01/02 03:04:06 Could not obtain certificates:",
    "\tGET /?t=a%2Fb+c%2Bd&p=hunter2: 403 \u001B[31ma/b c+d sesame.\n",
  ];
  expect(lastWords(log.join("\n"), variables)).toBe(
    "Could not obtain certificates: GET /?t=<TOKEN>&p=<PAIRS>: 403 <TOKEN> <URL>",
  );
});

test("the flags stand before the command until version 5", () => {
  const versions = ["dev", "4.35.2", "5.6.0", "v5.2.2+dev-release"];
  const firsts = versions.map((it) => runWords(`lego version ${it} linux/amd64`, ["-a"])[0]);
  expect(firsts).toEqual(["-a", "-a", "run", "run"]);
});

test("version 5 is told not to wait for recursive resolvers, like version 4", () => {
  expect(runWords("lego version 5.6.0", [])).toContain("--dns.propagation.disable-rns");
  expect(runWords("lego version 4.35.2", [])).toEqual(["run"]);
});

test("a record may be cached for a minute, unless the secret gives it a shorter life", () => {
  const all = [{}, { A_TTL: "5" }, { A_TTL: "3600" }, { A_TTL: "soon" }];
  expect(all.map((it) => cachedMs(it as Record<string, string>) / 1_000)).toEqual([60, 5, 60, 60]);
});
