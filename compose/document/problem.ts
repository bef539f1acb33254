import { fault, type ErrorCode, type Fault } from "../../lib/errors.ts";

/** A problem in a Compose file. */
export interface Problem {
  /** The key with the problem, such as `services.web.ports[0]`. */
  readonly path: string;
  /** The file with the problem, as messages name it; empty if the problem is not in a file. */
  readonly file: string;
  /** The line, counted from 1; 0 if the problem is not in a file. */
  readonly line: number;
  /** The column, counted from 1 in UTF-16 code units; 0 if the problem is not in a file. */
  readonly column: number;
  readonly message: string;
  readonly hint: string;
}

/** A position in a file. Both numbers begin at 1, or are 0 for input that is not from a file. */
export interface Position {
  /** The name of the file, as messages show it. */
  readonly file: string;
  readonly line: number;
  readonly column: number;
}

/**
 * The `path` of a problem that is about the size of the whole file. A file with such a problem gets
 * the fault `too-large` instead of `invalid`.
 */
const SIZE_PATH = "(file size)";

/**
 * The number of problems that are kept. Further problems are only counted, because a hostile file
 * could have a problem in every byte.
 */
const MAX_PROBLEMS = 1000;

/** Collects problems, up to a limit, and returns them in the order of the files. */
export class ProblemList {
  readonly #kept: Problem[] = [];
  readonly #unreadable = new Set<string>();
  #dropped = 0;
  #isTooLarge = false;

  add(path: string, at: Position, message: string, hint: string): void {
    if (this.#unreadable.has(placeOf(at))) return;
    if (this.#kept.length < MAX_PROBLEMS) {
      this.#kept.push({ path, ...at, message, hint });
    } else {
      this.#dropped += 1;
    }
  }

  /** Adds the problem that a value cannot be read. Further problems with that value are ignored. */
  addUnreadable(path: string, at: Position, message: string, hint: string): void {
    this.add(path, at, message, hint);
    this.#unreadable.add(placeOf(at));
  }

  /** Adds the problem that a file exceeds a limit. Only the first one counts. */
  addTooLarge(at: Position, message: string): void {
    if (!this.#isTooLarge) this.add(SIZE_PATH, at, message, "Split it into several jobs.");
    this.#isTooLarge = true;
  }

  /** Whether a file exceeds a limit. Then the rest of it is not worth reading. */
  get isTooLarge(): boolean {
    return this.#isTooLarge;
  }

  get size(): number {
    return this.#kept.length + this.#dropped;
  }

  /**
   * Whether the list is full. Further problems are then only counted, so the caller can skip
   * expensive hints.
   */
  get full(): boolean {
    return this.#kept.length >= MAX_PROBLEMS;
  }

  /**
   * The problems by file, and in the order of each file. If some were left out, the last one says
   * how many.
   */
  list(): readonly Problem[] {
    const files = [...new Set(this.#kept.map(({ file }) => file))];
    const ordered = this.#kept.toSorted(
      (a, b) =>
        files.indexOf(a.file) - files.indexOf(b.file) || a.line - b.line || a.column - b.column,
    );
    const last = ordered.at(-1);
    if (this.#dropped > 0 && last !== undefined) {
      const hint = "Correct the problems above first.";
      ordered.push({ ...last, message: `and ${String(this.#dropped)} more problems`, hint });
    }
    return ordered;
  }
}

function placeOf(at: Position): string {
  return `${String(at.line)}:${String(at.column)}:${at.file}`;
}

/**
 * Returns the fault for the problems of a Compose file and of the files that it uses. The message
 * has the first problem as `file:line:column: path: message`, and the number of further problems.
 * `details.problems` lists all problems. The code is `invalid`, or `too-large` if a file is too
 * large.
 */
export function invalidFault(file: string, problems: readonly Problem[]): Fault {
  const first = problems[0];
  const code: ErrorCode = problems.some(({ path }) => path === SIZE_PATH) ? "too-large" : "invalid";
  if (first === undefined) return fault(code, `${file} is not valid`, "", { file, problems });
  const more = problems.length - 1;
  const rest =
    more === 0 ? "" : ` (and ${String(more)} more ${more === 1 ? "problem" : "problems"})`;
  return fault(code, `${describeProblem(file, first)}${rest}`, first.hint, { file, problems });
}

function describeProblem(file: string, problem: Problem): string {
  const { path, line, column, message } = problem;
  const where = line === 0 ? "" : `${problem.file}:${String(line)}:${String(column)}: `;
  const subject = path === "" || path === SIZE_PATH ? "" : `${path}: `;
  return `${where === "" && subject === "" ? `${file}: ` : where}${subject}${message}`;
}

/** A database that is mounted as one file. Only a job that has the mount already may keep it. */
export interface DatabaseFile {
  readonly target: string;
  readonly problem: Problem;
}

/**
 * The problems and warnings found while reading a document. A function that refuses a value adds a
 * problem here and returns null.
 */
export interface Reading {
  /** What `node.role` can demand in this cluster. Without it, the constraint excludes no node. */
  readonly roles?: readonly ("manager" | "worker")[] | undefined;
  readonly databaseFiles?: DatabaseFile[];
  readonly problems: ProblemList;
  readonly warnings: ProblemList;
}
