import { expect, test } from "vitest";
import { showsTrigger, stepOf } from "./output.ts";

test.each([
  ["Step 2/4 : COPY a /", { text: "builds 2/4: COPY a /", fraction: 0.25 }],
  ["#7 [2/2] RUN make", { text: "builds 2/2: RUN make", fraction: 0.5 }],
  [
    "#9 [linux/arm64 web  3/10] RUN [ -e 1/2] x",
    { text: "builds 3/10: RUN [ -e 1/2] x", fraction: 0.2 },
  ],
  ["#4 transferring context: 12.5MB 0.3s", { text: "reads the context", doneBytes: 12_500_000 }],
  [
    "Sending build context to Docker daemon  2.048kB",
    { text: "reads the context", doneBytes: 2_048 },
  ],
  [
    "#5 sha256:ab 0B / 3.4MB 0.2s",
    { text: "pulls a base image", doneBytes: 0, totalBytes: 3_400_000 },
  ],
  ["#8 exporting to image", { text: "stores the image", fraction: 1 }],
  ["#1 [internal] load .dockerignore", null],
  ["#7 0.213 [1/2] what the step prints", null],
])("%s", (line, step) => {
  expect(stepOf(line)).toEqual(step);
});

test.each([
  ["# Executing 2 build triggers", true],
  ["#6 [web 2/3] ONBUILD COPY . /app", true],
  ["#6 [2/1] COPY . /app", true],
  ["#6 [10/10] COPY . /app", false],
  ["Step 2/4 : ONBUILD COPY . /app", false],
])("%s shows a step of a base image: %s", (line, expected) => {
  expect(showsTrigger(line)).toBe(expected);
});
