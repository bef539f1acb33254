import type { VNode } from "preact";
import type { JobView, ServiceView } from "../../contract/jobs/jobs.ts";
import { href } from "../address.ts";
import { ActionButton } from "../parts/action.tsx";
import { JobHead, RevealButton } from "../parts/job-head.tsx";
import { EventTable, Findings, TaskTable } from "../parts/lists.tsx";
import { RouteTable } from "../parts/routes.tsx";
import { Table } from "../parts/table.tsx";
import { Ago, Prose, Section } from "../parts/text.tsx";
import { Requests, Usage } from "../parts/usage.tsx";
import { Snapshots, Volumes } from "../parts/volumes.tsx";
import { countOf } from "./jobs.tsx";
import type { ViewOf } from "./view.ts";

export function Job(view: ViewOf<"job">): VNode {
  const { job, findings, routes, tasks, events, environments, volumes, snapshots } = view;
  const variables = Object.entries(environments ?? {}).flatMap(([service, own]) =>
    Object.entries(own).map(([name, value]) => ({ service, name, value })),
  );
  return (
    <>
      <JobHead job={job} />
      <Findings findings={findings.filter(({ tone }) => tone !== "busy")} />
      <Section title="Services">
        <Services job={job} />
      </Section>
      {routes.length > 0 && (
        <Section title="Routes">
          <RouteTable routes={routes} />
        </Section>
      )}
      {routes.length > 0 && <Requests routes={routes} hasSum={false} />}
      <Usage of={job.name} />
      <Section title="Tasks">
        <TaskTable tasks={tasks} />
      </Section>
      {(volumes?.length !== 0 || snapshots?.length !== 0) && (
        <>
          <Section title="Volumes">
            <Volumes volumes={volumes} />
          </Section>
          <Section title="Snapshots">
            <Snapshots rows={snapshots} />
          </Section>
        </>
      )}
      <Section title="Environment">
        <p>
          <RevealButton />
        </p>
        {environments && (
          <Table
            of="variables"
            rows={variables}
            keyOf={({ service, name }) => `${service} ${name}`}
            columns={{
              Service: ({ service }) => service,
              Variable: ({ name }) => <code class="bare">{name}</code>,
              Value: ({ value }) => <code class="bare">{value}</code>,
            }}
          />
        )}
      </Section>
      <Section title="Latest events">
        <EventTable events={events} />
      </Section>
    </>
  );
}

function Services({ job: { name: job, services } }: { readonly job: JobView }): VNode {
  return (
    <Table
      of="services"
      rows={services}
      keyOf={({ name }) => name}
      textOf={({ name, image }) => `${name} ${image}`}
      columns={{
        Service: ({ name }) => <strong>{name}</strong>,
        Tasks: countOf,
        Image: ({ image }) =>
          image === null ? <span class="dim">a process</span> : <code class="bare">{image}</code>,
        State: (service) => <State {...service} />,
        Actions: ({ name: service, type, schedule, replicas }) => (
          <div class="buttons">
            <a href={href("logs", `${job}.${service}`)} aria-label={`Logs of ${service}`}>
              Logs
            </a>
            {!type.startsWith("system") && (
              <ActionButton action={{ kind: "scale", job, service, replicas }} />
            )}
            {schedule === undefined && <ActionButton action={{ kind: "restart", job, service }} />}
          </div>
        ),
      }}
    />
  );
}

function State({ name, rollout, desired, schedule, message }: ServiceView): VNode {
  const [run] = schedule?.runs ?? [];
  if (schedule !== undefined)
    return (
      <span>
        <code>{schedule.cron}</code>{" "}
        {run ? (
          <>
            Run {run.number} ({run.state}) began <Ago time={run.startedAt} />
          </>
        ) : (
          "It has not run yet"
        )}
      </span>
    );
  if (rollout === undefined || rollout.state === "done")
    return (
      <span>{message === "" ? <span class="dim">as wanted</span> : <Prose text={message} />}</span>
    );
  return (
    <div class={`rollout ${rollout.state === "paused" ? "bad" : "busy"}`}>
      <progress
        aria-label={`Rollout of ${name}`}
        value={rollout.updated}
        max={Math.max(1, desired)}
      />
      <Prose text={rollout.message} />
    </div>
  );
}
