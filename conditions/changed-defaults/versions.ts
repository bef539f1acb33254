import { hasData } from "../../state/data/has-data.ts";
import { parseImage } from "../../state/services/image.ts";
import type { NoticesOf } from "./notice.ts";

/** Names the services whose tag `latest` stays as it is, because one of its users has data. */
export const keptImageNotices: NoticesOf = ({ name: job, spec }, state) => {
  const following = spec.services.filter(({ image, pull, imagePin }) => {
    const { tag, digest } = parseImage(image ?? "");
    const isPulled = image !== null && imagePin?.digest !== null;
    return isPulled && pull === undefined && tag === "latest" && digest === null;
  });
  const kept = new Set(following.flatMap((each) => (hasData(state, job, each) ? each.image : [])));
  return following
    .filter(({ image }) => kept.has(image))
    .map(({ name, image }) => ({
      service: name,
      message: `it keeps its image when ${image} changes in the registry`,
      hint: "To follow the tag, use `orch run --pull`, or write `pull_policy: always`.",
    }));
};

/** Names the services whose releases need a snapshot, and whose failed updates may pause. */
export const dataReleaseNotices: NoticesOf = ({ name: job, spec }, state) =>
  spec.services
    .filter((each) => each.image !== null && hasData(state, job, each))
    .map(({ name }) => ({
      service: name,
      message: "a new image needs room for a snapshot, and stays if it fails after converting data",
      hint: "`orch run --no-snapshot` goes on without one, and `failure_action: rollback` always goes back.",
    }));
