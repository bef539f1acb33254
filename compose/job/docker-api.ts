import type { ServiceSpec } from "../../state/spec.ts";
import {
  DOCKER_API_CHOICES,
  DOCKER_API_LABEL,
  hasValidChoice,
  withDockerApi,
} from "../../state/swarm/socket.ts";
import type { Reading } from "../document/problem.ts";
import { below } from "./demand.ts";
import { type Field, readChoice, refuse } from "./reading.ts";

/** Reads whether the containers of a service get the Docker API of the cluster. */
export function readDockerApi(reading: Reading, field: Field, service: ServiceSpec): ServiceSpec {
  const key = below(field, "x-orch", "docker_api");
  const choice = key && readChoice(reading, key, DOCKER_API_CHOICES);
  if (key !== null && choice === "swarm" && service.driver === "process") {
    const hint = "Set DOCKER_HOST to unix:///run/orch/docker.sock instead.";
    refuse(reading, key, "a process cannot mount a socket", hint);
  }
  if (!hasValidChoice(service)) {
    const message = `the label ${DOCKER_API_LABEL} has an unknown value`;
    const hint = `Valid values: ${DOCKER_API_CHOICES.join(", ")}.`;
    refuse(reading, below(field, "deploy", "labels") ?? field, message, hint);
  }
  const list = below(field, "deploy", "placement", "constraints")?.tree;
  const constraints = (list?.kind === "list" ? list.items : []).flatMap((item) =>
    item.kind === "scalar" ? String(item.value) : [],
  );
  return withDockerApi(service, constraints, choice);
}
