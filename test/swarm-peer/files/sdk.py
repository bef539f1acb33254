"""The Swarm calls of the Docker SDK for Python. Prints what they return as JSON."""

import json
import os
import time

import docker
from docker import types

client = docker.from_env(version="auto")
image = os.environ["IMAGE"]
seen = {}


def wait(is_done):
    end = time.monotonic() + 60
    while not is_done():
        assert time.monotonic() < end, seen
        time.sleep(0.2)


def error_of(call):
    try:
        return call()
    except docker.errors.APIError as error:
        return [type(error).__name__, error.status_code, error.explanation]


def running():
    tasks = service.tasks({"desired-state": "running"})
    return [task for task in tasks if task["Status"]["State"] == "running"]


seen["swarm"] = [client.ping(), client.swarm.id, client.swarm.version > 0]
node = client.nodes.get(client.info()["Swarm"]["NodeID"])
node.update({"Availability": "active", "Role": "manager", "Labels": {"zone": "a"}})
node.reload()
seen["nodes"] = [node.attrs["Spec"], len(client.nodes.list(filters={"role": "manager"}))]

network = client.networks.create("net", driver="overlay", scope="swarm", labels={"a": "b"})
secret = client.secrets.create(name="key", data=b"sesame")
config = client.configs.create(name="page", data=b"welcome\n")
seen["files"] = [each.attrs for each in client.secrets.list() + client.configs.list()]
service = client.services.create(
    image,
    ["sh", "-c", "cat /page; exec sleep 3600"],
    name="web",
    env=["B=2", "A=1"],
    labels={"tier": "web"},
    constraints=["node.labels.zone == a"],
    mounts=["data:/data:rw"],
    networks=["net"],
    stop_signal="SIGKILL",
    secrets=[types.SecretReference(secret.id, "key")],
    configs=[types.ConfigReference(config.id, "page", "/page")],
    mode=types.ServiceMode("replicated", 1),
    endpoint_spec=types.EndpointSpec(ports={8080: 80}),
    resources=types.Resources(cpu_limit=500000000, mem_limit=64 << 20),
    restart_policy=types.RestartPolicy("on-failure", max_attempts=3),
    update_config=types.UpdateConfig(parallelism=2, monitor=10**9),
)
seen["created"] = service.attrs["Spec"]
wait(running)
container = client.containers.get(running()[0]["Status"]["ContainerStatus"]["ContainerID"])
seen["exec"] = container.exec_run("cat /run/secrets/key").output.decode()
seen["logs"] = next(service.logs(stdout=True, follow=True)).decode()

service.reload()
seen["scale"] = service.scale(2)
seen["stale"] = error_of(lambda: service.scale(3))
wait(lambda: len(running()) == 2)
service.reload()
service.update(labels={"tier": "shop"})
service.reload()
service.force_update()
wait(lambda: [task["Spec"]["ForceUpdate"] for task in running()] == [1, 1])
seen["updated"] = [each.attrs["Spec"] for each in client.services.list(filters={"label": "tier"})]

template = types.TaskTemplate(types.ContainerSpec(image=image, command=["echo", "hello"]))
seen["low level"] = client.api.create_service(template, name="plain")
seen["plain"] = client.api.inspect_service("plain")["Spec"]
seen["twice"] = error_of(lambda: client.api.create_service(template, name="plain"))
seen["in use"] = error_of(secret.remove)
client.api.remove_service("plain")
service.remove()
wait(lambda: not client.api.tasks())
for thing in [secret, config, network]:
    thing.remove()
seen["gone"] = [error_of(thing.reload) for thing in [service, secret, config]]
print(json.dumps(seen))
