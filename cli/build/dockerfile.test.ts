import { expect, test } from "vitest";
import { type Reads, readsOf } from "./dockerfile.ts";

function reads(text: string, target: string | null = null): Reads {
  return readsOf(text, new Map([["GIVEN", "7"]]), target);
}

test.each<[string, string[]]>([
  ["RUN make", []],
  ["copy --chown=1:1 ./a/ /b ../c /to/", ["a", "b", "c"]],
  ['COPY ["a", "b*", "/to/"]', ["a", "b*"]],
  ['COPY ["a b", "/to/"]', [""]],
  ["COPY a \\\r\n# note \\\n\n  b\\\nc /to/", ["a", "bc"]],
  ["# note \\\nADD a.tar /", ["a.tar"]],
  [String.raw`COPY ["a","/to\u002f"]`, [""]],
  ["ONBUILD COPY a /", ["a"]],
  ["onbuild RUN --mount=src=a,target=/a make", ["a"]],
  ["COPY $DIR /", [""]],
  ["COPY --from=other:1 a /", []],
  ["RUN --mount=target=/src make", [""]],
  ["RUN --network=none --mount=type=bind,src=a,target=/a --mount=type=cache,target=/c make", ["a"]],
  ["RUN <<END\nFROM scratch\nEND\nCOPY a /\nRUN <<END\nFROM scratch\nEND", ["a"]],
])("%j reads the paths %j", (steps, paths) => {
  expect(reads(`FROM scratch\n${steps}`)).toMatchObject({ paths, doubts: [] });
});

test("only the stages that the target needs count", () => {
  const text = `ARG GIVEN=1 NAME="db"
    FROM tools:1
    COPY zero /
    FROM --platform=$BUILDPLATFORM \${NAME}:$GIVEN AS Db
    COPY one /
    FROM db as web
    COPY --from=0 a /
    RUN --mount=from=more:2,target=/m make`;
  expect(reads(text, "db")).toEqual({ paths: ["one"], images: ["db:7"], doubts: [] });
  expect(reads(text)).toEqual({
    paths: ["one", "zero"],
    images: ["more:2", "db:7", "tools:1"],
    doubts: [],
  });
});

test("the steps that a stage leaves to later stages count, with what they name", () => {
  const text = `FROM scratch AS assets
    COPY one /
    FROM scratch AS base
    ONBUILD COPY --from=assets a /
    ONBUILD COPY --from=tools:1 a /
    FROM base`;
  expect(reads(text)).toEqual({ paths: ["one"], images: ["tools:1"], doubts: [] });
});

test("a quoted value of an ARG declares nothing", () => {
  const text = `ARG TAG=1\nARG A="x TAG=2 y" B='x TAG=3 y' C=x\\ TAG=4 NAME=db\nFROM $NAME:$TAG`;
  expect(reads(text).images).toEqual(["db:1"]);
});

test.each([
  "",
  "FROM base:$TARGETARCH",
  "# syntax=other/frontend:1\nFROM scratch",
  "# escape=`\nFROM scratch",
  "FROM scratch\nRUN echo \\\\\nCOPY a /",
  "FROM scratch\nADD https://example.com/a /",
  "FROM scratch\nADD git@example.com:a.git /",
  "FROM scratch\nADD $URL /",
  'FROM scratch\nADD ["a b","https://example.com/a","/"]',
  "FROM scratch\nONBUILD ADD https://example.com/a /",
  'FROM scratch\nRUN --mount="type=bind, src=a" make',
])("what %j reads is not certain", (text) => {
  expect(reads(text).doubts).not.toEqual([]);
});
