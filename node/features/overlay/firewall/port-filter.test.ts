import { expect, test } from "vitest";
import { PortFilter } from "./port-filter.ts";

const PORTS = [{ host: 80, protocol: "tcp" } as const];

/** A machine whose iptables lists `rules`, or fails while that is null. */
class Machine {
  rules: string | null = null;
  readonly writes: string[] = [];
  readonly lines: string[] = [];
  readonly filter = new PortFilter(
    "t",
    (line) => void this.lines.push(line),
    async (program, words, input) => {
      if (input !== undefined) this.writes.push(input);
      if (program !== "iptables" || words.includes("mangle")) return '{"nftables":[]}';
      return this.rules ?? Promise.reject(new Error("no memory"));
    },
  );

  async review(rules: string | null): Promise<PortFilter["facts"]> {
    this.rules = rules;
    await this.filter.review(() => PORTS, false);
    await this.filter.follow(() => PORTS);
    return this.filter.facts;
  }
}

test.each([null, "-P INPUT ACCEPT", "-P INPUT DROP"])(
  "without ufw or firewalld, the rules %j close nothing and are no problem",
  async (rules) => {
    const machine = new Machine();
    expect(await machine.review(rules)).toEqual({ isObeyed: true, barriers: [] });
    expect([machine.writes, machine.lines]).toEqual([[], []]);
  },
);

test("a firewall that cannot be read keeps its copy, and is reported once", async () => {
  const machine = new Machine();
  const facts = await machine.review("-P INPUT DROP\n-N ufw-user-input");
  expect(facts?.barriers[0]?.access).toBe("closed");
  for (let round = 0; round < 2; round++)
    expect(await machine.review(null)).toEqual({ ...facts, isObeyed: false });
  expect([machine.writes.length, machine.lines.length]).toEqual([1, 1]);
  expect(await machine.review("-P INPUT ACCEPT")).toEqual({ isObeyed: true, barriers: [] });
});
