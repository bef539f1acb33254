import {
  Composer,
  type CST,
  type Document,
  isAlias,
  isMap,
  isScalar,
  isSeq,
  Lexer,
  LineCounter,
  type Pair,
  type ParsedNode,
  Parser,
  type Scalar,
  visit,
  type YAMLMap,
} from "yaml";
import { HAS_STRAY, STRAY, STRAY_HINT } from "../../lib/typed-text.ts";
import { hasInvisible, invisibleName, misplacedIn } from "./invisible.ts";
import {
  MAX_DEPTH,
  MAX_DIRECTIVES,
  MAX_DOCUMENTS,
  MAX_EXPANDED_CHARACTERS,
  MAX_FILE_BYTES,
  MAX_KEY_CHARACTERS,
  MAX_LEXEMES,
  MAX_SYNTAX_ERRORS,
} from "./limits.ts";
import { warnOfNearMiss } from "./near-miss.ts";
import type { Position, Reading } from "./problem.ts";
import { plainValue } from "./scalar.ts";
import { emptyTree, joinPath, quote, textTree, type MapEntry, type Tree } from "./tree.ts";

/**
 * Parses the YAML documents of a file as Docker Compose does, with anchors, aliases and merge keys.
 * Texts keep their variables. Refuses duplicate keys, unknown tags, and files that exceed the
 * limits in limits.ts. Returns null if the text cannot be parsed. Even if it returns trees, there
 * can be problems in `reading`.
 */
export function parseTrees(saved: string, file: string, reading: Reading): readonly Tree[] | null {
  const start: Position = { file, line: 1, column: 1 };
  const { problems } = reading;
  if (saved.length > MAX_FILE_BYTES || Buffer.byteLength(saved) > MAX_FILE_BYTES) {
    const message = `the file is larger than ${String(MAX_FILE_BYTES)} bytes`;
    problems.addTooLarge(start, message);
    return null;
  }
  if (!saved.isWellFormed()) {
    problems.add("", start, "the file is not valid Unicode text", "Save it as UTF-8.");
    return null;
  }
  const text = withLineFeeds(saved);
  const lines: Lines = { file, counter: new LineCounter() };
  const parsed = composeBounded(text, lines.counter);
  if (parsed.kind === "over") {
    problems.addTooLarge(positionAt(lines, parsed.offset), parsed.message);
    return null;
  }
  if (parsed.strayAt !== null) {
    problems.add("", positionAt(lines, parsed.strayAt), `this line ${HAS_STRAY}`, STRAY_HINT);
    return null;
  }
  const before = problems.size;
  for (const document of parsed.documents) noteSyntax(reading, text, lines, document);
  if (problems.size > before) return null;
  return parsed.documents.map(({ contents }) =>
    contents === null ? emptyTree(start) : new TreeBuilder(reading, lines).build(contents, ""),
  );
}

/**
 * In YAML a carriage return alone ends a line too, but the parser does not know that. It stays a
 * character in a file that is valid only then, such as one with a script that removes it.
 */
function withLineFeeds(saved: string): string {
  const text = saved.replaceAll(/\r(?!\n)/g, "\n");
  return text !== saved && saved.includes("\n") && !isValid(text) && isValid(saved) ? saved : text;
}

function isValid(text: string): boolean {
  const parsed = composeBounded(text, new LineCounter());
  return parsed.kind !== "over" && parsed.documents.every(({ errors }) => errors.length === 0);
}

/** Finds lines and columns in a file. */
interface Lines {
  readonly file: string;
  readonly counter: LineCounter;
}

/**
 * Adds the syntax errors as problems. After the first error, the parser reports every further token
 * as unexpected. Those later errors are left out.
 */
function noteSyntax(reading: Reading, text: string, lines: Lines, document: Document): void {
  // The parser knows no tags, so TreeBuilder reads them.
  const errors = [...document.errors, ...document.warnings].filter(
    ({ code }) => code !== "TAG_RESOLVE_FAILED",
  );
  const invisible = firstInvisible(text, document);
  if (invisible !== null) {
    const at = positionAt(lines, invisible);
    const message = `YAML reads the ${invisibleName(text.charAt(invisible))} here as a letter`;
    const hint = "Replace it with a space, or remove it. If you need it, put the text in quotes.";
    // The errors that it causes would only distract from it.
    if (errors.length > 0) return reading.problems.add("", at, message, hint);
    reading.warnings.add("", at, message, hint);
  }
  for (const [index, { code, pos, message }] of errors.entries()) {
    if (index > 0 && code === "UNEXPECTED_TOKEN") continue;
    const variable = text[pos[0]] === "{" && text[pos[0] - 1] === "$";
    const isStar = TEXT_WITH_STAR.test(text.slice(pos[0], pos[0] + 2));
    const hint = variable
      ? VARIABLE_HINT
      : isStar
        ? STAR_HINT
        : (SYNTAX_HINTS[code] ?? SYNTAX_HINT);
    reading.problems.add("", positionAt(lines, pos[0]), sentence(message), hint);
  }
}

/** Returns the offset of the first misplaced invisible character in a text without quotes. */
function firstInvisible(text: string, document: Document): number | null {
  if (!hasInvisible(text)) return null;
  let offset: number | null = null;
  visit(document, {
    Scalar: (_key, { type, range }) => {
      const index = type === "PLAIN" && range ? misplacedIn(text.slice(range[0], range[1])) : -1;
      if (index === -1 || !range) return undefined;
      offset = range[0] + index;
      return visit.BREAK;
    },
  });
  return offset;
}

/** YAML takes a wildcard domain or a schedule for an alias. */
const TEXT_WITH_STAR = /^\*(?![\p{L}\w])/u;
const STAR_HINT = "Put a text that begins with * in quotes.";
const VARIABLE_HINT = 'Put a variable within brackets in quotes: "${NAME}".';
const SYNTAX_HINT = "Check the indentation, quotes, colons and brackets.";
const SYNTAX_HINTS: Readonly<Partial<Record<string, string>>> = {
  TAB_AS_INDENT: "Indent with spaces.",
  BAD_ALIAS: "Name an anchor, such as *name.",
};

function sentence(message: string): string {
  const line = message.split("\n", 1)[0] ?? "";
  return line.length > 200 ? `${line.slice(0, 200)}…` : line;
}

function positionAt({ file, counter }: Lines, offset: number): Position {
  const { line, col } = counter.linePos(offset);
  return { file, line, column: col };
}

type Composed =
  | {
      readonly kind: "documents";
      readonly documents: readonly Document.Parsed[];
      /** The offset of the first `STRAY` outside of comments. */
      readonly strayAt: number | null;
    }
  | { readonly kind: "over"; readonly offset: number; readonly message: string };

/**
 * Parses the text, but stops when it exceeds a limit. Without the limits, the parser could take
 * seconds or overflow its stack.
 */
function composeBounded(text: string, lines: LineCounter): Composed {
  let over: string | null = null;
  let strayAt: number | null = null;
  const parser = new Parser(lines.addNewLine);
  lines.addNewLine(0);
  function* tokens(): Generator<CST.Token, void> {
    let lexemes = 0;
    let directives = 0;
    let errors = 0;
    for (const lexeme of new Lexer().lex(text)) {
      lexemes += 1;
      if (lexemes > MAX_LEXEMES) over = `the file has more than ${String(MAX_LEXEMES)} elements`;
      if (parser.stack.length > MAX_DEPTH)
        over = `the file nests more than ${String(MAX_DEPTH)} levels deep`;
      if (directives > MAX_DIRECTIVES)
        over = `the file has more than ${String(MAX_DIRECTIVES)} directives`;
      // A file that exceeds a limit is refused, so there is no need to parse the rest.
      if (over !== null || errors > MAX_SYNTAX_ERRORS) return;
      if (lexeme.includes(STRAY) && !lexeme.startsWith("#"))
        strayAt ??= parser.offset + lexeme.indexOf(STRAY);
      for (const token of parser.next(lexeme)) {
        if (token.type === "directive") directives += 1;
        if (token.type === "error") errors += 1;
        yield token;
      }
    }
    yield* parser.end();
  }
  // TreeBuilder finds duplicate keys, because the parser's own check takes quadratic time.
  const composer = new Composer({ schema: "failsafe", resolveKnownTags: false, uniqueKeys: false });
  const documents: Document.Parsed[] = [];
  for (const document of composer.compose(tokens(), true, text.length)) {
    documents.push(document);
    if (documents.length <= MAX_DOCUMENTS) continue;
    over = `the file has more than ${String(MAX_DOCUMENTS)} YAML documents`;
    break;
  }
  if (over !== null) return { kind: "over", offset: parser.offset, message: over };
  return { kind: "documents", documents, strayAt };
}

type Mark = NonNullable<MapEntry["mark"]>;

/** What `!reset` and `!override` mean; all other tags only choose the type of a value. */
const MARKS: ReadonlyMap<string, Mark> = new Map([
  ["!reset", "reset"],
  ["!override", "override"],
]);
const TYPE_TAG = /^(?:!|tag:yaml\.org,2002:(?:str|int|float|bool|null|map|seq))$/;
const TEXT_TAG = /^(?:!|tag:yaml\.org,2002:str)$/;
const MERGE_TAG = "tag:yaml.org,2002:merge";

/**
 * Builds the tree. An alias shares the tree of its anchor, so that nested aliases need no
 * additional memory.
 */
class TreeBuilder {
  readonly #reading: Reading;
  readonly #lines: Lines;
  /** The tree of each anchor that was found so far; null while that tree is still being built. */
  readonly #anchors = new Map<string, Tree | null>();
  /** How deep each tree is if all its aliases are written out. */
  readonly #depths = new Map<Tree, number>();
  #merged = 0;

  constructor(reading: Reading, lines: Lines) {
    this.#reading = reading;
    this.#lines = lines;
  }

  build(node: ParsedNode | null, path: string): Tree {
    const at = positionAt(this.#lines, node?.range[0] ?? 0);
    if (node === null) return emptyTree(at);
    if (isAlias(node)) return this.#alias(node.source, path, at);
    const anchor = node.anchor;
    if (anchor === undefined) return this.#content(node, path, at);
    this.#anchors.set(anchor, null);
    const tree = this.#content(node, path, at);
    // The node may itself contain another anchor with the same name. Later aliases then refer to
    // that inner anchor, because it comes later in the file.
    if (this.#anchors.get(anchor) === null) this.#anchors.set(anchor, tree);
    return tree;
  }

  #alias(name: string, path: string, at: Position): Tree {
    const tree = this.#anchors.get(name);
    if (tree !== undefined && tree !== null) return tree;
    const message =
      tree === null
        ? `*${name} is inside the value of its own anchor`
        : `there is no anchor &${name} before this alias`;
    const hint = TEXT_WITH_STAR.test(`*${name}`)
      ? `Put it in quotes: ${quote(`*${name}`)}.`
      : "Define the anchor before its alias.";
    this.#reading.problems.addUnreadable(path, at, message, hint);
    return textTree("", at);
  }

  #content(node: ParsedNode, path: string, at: Position): Tree {
    const tag = node.tag ?? "";
    if (tag !== "" && !TYPE_TAG.test(tag) && !MARKS.has(tag)) {
      const hint = "Remove the tag. orch knows !reset, !override and the types of YAML.";
      this.#reading.problems.add(path, at, `the tag ${quote(tag)} is not supported`, hint);
    }
    if (isMap(node)) return this.#map(node, path, at);
    if (isSeq(node)) {
      const items = node.items.map((item, index) => this.build(item, `${path}[${String(index)}]`));
      return this.#bounded({ kind: "list", items, at }, items);
    }
    return isScalar(node) ? this.#scalar(node, path, at) : emptyTree(at);
  }

  #map(node: YAMLMap<ParsedNode, ParsedNode | null>, path: string, at: Position): Tree {
    const entries = new Map<string, MapEntry>();
    let merge: { readonly value: Tree; readonly at: Position } | null = null;
    for (const pair of node.items) {
      const keyAt = positionAt(this.#lines, pair.key.range[0]);
      const key = this.#key(pair, path, keyAt);
      if (key === null) continue;
      const first = entries.get(key.text)?.keyAt ?? (key.merge ? merge?.at : undefined);
      if (first !== undefined) {
        const message = `the key ${quote(key.text)} appears twice, first on line ${String(first.line)}`;
        this.#reading.problems.add(
          joinPath(path, key.text),
          keyAt,
          message,
          "Keep one of the two.",
        );
        continue;
      }
      const anchors = this.#anchors.size;
      const value = this.build(pair.value, joinPath(path, key.text));
      // The job never sees the `x-` keys at the top. One with an anchor has its effect elsewhere.
      if (path === "" && this.#anchors.size === anchors)
        warnOfNearMiss(this.#reading, key.text, keyAt, key.text);
      const mark = MARKS.get(pair.value?.tag ?? "");
      if (key.merge) merge = { value, at: keyAt };
      else entries.set(key.text, mark === undefined ? { keyAt, value } : { keyAt, value, mark });
    }
    if (merge !== null) this.#merge(merge.value, entries, joinPath(path, "<<"), merge.at);
    const values = [...entries.values()].map(({ value }) => value);
    return this.#bounded({ kind: "map", entries, at }, values);
  }

  /** Returns the tree, or an empty value if it is too deep for recursive functions. */
  #bounded(tree: Tree, inner: readonly Tree[]): Tree {
    const depth = inner.reduce((most, each) => Math.max(most, this.#depths.get(each) ?? 0), 0) + 1;
    this.#depths.set(tree, depth);
    if (depth <= MAX_DEPTH) return tree;
    const message = `with aliases, the file nests more than ${String(MAX_DEPTH)} levels deep`;
    this.#reading.problems.addTooLarge(tree.at, message);
    return emptyTree(tree.at);
  }

  #key(
    pair: Pair<ParsedNode, ParsedNode | null>,
    path: string,
    at: Position,
  ): { text: string; merge: boolean } | null {
    const { key } = pair;
    const text = isScalar(key) && typeof key.value === "string" ? key.value : null;
    if (text === null || (text === "" && isScalar(key) && key.type === "PLAIN")) {
      const message = text === null ? "a key is not plain text" : "a key is empty";
      const hint = "Write keys as plain words, as in `image: nginx`.";
      this.#reading.problems.add(path, at, message, hint);
      return null;
    }
    if (text.length > MAX_KEY_CHARACTERS) {
      this.#reading.problems.add(path, at, `the key ${quote(text)} is too long`, "");
      return null;
    }
    if (text === "__proto__") {
      // JavaScript gives this key a special meaning, so its value would escape the schemas.
      this.#reading.problems.add(path, at, `the key ${quote(text)} is not allowed`, "Rename it.");
      return null;
    }
    if (key.anchor !== undefined) this.#anchors.set(key.anchor, textTree(text, at));
    const isMerge = isScalar(key) && (key.type === "PLAIN" || key.tag === MERGE_TAG);
    return { text, merge: text === "<<" && isMerge };
  }

  /**
   * Adds the keys of one or several merged maps to `entries`, except those that it already has. If
   * several merged maps have the same key, the first map is used.
   */
  #merge(value: Tree, entries: Map<string, MapEntry>, path: string, at: Position): void {
    for (const source of value.kind === "list" ? value.items : [value]) {
      if (source.kind !== "map") {
        const message = "the value of << must be a map or a list of maps";
        this.#reading.problems.add(path, at, message, "Name an anchored map: `<<: *name`.");
        continue;
      }
      for (const [key, entry] of source.entries) {
        this.#merged += 1;
        if (this.#merged > MAX_EXPANDED_CHARACTERS) {
          this.#reading.problems.addTooLarge(at, "the file merges too many keys");
          return;
        }
        if (!entries.has(key)) entries.set(key, entry);
      }
    }
  }

  #scalar(node: Scalar, path: string, at: Position): Tree {
    const text = typeof node.value === "string" ? node.value : "";
    if (text.includes("\0") || !text.isWellFormed()) {
      const message = "the text has a NUL character or invalid Unicode";
      this.#reading.problems.add(path, at, message, "Remove it.");
    }
    const tag = node.tag ?? "";
    const isTyped = tag === "" || MARKS.has(tag) ? node.type === "PLAIN" : !TEXT_TAG.test(tag);
    const value = isTyped ? plainValue(text) : text;
    return { kind: "scalar", value, source: text, untyped: false, at };
  }
}
