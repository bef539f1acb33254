import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { ShownLoss } from "../../contract/page.ts";
import type { Snippet } from "../../contract/what-if.ts";
import { Ago, Badge, Command, Prose, Section } from "../parts/text.tsx";
import type { ViewOf } from "./view.ts";

const FIRST_GROUPS = 10;

export function WhatIf({ at, headline, groups, snippets, notes }: ViewOf<"what-if">): VNode {
  const [limit, setLimit] = useState(FIRST_GROUPS);
  return (
    <>
      <h1>What if a node dies?</h1>
      <p>
        <strong class={`verdict ${headline.tone}`}>{headline.text}.</strong>{" "}
        <span class="dim">
          The scheduler tried it on a copy of the state <Ago time={at} />.
        </span>
      </p>
      {notes.map((note) => (
        <p key={note}>{note}</p>
      ))}
      {groups.slice(0, limit).map(({ title, findings }) => (
        <Section key={title} title={title}>
          <ul class="findings">
            {findings.map((finding) => (
              <Loss key={finding.title + finding.reason} {...finding} />
            ))}
          </ul>
        </Section>
      ))}
      {groups.length > limit && (
        <button type="button" class="more" onClick={() => setLimit(limit * 8)}>
          Show more ({groups.length - limit} left)
        </button>
      )}
      {snippets.map((snippet) => (
        <JobSnippet key={snippet.job} {...snippet} />
      ))}
    </>
  );
}

function JobSnippet({ job, text, prices }: Snippet): VNode {
  return (
    <Section title={`Snippet for ${job}`}>
      <p>
        <Prose text="Merge it into the job's file, or add it with `-f`." />
      </p>
      <p class="snippet">
        <Command command={text} />
      </p>
      {prices.map((price) => (
        <p key={price}>
          <Prose text={price} />
        </p>
      ))}
    </Section>
  );
}

function Loss({ severity, title, reason, prevention }: ShownLoss): VNode {
  const tone = severity === "critical" ? "bad" : "warn";
  return (
    <li class={tone}>
      <div>
        <Badge text={severity} tone={tone} /> <strong>{title}</strong>
        <p>
          <Prose text={reason} />
        </p>
      </div>
      {prevention && (
        <div class="prevention">
          <p>{prevention.purpose}:</p>
          {prevention.command !== null && (
            <p>
              <Command command={prevention.command} />
            </p>
          )}
          {prevention.snippets.map((job) => (
            <p key={job}>Use the snippet for {job} below.</p>
          ))}
          {prevention.edits.map(({ place, line }) => (
            <p key={place + line}>
              <span class="dim">{place}</span> <Command command={line} />
            </p>
          ))}
        </div>
      )}
    </li>
  );
}
