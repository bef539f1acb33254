import * as known from "../differences.ts";
import { fails, refused, setup, type Step, works } from "../step.ts";

const PLACES = "docker service ps -f desired-state=running --format '{{.Node}}'";

export const NODE: readonly Step[] = [
  works("docker node ls"),
  works("docker node ls -q --filter role=manager"),
  works("docker node ls --filter name=m2 --format '{{.Hostname}} {{.Availability}} {{.Self}}'"),
  fails("docker node ls --filter color=red", known.FILTER_ERROR),
  works(
    "docker node inspect self",
    known.MANAGER_PORT,
    known.NO_PLUGINS,
    known.NO_CERTIFICATES,
    known.WHOLE_MIB,
  ),
  works(
    "docker node inspect --pretty m1",
    known.MANAGER_PORT,
    known.NO_PLUGINS,
    known.NO_CERTIFICATES,
  ),
  works("docker node inspect -f '{{.Status.Addr}} {{.Status.State}} {{.Spec.Role}}' m1 m2"),
  fails("docker node inspect nothing"),
  works("docker node update --label-add zone=b --label-add ssd --availability active m2"),
  works("docker node inspect -f '{{json .Spec}}' m2"),
  works("docker node ls --filter node.label=zone=b --format '{{.Hostname}}'"),
  setup(`docker service create -d --name far --constraint node.labels.zone==b --no-resolve-image \\
    --stop-signal SIGKILL $IMAGE sh -c 'echo hello; exec sleep 3600'; replicas 1/1`),
  works("docker node ps", known.REMOVED_JOB),
  works("docker node ps --no-trunc --filter desired-state=running m2"),
  fails("docker node ps nothing"),
  works("docker service logs far"),
  works("docker node update --label-add zone=b m1"),
  works(`docker node update --availability drain m2; eventually m1 ${PLACES} far`),
  works("docker node update --label-rm zone m2"),
  fails("docker node update --label-rm nothing m2"),
  fails("docker node update --availability sleepy m2"),
  setup("remove_services"),
  works(
    `docker node update --availability pause m2
    docker service create -q --name agent --mode global --update-monitor 1s $IDLE
    docker service ls --format '{{.Replicas}}'`,
    known.GLOBAL_ON_PAUSED,
  ),
  setup("remove_services"),
  works("docker node promote m2"),
  works("docker node demote m2"),
  // Swarm removes only workers, and it demotes a node in the background.
  setup("eventually '<nil>' docker node inspect -f '{{.ManagerStatus}}' m2"),
  fails("docker node rm m2"),
  fails("docker node rm nothing"),
  works("docker node rm --force m2; docker node ls"),
];

const EVENT = "--format '{{.Scope}} {{.Type}} {{.Action}} {{.Actor.ID}} {{.Actor.Attributes}}'";

export const SWARM: readonly Step[] = [
  works("docker version -f '{{.Server.Version}} {{.Server.Os}} {{.Server.Arch}}'"),
  works("docker version -f 'API {{.Server.APIVersion}}'"),
  works("docker info -f '{{.Name}} {{.Swarm.LocalNodeState}} {{.Swarm.ControlAvailable}}'"),
  works(
    "docker info -f '{{with .Swarm}}{{.NodeID}} {{.NodeAddr}} {{.Nodes}} {{.Managers}}{{end}}'",
  ),
  works("docker info -f '{{json .Swarm.Cluster}}'", known.NO_SWARM_SETTINGS, known.NO_CERTIFICATES),
  works("docker info 2>&1 | grep -E 'Swarm:|Is Manager|ClusterID|Kernel'"),
  setup(`date +%s.%N >since; echo a | docker secret create seen -; docker secret rm seen
    docker service create -d --name seen --replicas 0 $IDLE; docker service rm seen`),
  works(`docker events --since $(cat since) --until $(date +%s.%N) -f type=secret ${EVENT}`),
  works(`docker events --since $(cat since) -f type=service -f event=create -f event=remove ${EVENT} &>log &
    docker service create -d --name seen --replicas 0 $IDLE; docker service rm seen
    eventually 4 grep -c . log; kill $!; cat log`),
  fails("docker swarm init", known.LEAVE_HINT),
  fails("docker swarm join --token any 192.168.77.12", known.LEAVE_HINT),
  works("docker swarm join-token -q worker", known.OWN_TOKEN),
  works("docker swarm join-token --rotate worker", known.OWN_TOKEN),
  works("docker swarm ca", known.NO_AUTHORITY),
  refused("docker swarm update --task-history-limit 2"),
  fails("docker swarm unlock"),
  fails("docker swarm unlock-key"),
  refused("docker swarm leave --force"),
];
