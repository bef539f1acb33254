import { expect, test } from "vitest";
import { HEADERS } from "../../contract/input.ts";
import { ownSender, stampHeaders } from "./stamp.ts";

test.for(["", "zoë@李", "a\u001B[2J\nb", "100%", "\uD800", `a${"😀".repeat(99)}`])(
  "the name %j does not make a node refuse the change",
  (sender) => {
    const header = stampHeaders({ sender })["orch-sender"];
    expect(header ?? "").toMatch(/^[!-~]*$/);
    expect(HEADERS["orch-sender"].safeParse(header).success).toBe(true);
  },
);

test.for(["a%1B[2Jb", "a%0Ab", "%E2%80%AEa", "%", "", "a".repeat(129)])(
  "a node refuses the sender %s",
  (header) => expect(HEADERS["orch-sender"].safeParse(header).success).toBe(false),
);

test("the sender is the person behind sudo or behind a run of CI", () => {
  expect(ownSender({ SUDO_USER: "ann" })).toMatch(/^ann@./);
  expect(ownSender({ GITHUB_ACTOR: "ann", GITHUB_RUN_ID: "7" })).toBe("ann (CI run 7)");
  expect(ownSender({ GITLAB_USER_LOGIN: "ann", CI_JOB_ID: "7" })).toBe("ann (CI job 7)");
});

test.for([["--name=a\n"], ["--only=web", `--file=${"a".repeat(500)}`]])(
  "flags that a node would refuse are left out together (%#)",
  (flags) => expect(stampHeaders({ flags })).toEqual({}),
);

test.for(['["--host=x"]', '"--name=a"', "[1]", "%"])("a node refuses the flags %s", (header) =>
  expect(HEADERS["orch-flags"].safeParse(header).success).toBe(false),
);
