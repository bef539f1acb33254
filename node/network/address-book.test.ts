import { describe, expect, it } from "vitest";
import { AddressBook, betterThan, guessesFrom } from "./address-book.ts";

const at = (host: string, port = 7400): string =>
  `/${host.includes(":") ? "ip6" : "ip4"}/${host}/tcp/${port}`;
const [PUBLIC, PRIVATE] = [at("203.0.113.1"), at("10.0.0.1")];

describe("an address that has worked", () => {
  it("is dialled first, whatever the list says, and also after a restart", () => {
    const book = new AddressBook([]);
    expect(book.worked("a", `${PUBLIC}/p2p/a`)).toBe(true);
    expect(book.worked("a", PUBLIC)).toBe(false);
    const restarted = new AddressBook(book.entries);
    expect(restarted.toDial("a", [PRIVATE])).toEqual([PUBLIC, PRIVATE]);
    expect(restarted.toDial("b", [PRIVATE])).toEqual([PRIVATE]);
  });

  it("comes after the listed ones once another has worked, and is forgotten in the end", () => {
    const book = new AddressBook([]);
    const moves = [1, 2, 3, 4, 5].map((port) => at("203.0.113.1", port));
    for (const address of moves) book.worked("a", address);
    expect(book.toDial("a", [PRIVATE])).toEqual([moves[4], PRIVATE, moves[3], moves[2], moves[1]]);
  });

  it("is kept for a limited number of members", () => {
    const book = new AddressBook([]);
    for (let peer = 0; peer < 2_000; peer++) book.worked(String(peer), PUBLIC);
    expect(book.entries).toHaveLength(1_024);
    expect(book.toDial("1999", [])).toEqual([PUBLIC]);
  });
});

describe("the guesses from the source of a connection", () => {
  const source = at("203.0.113.1", 51_234);

  it("have the port on which the member listens, after one that is known to be forwarded", () => {
    expect(guessesFrom(source, [at("127.0.0.1"), PRIVATE])).toEqual([PUBLIC]);
    const forwarded = at("203.0.113.1", 17_400);
    expect(guessesFrom(source, [PRIVATE], [at("10.9.9.9", 1), forwarded])).toEqual([
      forwarded,
      PUBLIC,
    ]);
  });

  it.each([at("10.0.0.1", 51_234), at("127.0.0.1", 51_234), ""])("are none for %j", (other) => {
    expect(guessesFrom(other, [PRIVATE])).toEqual([]);
  });
});

describe("a better address", () => {
  const near = [PRIVATE, at("172.31.0.1"), at("192.168.0.1"), at("100.64.0.1"), at("fd00::1")];
  const known = [PUBLIC, at("172.32.0.1"), at("2001:db8::1"), at("127.0.0.1"), ...near];

  it.each([PUBLIC, "/dns/first.example/tcp/7400"])("than %s is a private one", (used) => {
    expect(betterThan(used, known)).toEqual(near);
  });

  it.each([...near, at("127.0.0.2")])("than %s does not exist", (used) => {
    expect(betterThan(used, known)).toEqual([]);
  });
});
