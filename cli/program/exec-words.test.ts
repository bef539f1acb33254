import { expect, test } from "vitest";
import { separateExec } from "./exec-words.ts";
import { buildProgram } from "./program.ts";

test.each([
  ["exec web ls -t", "exec web -- ls -t"],
  ["exec web psql --host db --json", "exec web -- psql --host db --json"],
  ["exec -it -u root -e A=5 web sh", "exec -it -u root -e A=5 web -- sh"],
  ["exec -itu root web sh -c id", "exec -itu root web -- sh -c id"],
  ["exec -uroot web id -u", "exec -uroot web -- id -u"],
  ["--host unix:///x --json exec web exec -u", "--host unix:///x --json exec web -- exec -u"],
  ["exec --user=root web id", "exec --user=root web -- id"],
  ["task run -e A=1 app ls -t", "task run -e A=1 app -- ls -t"],
  ["task run app git log -- file", "task run app -- git log -- file"],
  // These need no change.
  ["task run app -e A=1 -T -- ls -t", "task run app -e A=1 -T -- ls -t"],
  ["task stop app.1 --json", "task stop app.1 --json"],
  ["run app.yaml --json", "run app.yaml --json"],
  ["exec web -- ls -t", "exec web -- ls -t"],
  ["exec -- web ls -t", "exec -- web ls -t"],
  ["exec web", "exec web"],
  ["exec --help", "exec --help"],
  ["exec", "exec"],
  ["ps exec -a", "ps exec -a"],
  ["logs -f exec", "logs -f exec"],
])("%s", (typed, separated) => {
  expect(separateExec(buildProgram(), typed.split(" ")).join(" ")).toBe(separated);
});
