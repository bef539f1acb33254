/**
 * Who may send a request to another node:
 * - `log-holders`: voters and standbys
 * - `full-members`: every member that is not a worker
 * - `members`: workers too. The handler must confine a worker to what is its own.
 */
export type Callers = "log-holders" | "full-members" | "members";

/** The text is for docs/reference/access.md. For `members`, it says what a worker gets. */
type Rule = readonly [callers: Callers, text: string];

/** A channel to a task has no `kind`, so it has this name here. */
export const TASK_CHANNEL = "task-channel";

/** The rule for each kind of request, question and channel between nodes. */
export const PEER_REQUESTS: Readonly<Record<string, Rule>> = {
  snapshot: ["log-holders", "Reads the whole state."],
  backup: ["full-members", "Reads a backup of the state."],
  events: ["members", "Follows events. A worker gets only those of itself and its tasks."],
  census: ["full-members", "Reads the metrics of all services."],
  "task-metrics": [
    "members",
    "Reads the metrics page for a current task of the caller that has the label `orch.metrics`.",
  ],
  usage: ["full-members", "Reads a node's usage history."],
  "api-channel": ["members", "Passes on a user's TLS connection to the API, which it cannot read."],
  "api-ca": ["full-members", "Has the CA of the API sign a certificate for the caller."],
  "receiver-test": ["full-members", "Sends a test notification."],
  docker: ["full-members", "Asks a node's engine on behalf of the Docker API."],

  "sealing-key": ["log-holders", "Fetches the sealing key."],
  "held-key": ["full-members", "Asks how far a node is with replacing a key."],
  seal: ["full-members", "Has a secret sealed."],
  unseal: ["full-members", "Has a job's variables or a repository's credentials opened."],
  content: [
    "members",
    "Fetches a secret or config. A worker gets only those of its current tasks.",
  ],
  login: [
    "members",
    "Fetches the login for a registry. A worker gets it only if a current task pulls from there.",
  ],

  [TASK_CHANNEL]: ["full-members", "Runs a command in a task, attaches to it or copies files."],
  logs: ["full-members", "Reads the output of a task."],
  measure: ["full-members", "Reads the usage of tasks."],
  probe: ["full-members", "Asks on which ports tasks listen."],
  "output-extent": ["full-members", "Asks which output a node has saved."],
  "output-search": ["full-members", "Searches the saved output."],
  "output-check": ["full-members", "Makes a node delete the output of removed jobs."],

  image: ["full-members", "Asks whether a node's engine has an image."],
  "image-digest": ["full-members", "Has a node look up an image in its registry."],
  catalog: ["full-members", "Lists or removes the cluster's images."],
  "image-news": ["full-members", "Has the manager ask the registries for newer images."],
  runner: ["full-members", "Makes a node build images, or deploy a commit."],
  "git-poll": ["full-members", "Makes the manager list the branches of a repository."],
  holdings: [
    "members",
    "Asks which images a node stores. A worker sees only those of its current tasks, and packages of orch.",
  ],
  provide: [
    "members",
    "Asks the manager where an image is. A worker may ask only for those of its current tasks.",
  ],
  blob: [
    "members",
    "Reads a part of an image or package. A worker gets only what `holdings` shows it.",
  ],
  "blob-arrives": ["full-members", "Makes a node fetch a part of an image that is being uploaded."],
  take: ["full-members", "Makes a node fetch an image or package."],
  capture: ["log-holders", "Makes a node export an image from its engine."],
  drop: ["log-holders", "Makes a node delete a stored image."],

  data: [
    "members",
    "Reads the files of a volume. The source needs an order that names the caller.",
  ],
  mirror: [
    "members",
    "Writes to a mirror's image. The mirror needs an order that names the caller.",
  ],
  paths: ["full-members", "Asks whether paths exist on a node."],
  edits: ["full-members", "Asks what edited files would change in a path of a job."],
  "compose-project": [
    "full-members",
    "Reads the containers and files of a Docker Compose project.",
  ],
  "volume-list": ["full-members", "Lists a node's volumes."],
  "volume-sizes": ["full-members", "Measures a node's volumes."],
  "snapshot-room": ["full-members", "Asks whether a snapshot would fit on a node."],
  "volume-files": ["full-members", "Asks the manager for single files of a backup or snapshot."],
  "files-order": ["log-holders", "Makes a node list, send or restore such files."],
  "backup-task": ["full-members", "Adds a backup target, lists its snapshots or restores one."],
  "backup-credentials": ["full-members", "Fetches the credentials of a backup target."],
  "backup-probe": ["log-holders", "Makes a node try a backup target."],

  ingress: [
    "members",
    "Asks the manager about routes and certificates. A worker gets only the status, and only if it is a proxy.",
  ],
  proxy: ["full-members", "Asks about a node's proxy, or makes it fetch its plan."],
  "proxy-plan": [
    "members",
    "Fetches the plan of the caller's proxy, with its keys. A worker gets one only after `orch ingress enable --worker`.",
  ],
  "route-probe": ["full-members", "Makes a node try a route."],
  "route-status": ["full-members", "Asks what a task answers at a route."],
  "route-counts": ["full-members", "Reads what a node's proxy has counted."],
  "access-log": ["full-members", "Reads a node's access log."],
  "address-check": ["full-members", "Asks whether a floating address is free."],
  "dns-check": ["full-members", "Has the manager try the settings of a DNS provider."],
  "lego-check": ["full-members", "Makes a node try the settings of a DNS provider."],

  status: ["full-members", "Reads the state of a node's overlay."],
  trial: ["full-members", "Makes a node try a path through the overlay."],
  listeners: ["full-members", "Asks which programs listen on a node's ports."],
  "outer-listeners": [
    "full-members",
    "Lists the programs that listen on a node's outer addresses.",
  ],

  checkup: ["full-members", "Runs the doctor on a node."],
  program: ["full-members", "Asks for a program on a node, or installs it."],
  upgrade: ["full-members", "Asks for a node's version, or installs a package of orch."],
};
