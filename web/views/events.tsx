import type { VNode } from "preact";
import { EventTable } from "../parts/lists.tsx";
import type { ViewOf } from "./view.ts";

export function Events({ events }: ViewOf<"events">): VNode {
  return (
    <>
      <h1>Events</h1>
      <EventTable events={events} />
    </>
  );
}
