import { CommanderError } from "commander";
import { expect, test } from "vitest";
import type { Fault } from "../../lib/errors.ts";
import { buildProgram } from "./program.ts";
import { usageFault } from "./usage-hint.ts";

async function refusal(line: string): Promise<Fault> {
  const program = buildProgram();
  const words = line.split(" ");
  try {
    await program.parseAsync(words, { from: "user" });
  } catch (error) {
    if (error instanceof CommanderError) return usageFault(program, words, error);
    throw error;
  }
  throw new Error(`orch ${line} is a valid command`);
}

test.each([
  ["pss", "Did you mean `orch ps`?"],
  ["lgos hello", "Did you mean `orch logs`?"],
  ["delete hello", "Did you mean `orch stop`?"],
  [
    "network create public",
    "You need not create a network. In the overlay, it exists as soon as a job names it, also with `external: true`. `docker network create -d overlay` works too, with DOCKER_HOST=unix:///run/orch/docker.sock.",
  ],
  ["top", "Did you mean `orch node ls`?"],
  ["set", "Did you mean `orch env set`, `orch config set` or `orch secret set`?"],
  ["frobnicate", "Run `orch --help` to see the commands and options."],
  ["node lss", "Did you mean `orch node ls`?"],
  ["job stop hello", "Did you mean `orch stop`?"],
  ["node remove w3", "Did you mean `orch node rm`?"],
  ["node delete w3", "Did you mean `orch node rm`?"],
  ["config remove c", "Did you mean `orch config rm`?"],
  ["node list", "Did you mean `orch node ls`?"],
  ["job list", "Did you mean `orch job ls`?"],
  ["config list", "Did you mean `orch config ls`?"],
  ["job remove hello", "Did you mean `orch job rm`?"],
  ["cluster list", "Run `orch cluster --help` to see the commands and options."],
  ["node frobnicate", "Run `orch node --help` to see the commands and options."],
  ["run --nmae x", "Did you mean `--name`?"],
  ["ps --jsno", "Did you mean `--json`?"],
  ["ps --frobnicate", "Run `orch ps --help` to see the arguments and options."],
  ["node drain", "Run `orch node drain --help` to see the arguments and options."],
  ["ps a b", "Run `orch ps --help` to see the arguments and options."],
])("orch %s is refused with a useful hint", async (line, hint) => {
  expect(await refusal(line)).toMatchObject({ code: "usage", hint });
});

test.each([
  ...["update hello"].flatMap((line) => [
    [line, "`orch run FILE` again"],
    [`job ${line}`, "`orch run FILE` again"],
  ]),
  ["rm hello", "`orch run FILE` again"],
  ["rm hello", "`orch job rm`, `orch volume rm`, `orch config rm` or `orch node rm`"],
  ["node update --availability drain n1", "`orch node drain`, `cordon`"],
  ["stack deploy -c shop.yml shop", "`orch run FILE --name JOB`"],
  ["stack ps shop", "A stack is called a job"],
  ["service update --image nginx:2 web", "`orch run FILE` again"],
  ["service create nginx", "`orch run --image IMAGE`"],
  ["node update n1", "`orch node drain`"],
])("orch %s does not exist, and the hint says what to do instead: %s", async (line, hint) => {
  expect((await refusal(line)).hint).toContain(hint);
});

test.each([
  ["run --image redis --network x -- redis-cli -h db", "Unknown option '--network'"],
  ["run --image redis redis-cli -h db", "needs -- before it"],
  ["ps --frobnicate --help", "Unknown option '--frobnicate'"],
  ["job ls -h -x", "Unknown option '-x'"],
  ["node --frobnicate -h", "Unknown option '--frobnicate'"],
  ["-h 10.0.0.1 ps", "Unknown command '10.0.0.1'"],
  ["job frobnicate --help", "Unknown command 'frobnicate'"],
])("orch %s is refused, although it has the option for help", async (line, message) => {
  expect((await refusal(line)).message).toContain(message);
});

test.each(Object.getOwnPropertyNames(Object.prototype))(
  "the word %s, which every object has as a key, is an unknown command like any other",
  async (word) => {
    const hint = "Run `orch --help` to see the commands and options.";
    expect(await refusal(word)).toMatchObject({ hint });
    const inGroup = "Run `orch node --help` to see the commands and options.";
    expect(await refusal(`node ${word}`)).toMatchObject({ hint: inGroup });
  },
);
