import * as known from "../differences.ts";
import { fails, refused, setup, type Step, works } from "../step.ts";

/** Each entry makes a service without tasks, whose spec is then read back. */
const CREATE_FLAGS = [
  "-e B=2 -e A=1 -e EMPTY= --label a=b --container-label c=d",
  "--user 7:8 --group 9 --workdir /tmp --hostname box --entrypoint env --init --read-only --tty",
  "--limit-cpu 0.5 --limit-memory 64M --limit-pids 99 --reserve-cpu 0.1 --reserve-memory 10000000",
  "--constraint node.role==manager --constraint 'node.labels.zone != a'",
  "--placement-pref spread=node.labels.zone --replicas-max-per-node 2",
  "--restart-condition on-failure --restart-delay 2s --restart-max-attempts 3 --restart-window 1m",
  "--update-parallelism 2 --update-delay 3s --update-order start-first --update-monitor 9s",
  "--update-failure-action continue --update-max-failure-ratio 0.2 --rollback-parallelism 0",
  "--health-cmd true --health-interval 5s --health-retries 2 --health-start-period 1s",
  "--no-healthcheck --stop-grace-period 3s --endpoint-mode dnsrr",
  "-p 8081:80 -p 8053:53/udp -p mode=host,target=81,published=8082 -p 82",
  "--mount type=bind,src=/etc,dst=/host,ro --mount type=tmpfs,dst=/t,tmpfs-size=1m",
  "--mount src=data,dst=/data,volume-nocopy,volume-label=a=b --mount dst=/scratch",
  "--dns 192.0.2.1 --dns-search example.org --dns-option ndots:2 --host db:192.0.2.2",
  "--cap-add NET_ADMIN --cap-drop ALL --sysctl net.core.somaxconn=99 --ulimit nofile=10:20",
  "--log-driver json-file --log-opt max-size=1m --with-registry-auth",
  "--network name=net,alias=other",
  "--network host",
  "--generic-resource gpu=1",
];

const UPDATE_FLAGS = [
  "--env-add A=1 --label-add a=b --container-label-add c=d",
  "--image shop/api:2 --no-resolve-image --args 'sleep 9'",
  "--publish-add 8083:80 --network-add net --mount-add src=data,dst=/data",
  "--constraint-add node.role==manager --limit-memory 32M --force",
  "--env-rm A --label-rm a --publish-rm 80 --network-rm net --mount-rm /data",
  "--rollback",
];

const BAD_FLAGS = [
  "--name web",
  "--name 'bad name'",
  "--network nothing",
  "--secret nothing",
  "--constraint nonsense",
  "--limit-memory 1k",
  "--mount src=a,dst=/a --mount src=b,dst=/a",
  "-p 8080:80",
  "-p 8084:80 --endpoint-mode dnsrr",
];

const TALKER = `--no-resolve-image --stop-signal SIGKILL -e 'WHO={{.Service.Name}}.{{.Task.Slot}}' \\
  $IMAGE sh -c 'echo hello; echo I am $WHO; exec sleep 3600'`;
const ONCE = "--no-resolve-image --restart-condition none $IMAGE";
const STATE = "--format '{{printf \"%.6s\" .CurrentState}}'";

/** How many lines of progress the CLI prints depends on time, so only the last one counts. */
export const SERVICE: readonly Step[] = [
  works("docker service ls"),
  setup("docker network create -d overlay net"),
  ...CREATE_FLAGS.map((flags) =>
    works(
      `docker service create -d --name one --replicas 0 ${flags} $IDLE >&2
      api /services/one | jq .Spec; docker service rm one >&2`,
    ),
  ),
  setup("docker service create -d --name one --replicas 0 $IDLE"),
  fails("docker service rollback -d one"),
  ...UPDATE_FLAGS.map((flags) =>
    works(
      `docker service update -d ${flags} one >&2; api /services/one | jq '{Spec, PreviousSpec}'`,
    ),
  ),
  works("docker service rm one"),
  works(
    "docker service create -d --name one --replicas 0 -p 5353:53/udp $IDLE; docker service rm one",
    known.MDNS_PORT,
  ),
  works("docker service create -d --name agent --mode global $IDLE"),
  works(`docker service create --name web --replicas 2 -p 8080:80 --network net -l tier=web \\
    --update-monitor 1s --rollback-monitor 1s ${TALKER} | tail -1`),
  ...BAD_FLAGS.map((flags) =>
    fails(`docker service create -d --name bad ${flags} $IDLE && docker service rm bad`),
  ),
  refused(
    "docker service create -d --name one --credential-spec file://a $IDLE && docker service rm one",
  ),
  setup("replicas '1/1 2/2'"),
  works("docker service ls"),
  works("docker service ls -q --filter mode=global"),
  works("docker service ls --filter label=tier=web --filter name=w --format '{{json .}}'"),
  fails("docker service ls --filter color=red", known.FILTER_ERROR),
  works("docker service inspect web"),
  works("docker service inspect agent", known.UPDATE_DEFAULTS),
  works("docker service inspect --pretty web"),
  works("docker service inspect -f '{{.Spec.Name}}' $(docker service ls -q)"),
  fails("docker service inspect nothing"),
  works("docker service ps web agent"),
  works("docker service ps --no-trunc --no-resolve web"),
  works("docker service ps -q --filter desired-state=running --filter node=m1 web"),
  works("docker service ps --filter name=web.2 --format '{{json .}}' web"),
  fails("docker service ps nothing"),
  works(
    "docker inspect $(docker service ps -q --filter name=web.1 web)",
    known.NO_VXLAN,
    known.INGRESS_VERSION,
    known.NO_PID,
  ),
  works(
    "docker inspect -f '{{json .Config.Labels}}' $(docker ps -q -f name=web.1)",
    known.OWN_LABELS,
  ),
  works("docker ps -f label=com.docker.swarm.service.name=web --format '{{.Names}}' | sort"),
  works("docker service logs web | sort"),
  works("docker service logs --raw --tail 1 web | sort"),
  works("docker service logs -t --no-trunc $(docker service ps -q --filter name=web.1 web)"),
  works("docker service logs --no-task-ids --no-resolve --details --since 1h web | sort"),
  works("docker service logs --since 2099-01-01 web"),
  works("docker service logs -f --raw web &>log & eventually 4 grep -c . log; kill $!; sort log"),
  fails("docker service logs nothing"),
  works("docker service scale web=3 | tail -1"),
  works("docker service scale -d web=1; replicas '1/1 1/1'"),
  fails("docker service scale agent=2"),
  fails("docker service scale nothing=2"),
  works("docker service update --image shop/api:2 --no-resolve-image web | tail -1"),
  setup("updated web completed"),
  works("docker service inspect -f '{{json .UpdateStatus}}' web"),
  works("docker service rollback -d web; updated web rollback_completed"),
  works("docker service inspect -f '{{json .UpdateStatus}}' web"),
  works("docker service ps --format '{{.Image}} {{.DesiredState}} {{.Error}}' web"),
  works("docker service update -q --force web"),
  fails("docker service update -q --entrypoint /nothing web", known.FAILURE_CAUSE),
  fails("docker service update nothing"),
  fails("docker service rm web nothing agent"),
  works(
    `docker service create --name job --mode replicated-job --replicas 2 ${ONCE} true | tail -1`,
  ),
  works(`docker service create -d --name dies ${ONCE} sh -c 'echo sorry >&2; exit 3'`),
  works("docker service create -d --name waits --constraint node.labels.zone==moon $IDLE"),
  setup(`eventually 'Failed Pendin' docker service ps ${STATE} dies waits`),
  works("docker service ls"),
  // The CLI sorts by name, and one name contains the random id of a node.
  works("docker service ps job | sed -E 's/job[.][0-9a-z]{25}/job.node/' | sort -b -k2,2"),
  works("docker service ps --no-trunc dies"),
  works("docker service ps --no-trunc waits", known.PENDING_CAUSE),
  works("docker service logs dies"),
  setup("remove_services; docker network rm net"),
];
