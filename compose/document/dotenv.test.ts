import { assert, constantFrom, array, property, string } from "fast-check";
import { expect, test } from "vitest";
import { parseEnvFile, parseRawEnvFile, withEnvFiles } from "./dotenv.ts";
import { ProblemList } from "./problem.ts";

const OUTER = { HOME: "/root", EMPTY: "" };

function read(text: string): {
  readonly values: Readonly<Record<string, string>>;
  readonly problems: readonly string[];
} {
  const reading = { problems: new ProblemList(), warnings: new ProblemList() };
  const found = parseEnvFile(text, "app.env", OUTER, reading);
  return {
    values: Object.fromEntries([...found].map(([name, { value }]) => [name, value])),
    problems: reading.problems
      .list()
      .map(({ line, column, message }) => `${String(line)}:${String(column)} ${message}`),
  };
}

// The expected values show how Docker Compose 2.26 parses an env_file.
test.each([
  ["A=1\nB = 2 \nC: 3\nexport D=4\n", { A: "1", B: "2", C: "3", D: "4" }],
  ["# note\n\n  A=1\n\tB=\n", { A: "1", B: "" }],
  ["A=a b # c\nB=a#b #c\nC= #b\n", { A: "a b", B: "a#b", C: "#b" }],
  ["A=\"a b\" # c\nB='x'#c\n", { A: "a b", B: "x" }],
  ['A="a\\nb\\t\\"c\\" \\\\ \\c"\n', { A: 'a\nb\t"c" \\ \\c' }],
  ["A='a\\nb \\' \\\\ $HOME'\n", { A: "a\\nb ' \\\\ $HOME" }],
  ['A="two\nlines"\nB=1\n', { A: "two\nlines", B: "1" }],
  [
    'A=$HOME ${HOME}x ${NO:-y} $$HOME\nB="$A \\$HOME"',
    { A: "/root /rootx y $HOME", B: "/root /rootx y $HOME $HOME" },
  ],
  ["HOST=h\nURL=https://${HOST}\n", { HOST: "h", URL: "https://h" }],
  ["A=1\nA=2\nB=$A\n", { A: "2", B: "2" }],
  ["HOME=x\nB=$HOME\n", { HOME: "x", B: "/root" }],
  ["HOME\nNONE\nEMPTY\n", { HOME: "/root", EMPTY: "" }],
  ["A=a\\nb $(x) $ `y`\n", { A: "a\\nb $(x) $ `y`" }],
  ["A==b\nB:=x\nC=d:e\na.b-c[0]=1\né=2\n", { A: "=b", B: "=x", C: "d:e", "a.b-c[0]": "1", é: "2" }],
  ['A="a" B=1\n', { A: "a", B: "1" }],
  ["\uFEFFA=1\r\nB=2\r\n", { A: "1", B: "2" }],
  ["A=1\nB", { A: "1" }],
])("%j has %j", (text, expected) => {
  expect(read(text)).toEqual({ values: expected, problems: [] });
});

test.each([
  ["A=1\nB C=1\n", '2:3 there is "C" in the name of a variable'],
  ["A/B=2", '1:2 there is "/" in the name of a variable'],
  ['A=1\nB=2\nC="x\n', "3:3 the quotes have no end"],
  ["A=1\n\nB=${A\n", "3:1 a ${ has no closing }"],
  ['K="two\nlines"\nB=${C?no c}', "3:1 the variable C is required: no c"],
])("%j is refused", (text, expected) => {
  expect(read(text).problems).toEqual([expected]);
});

test("later files win, and the variables of the shell win over all", () => {
  const reading = { problems: new ProblemList(), warnings: new ProblemList() };
  const files = ["A=1\nB=1\nHOME=x", "B=2\nC=$A$B"].map((text) => ({ name: "x", text }));
  expect(withEnvFiles(files, OUTER, reading)).toEqual({ ...OUTER, A: "1", B: "2", C: "11" });
});

test("in a raw file, everything after the first = is the value", () => {
  const reading = { problems: new ProblemList(), warnings: new ProblemList() };
  const found = parseRawEnvFile('# c\nA="x" # $HOME\n\nB= y \nHOME\nNONE\n', "x", OUTER, reading);
  expect([...found].map(([name, { value, at }]) => [name, value, at.line])).toEqual([
    ["A", '"x" # $HOME', 2],
    ["B", " y ", 4],
    ["HOME", "/root", 5],
  ]);
});

test("no text causes an exception", async () => {
  const pieces = array(constantFrom(..."A= \n\"'\\$#{}:-?x".split("")), { maxLength: 60 });
  await assert(property(pieces, (parts) => typeof read(parts.join("")).values === "object"));
  await assert(property(string(), (text) => typeof read(text).values === "object"));
});
