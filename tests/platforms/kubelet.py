"""Runs the chart's pods as static pods of a real kubelet with containerd.

Static pods can't refer to other objects, so folders of the guest stand in for secrets and volume
claims, and /etc/hosts for cluster DNS.
"""

from __future__ import annotations

import base64
import copy
import json
import shutil
import sys
from pathlib import Path

from tests.platforms import debian, images
from tests.platforms.guest import Guest
from tests.platforms.operating import WORK

KUBELET = Path(sys.prefix) / "kubelet/bin/kubelet"
SERVERS = ("grampus-0", "grampus-1", "grampus-2")
ADDRESSES = {name: f"10.88.0.{10 + index}" for index, name in enumerate([*SERVERS, "worker"])}
_MANIFESTS = "/etc/kubernetes/manifests"
_CONTAINERD = """
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "grampus:pause"
disable_apparmor = true
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options = {SystemdCgroup = true}
"""
_SETTINGS = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "staticPodPath": _MANIFESTS,
    "cgroupDriver": "systemd",
    "enableServer": False,
    "address": "127.0.0.1",
    "readOnlyPort": 10255,
    "authentication": {"webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "makeIPTablesUtilChains": False,
}
_UNIT = """
[Unit]
Requires=containerd.service
After=containerd.service
[Service]
# The kubelet doesn't start without a clock rate, and User-mode Linux reports none.
ExecStartPre=sh -c '(cat /proc/cpuinfo; echo "cpu MHz : 1000.0") > /run/cpuinfo'
ExecStartPre=mount --bind /run/cpuinfo /proc/cpuinfo
ExecStart=/usr/local/bin/kubelet --config /etc/kubernetes/kubelet.json
[Install]
WantedBy=multi-user.target
"""
_NETWORK = {"type": "bridge", "isGateway": True, "ipam": {"type": "by-name"}}
_CASES = " ".join(f"*NAME={name}-*) address={each};;" for name, each in ADDRESSES.items())
#: A CNI plugin that gives each pod its entry of ADDRESSES.
_BY_NAME = f"""#!/bin/sh
[ "$CNI_COMMAND" = ADD ] || exit 0
case $CNI_ARGS in {_CASES} esac
echo '{{"cniVersion": "1.0.0", "ips": [{{"address": "'$address'/24"}}]}}'
"""


def _network_plugins() -> Path:
    options = ("--variant=extract", "--include=containernetworking-plugins")
    return debian.bootstrap("cni", *options) / "usr/lib/cni"


def start(guest: Guest) -> None:
    images.write_archive(guest.share / "images.tar")
    shutil.copy(KUBELET, guest.share)
    for plugin in ("bridge", "loopback"):
        shutil.copy(_network_plugins() / plugin, guest.share)
    network = {"cniVersion": "1.0.0", "name": "pods", "plugins": [_NETWORK]}
    guest.write("/etc/cni/net.d/pods.conflist", json.dumps(network))
    guest.write("/usr/lib/cni/by-name", _BY_NAME)
    guest.write("/etc/containerd/config.toml", _CONTAINERD)
    guest.write("/etc/kubernetes/kubelet.json", json.dumps(_SETTINGS))
    guest.write("/etc/systemd/system/kubelet.service", _UNIT)
    guest.sh(f"""
        install -d -m 777 {WORK} {_MANIFESTS}
        cp /share/kubelet /usr/local/bin; cp /share/{{bridge,loopback}} /usr/lib/cni
        chmod +x /usr/lib/cni/*
        systemctl start containerd
        ctr -n k8s.io images import /share/images.tar
        systemctl enable --now kubelet; sync
    """)
    (guest.share / "images.tar").unlink()


def create_pod(guest: Guest, objects: dict, name: str) -> None:
    """`objects` are those of the rendered chart."""
    kind = "StatefulSet" if name in SERVERS else "Deployment"
    (owner,) = (each["spec"] for (its, _), each in objects.items() if its == kind)
    spec = copy.deepcopy(owner["template"]["spec"])
    spec.pop("serviceAccountName", None)
    spec["hostAliases"] = [
        {"ip": ADDRESSES[server], "hostnames": [f"{server}.grampus.team.svc"]} for server in SERVERS
    ]
    for volume in spec["volumes"]:
        if secret := volume.pop("secret", None):
            volume["hostPath"] = {"path": f"/srv/pods/{name}/{volume['name']}"}
            keys = objects["Secret", secret["secretName"]]["data"]
            for item in secret.get("items") or [{"key": key, "path": key} for key in keys]:
                text = base64.b64decode(keys[item["key"]]).decode()
                guest.write(f"{volume['hostPath']['path']}/{item['path']}", text)
    for claim in owner.get("volumeClaimTemplates", ()):
        path = f"/srv/pods/{name}/{claim['metadata']['name']}"
        guest.sh(f"install -d -m 2775 -g {spec['securityContext']['fsGroup']} {path}")
        spec["volumes"].append({"name": claim["metadata"]["name"], "hostPath": {"path": path}})
    (container,) = spec["containers"]
    spec["volumes"].append({"name": "work", "hostPath": {"path": WORK}})
    container["volumeMounts"].append({"name": "work", "mountPath": WORK})
    for probe in (value for key, value in container.items() if key.endswith("Probe")):
        # At their own rate, the probes would take most of the guest's core.
        probe |= {"periodSeconds": 30, "timeoutSeconds": 30}
    for variable in container["env"]:
        # The kubelet appends the node's name to that of a static pod.
        if variable.get("valueFrom") == {"fieldRef": {"fieldPath": "metadata.name"}}:
            del variable["valueFrom"]
            variable["value"] = name
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    guest.write(f"{_MANIFESTS}/{name}.json", json.dumps(pod))


def delete_pod(guest: Guest, name: str) -> None:
    guest.sh(f"rm {_MANIFESTS}/{name}.json")


def containers(guest: Guest) -> dict[str, dict]:
    """Returns the status of each pod's container."""
    pods = json.loads(guest.attempt("curl -sf 127.0.0.1:10255/pods").stdout or "{}").get("items")
    return {
        pod["metadata"]["name"].removesuffix("-node1"): status
        for pod in pods or ()
        for status in pod["status"].get("containerStatuses", ())
    }
