import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import type { Badge as BadgeView } from "../../contract/page.ts";
import { href } from "../address.ts";
import { duration } from "../format.ts";
import { useLive } from "../live.ts";

/* Small pieces of text that many views use. */

/** A message of the cluster. Words in backticks are commands, and everything stays text. */
export function Prose({ text }: { readonly text: string }): VNode {
  return (
    <>
      {text
        .split(/`([^`]+)`/)
        .map((part, at) => (at % 2 === 0 ? part : <code key={at}>{part}</code>))}
    </>
  );
}

export function Badge({ text, tone }: BadgeView): VNode {
  return <span class={`badge ${tone}`}>{text}</span>;
}

export function Ago({ time }: { readonly time: string }): VNode {
  const text = useLive(({ status, silentMs }) =>
    duration((status?.dateMs ?? Date.now()) + (silentMs ?? 0) - Date.parse(time)),
  );
  return (
    <time dateTime={time} title={time}>
      {text} ago
    </time>
  );
}

/** A time that is usually still to come. */
export function FromNow({ time }: { readonly time: string }): VNode {
  const text = useLive(({ status, silentMs }) => {
    const leftMs = Date.parse(time) - (status?.dateMs ?? Date.now()) - (silentMs ?? 0);
    return leftMs < 0 ? `${duration(-leftMs)} ago` : `in ${duration(leftMs)}`;
  });
  return (
    <time dateTime={time} title={time}>
      {text}
    </time>
  );
}

export function NodeLink({ name }: { readonly name: string | null }): VNode {
  return name === null ? (
    <span class="dim">no node</span>
  ) : (
    <a href={href("nodes", name)}>{name}</a>
  );
}

export function Commit({
  hash,
  isDirty,
}: {
  readonly hash: string;
  readonly isDirty: boolean;
}): VNode {
  return (
    <code title={hash}>
      {hash.slice(0, 8)}
      {isDirty && "-dirty"}
    </code>
  );
}

export function Command({ command }: { readonly command: string }): VNode {
  const [copied, setCopied] = useState("");
  const copy = (): void =>
    void navigator.clipboard.writeText(command).then(
      () => setCopied(command),
      () => setCopied(""),
    );
  return (
    <span class="command">
      <code>{command}</code>
      <button
        type="button"
        onClick={copy}
        onBlur={() => setCopied("")}
        aria-label={`Copy ${command}`}
      >
        {copied === command ? "Copied" : "Copy"}
      </button>
    </span>
  );
}

/** Leaves out the facts that are null or empty. */
export function Facts({
  facts,
}: {
  readonly facts: Readonly<Record<string, ComponentChildren>>;
}): VNode {
  return (
    <dl class="facts">
      {Object.entries(facts)
        .filter(([, value]) => value !== null && value !== undefined && value !== "")
        .map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
    </dl>
  );
}

export function Section(props: {
  readonly title: string;
  readonly children: ComponentChildren;
}): VNode {
  return (
    <section aria-label={props.title}>
      <h2>{props.title}</h2>
      {props.children}
    </section>
  );
}

export function Search(props: {
  readonly label: string;
  readonly text: string;
  readonly onChange: (text: string) => void;
}): VNode {
  return (
    <label class="search">
      {props.label}
      <input
        type="search"
        value={props.text}
        onInput={(event) => props.onChange(event.currentTarget.value)}
      />
    </label>
  );
}
