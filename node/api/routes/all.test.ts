import { expect, test } from "vitest";
import { ROUTE_RULES } from "../../core/access/routes.ts";
import { ROUTES } from "./all.ts";

const withRole = (role: string) => ROUTES.filter(({ id }) => ROUTE_RULES[id]?.role === role);

test("each route has a rule in node/core/access/routes.ts, and each rule has a route", () => {
  expect(Object.keys(ROUTE_RULES).toSorted()).toEqual(ROUTES.map(({ id }) => id).toSorted());
});

test("only open routes are for anyone, and the role view can only read and log out", () => {
  expect(withRole("anyone")).toEqual(ROUTES.filter(({ open }) => open));
  const changing = withRole("view").filter(
    ({ method, answer }) => method !== "GET" || answer.kind === "channel",
  );
  expect(changing.map(({ id }) => id)).toEqual(["endLogin"]);
});
