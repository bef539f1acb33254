import * as known from "../differences.ts";
import { fails, setup, type Step, timed, works } from "../step.ts";

const DEPLOY = "docker stack deploy --resolve-image never";
/** The CLI goes through the services in a random order. */
const SHOP = `${DEPLOY} -c shop.yaml shop | sort`;
const ALL_RUN = "replicas '2/2 1/1 1/1 1/1 1/1 1/1'";
const RUNNING = "docker stack ps -q -f desired-state=running shop";

export const STACK: readonly Step[] = [
  setup('cp "$FILES/shop.yaml" .; echo welcome >page.html; echo sesame >password.txt'),
  works("docker stack ls"),
  works("docker stack config -c shop.yaml"),
  timed("six services: deploy, until all run", works(`${SHOP}; ${ALL_RUN}`)),
  works("docker stack ls"),
  works("docker stack ls --format '{{.Name}} {{.Services}}'"),
  works("docker stack services shop"),
  works("docker stack services -q --filter name=shop_api shop"),
  works("docker stack services nothing || echo $?"),
  works("docker stack ps shop", known.PORT_ONCE),
  works("docker stack ps --no-trunc --filter name=shop_api shop"),
  fails("docker stack ps nothing"),
  works("docker service logs shop_worker"),
  works("docker exec $(docker ps -qf name=shop_worker) wget -qO- postgres:5432/db_password"),
  works("docker exec $(docker ps -qf name=shop_exporter) hostname; curl -sS 192.168.77.11:8443"),
  setup(`${RUNNING} >before`),
  timed("six services: deploy again", works(SHOP)),
  works(`${RUNNING} | diff before -`),
  works(
    "docker stack services -q shop | while read -r id; do api /services/$id; done | jq -s 'map(.Spec)'",
    known.UPDATE_DEFAULTS,
  ),
  timed("update of two replicas", works(`TAG=2 ${SHOP}; updated shop_api completed`)),
  setup(`${ALL_RUN}; ${RUNNING} >before`),
  timed(
    "broken image, until rolled back",
    works(`TAG=broken ${SHOP}; updated shop_api rollback_completed; ${ALL_RUN}`),
  ),
  works(`${RUNNING} | diff before -`),
  works("docker stack services shop"),
  works(
    "docker stack ps --format '{{.Image}} {{.DesiredState}}' -f name=shop_api shop | sort -u",
    known.SPARE_TASK,
  ),
  timed(
    "the same with `service update`, which waits",
    works(
      "docker service update --no-resolve-image --image shop/api:broken shop_api | tail -1 || echo $?",
      known.QUICK_ROLLBACK,
    ),
  ),
  fails(`echo changed >page.html; ${SHOP}`),
  fails(
    `(large_stack 1; echo 'networks: {default: {external: true, name: nothing}}') | ${DEPLOY} -c - other`,
  ),
  fails("docker network rm shop_back"),
  works("large_stack 2 | docker stack deploy --with-registry-auth -c - My_App | sort"),
  works(`large_stack 1 | ${DEPLOY} --prune -c - My_App`),
  works("docker stack ls"),
  timed("six services: remove", works("docker stack rm shop My_App | sort; emptied")),
  works(`echo "{version: '3.8', services: {web: {image: '$IMAGE', command: sleep 3600, stop_signal: SIGKILL}}}" |
    ${DEPLOY} $(waiting) -c - small | tail -1`),
  works("docker stack rm $(waiting) small; emptied"),
  works("docker stack rm nothing"),
  works("docker stack ls; docker secret ls; docker config ls; docker volume ls"),
];

export function largeStack(size: number): readonly Step[] {
  const deploy = works(`large_stack ${size} | ${DEPLOY} -c - large | sort`);
  const sized = (title: string, step: Step): Step => ({ ...timed(title, step), size });
  return [
    sized("deploy without tasks", deploy),
    sized("deploy again", deploy),
    sized("list", works("docker stack services large")),
    sized("remove", works("docker stack rm large")),
    works("docker stack ls"),
  ];
}
