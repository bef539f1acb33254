# Functions and variables for the steps of the comparison.

# The end of `docker service create` for a service that does nothing.
IDLE="--no-resolve-image --stop-signal SIGKILL $IMAGE sleep 3600"

# eventually TEXT COMMAND...: waits until the command prints these words.
eventually() {
  local wanted=$1 end=$((SECONDS + 60)) found
  shift
  until found=$("$@" 2>&1 | tr -s '\n ' ' ') || true; [ "${found% }" = "$wanted" ]; do
    [ $SECONDS -lt $end ] || { echo "$* prints '$found' instead of '$wanted'" >&2; return 1; }
    sleep 0.25
  done
}

# replicas TEXT: waits until this is the column REPLICAS of all services.
replicas() { eventually "$1" docker service ls --format '{{.Replicas}}'; }

# updated SERVICE STATE
updated() { eventually "$2" docker service inspect -f '{{.UpdateStatus.State}}' "$1"; }

# api PATH [FLAG OF CURL]...
api() { curl -gsS --unix-socket "${DOCKER_HOST#unix://}" "http://docker$1" "${@:2}"; }

# Waits until the tasks of removed services have ended.
emptied() {
  eventually '' docker ps -q
  # Swarm keeps the tasks of a removed job.
  eventually '[]' api '/tasks?filters={"desired-state":["running","shutdown","remove"]}'
}

remove_services() {
  docker service ls -q | xargs -r docker service rm
  emptied
}

# large_stack COUNT: prints a Compose file with so many services, without tasks.
large_stack() {
  printf 'version: "3.8"\nservices:\n'
  seq -f "  s%g: {image: '$IMAGE', deploy: {replicas: 0}}" "$1"
}

prepare() {
  eventually 'Ready Ready' docker node ls --format '{{.Status}}'
  eventually m2 docker node update --availability drain m2
  docker tag "$IMAGE" shop/api:1
  docker tag "$IMAGE" shop/api:2
  # This image lacks the web server.
  docker run --name broken --network none "$IMAGE" rm /bin/httpd
  docker commit broken shop/api:broken
  docker rm broken
}

# targets FILTER: applies a filter of jq to the targets of Prometheus.
targets() { curl -sS 127.0.0.1:9090/api/v1/targets | jq -r ".data.activeTargets | $1"; }

# Prints the flag that makes `docker stack` wait, if this CLI has it.
waiting() { if [[ $(docker stack rm --help) == *--detach* ]]; then echo --detach=false; fi; }
