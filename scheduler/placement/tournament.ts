/** Stands for no player. */
const NOBODY = -1;

/**
 * A tournament tree, which knows the best of the players 0 to `size - 1`. After a change of one
 * player, only the matches on that player's way to the final are played again.
 */
export class Tournament {
  /** The winner of each match. Match 1 is the final, and match m follows 2m and 2m + 1. */
  readonly #winners: Int32Array;
  readonly #leaves: number;
  readonly #beats: (a: number, b: number) => boolean;

  constructor(size: number, beats: (a: number, b: number) => boolean) {
    let leaves = 1;
    while (leaves < size) leaves *= 2;
    this.#leaves = leaves;
    this.#winners = new Int32Array(2 * leaves).fill(NOBODY);
    this.#beats = beats;
  }

  get winner(): number {
    return this.#winners[1] ?? NOBODY;
  }

  /** Sets whether a player takes part. A replay must follow. */
  enter(player: number, takesPart: boolean): void {
    this.#winners[this.#leaves + player] = takesPart ? player : NOBODY;
  }

  /** Plays all matches on the way from a player to the final. */
  replay(player: number): void {
    for (let match = (this.#leaves + player) >> 1; match > 0; match >>= 1) this.#play(match);
  }

  /** Like `replay`, but faster. It requires that no other player has changed. */
  replayOnly(player: number): void {
    for (let match = (this.#leaves + player) >> 1; match > 0; match >>= 1) {
      const before = this.#winners[match];
      if (this.#play(match) === before && before !== player) return;
    }
  }

  replayAll(): void {
    for (let match = this.#leaves - 1; match > 0; match--) this.#play(match);
  }

  /** Calls `visit` with each player, the best one first, for as long as it returns true. */
  inOrder(visit: (player: number) => boolean): void {
    const visited: number[] = [];
    for (let best = this.winner; best !== NOBODY && visit(best); best = this.winner) {
      visited.push(best);
      this.enter(best, false);
      this.replay(best);
    }
    // Each of them had won all its matches when it left, so no match needs to be played again.
    for (let player = visited.pop(); player !== undefined; player = visited.pop())
      for (let match = this.#leaves + player; match > 0; match >>= 1) this.#winners[match] = player;
  }

  #play(match: number): number {
    const a = this.#winners[2 * match] ?? NOBODY;
    const b = this.#winners[2 * match + 1] ?? NOBODY;
    const winner = b === NOBODY || (a !== NOBODY && this.#beats(a, b)) ? a : b;
    this.#winners[match] = winner;
    return winner;
  }
}
