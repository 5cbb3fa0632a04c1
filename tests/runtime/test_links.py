"""The real scripts, dnsmasq and kernel. Two nodes and their containers are networks that end with the test."""

import subprocess
import tempfile
from pathlib import Path

import pytest

from picluster.runtime.places import LINKS
from picluster.services.links.install import format_links
from tests.services.links.homes import OLD, write_home
from tests.support.step_script import StepScript

WORLD = r"""
top=$PWD
mount -t tmpfs none /run
within() { place=$1; shift; nsenter --net="/run/netns/$place" "$@"; }
ip netns add pi1; ip netns add pi2
ip link add lan netns pi1 type veth peer lan netns pi2
for n in 1 2; do
    printf '%s\n' "link set lo up" "link set lan up" "address add 192.168.1.$n/24 dev lan" \
        "link add podman0 up type bridge" \
        "address add 10.88.0.1/16 dev podman0" "address add 192.168.1.6$n/32 dev lan" | within pi$n ip -batch -
done
# NODE SERVICE ADDRESS NETWORK
start() {
    ip netns add "$4"
    within "$1" ip link add "$4" up master podman0 type veth peer eth0 netns "$4"
    printf '%s\n' "link set lo up" "link set eth0 up" "address add $3/16 dev eth0" "route add default via 10.88.0.1" |
        within "$4" ip -batch -
    echo '{"linux":{"namespaces":[{"type":"network","path":"'"/run/netns/$4"'"}]}}' |
        within "$1" "$top/$1/caller" "$2" >/dev/null
    serve "$4" 80
}
serve() { mkdir "www-$1"; echo "$1" >"www-$1/index.html"; within "$1" busybox httpd -p "$2" -h "www-$1"; }
resolve() { within "$1" busybox nslookup -type=a "$2." 127.0.0.11 | sed -n 's/^Address: \(10\.88\)/\1/p'; }
fetch() { within "$1" timeout "${3-30}" busybox wget -Y off -q -O - "$2" || echo nothing; }
update() {
    cp "$2" "$1/var/lib/picluster/links"
    PATH=$top/$1/opt/picluster/bin:$PATH within "$1" "$top/$1/picluster-links" update
}
"""
STORY = """
start pi1 notes {notes} notes
start pi1 beside {beside} beside
update pi1 all; update pi2 all
within pi1 pi1/picluster-firewall load; within pi2 pi2/picluster-firewall load
start pi2 mqtt {mqtt} mqtt
start pi2 mqtt-db {mqtt-db} private
echo by name: $(fetch notes "$(resolve notes mosquitto)") $(fetch mqtt "$(resolve mqtt notes)") $(fetch notes {beside})
echo in no shared network: $(fetch notes {mqtt-db} 0.3)
serve pi1 192.168.1.61:8080
echo by the old address: $(fetch beside 192.168.1.20:8080) $(fetch beside 172.17.0.1:8080)

within pi2 nft 'table ip other {{ chain out {{ type filter hook output priority 0
    udp dport 7650 ip saddr set 192.168.1.2; }}; }}'
echo from another address: $(fetch mqtt {notes} 0.3)
within pi2 nft delete table ip other

within pi2 ip link delete dev mqtt
start pi2 mqtt {mqtt} second
echo while the first network lingers: $(fetch notes {mqtt})

within pi2 pi2/picluster-links disconnect mqtt
within pi2 ip address delete 192.168.1.62/32 dev lan
within pi1 ip address add 192.168.1.62/32 dev lan
start pi1 mqtt {mqtt} third
echo after a takeover: $(fetch notes {mqtt}) $(fetch third {notes})

update pi1 /dev/null
echo after the removal: $(fetch notes {mqtt} 0.3) $(fetch notes {beside} 0.3)
"""


@pytest.mark.slow
@pytest.mark.needs("root", "unshare", "dnsmasq", "nft", "ip", "/var/lib/dpkg/info/busybox-static.list")
def test_containers_reach_exactly_their_peers_wherever_these_run(tmp_path):
    probe = "unshare --net ip link add probe type vxlan id 1 dstport 1"
    if subprocess.run(probe.split(), capture_output=True, check=False).returncode:
        pytest.skip("this kernel has no VXLAN")
    inventory = write_home(
        tmp_path,
        notes=("notes: {image: a, networks: [proxy], ports: ['8080:80']}", OLD),
        mqtt="mqtt: {image: a, container_name: mosquitto, networks: [proxy, default]}, db: {image: a}",
        beside=("beside: {image: a, networks: [proxy]}", f'address = "notes"\n{OLD}'),
    )
    story = STORY.format_map({service.name: service.container.network.address for service in inventory.services})
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        top = Path(folder)
        (top / "all").write_text(format_links(inventory, inventory.services))
        for node in (StepScript(top / "pi1"), StepScript(top / "pi2")):
            node.write_rules(inventory, node.root.name)
            node.write_caller("hook", 'run_hook("network", name=arguments[0])')
            node.stand_in("iptables")
            node.write(LINKS[1:])
            node.stand_in("podman")
            node.stand_in("logger", f'echo "$*" >>{top}/log')
        top.chmod(0o755)  # dnsmasq reads its hosts as nobody
        (top / "log").touch()
        command = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc", "sh", "-ec", WORLD + story]
        done = subprocess.run(command, cwd=top, capture_output=True, text=True, timeout=300, check=False)
        assert (done.returncode, (top / "log").read_text()) == (0, ""), done.stderr
    assert done.stdout.splitlines() == [
        "by name: mqtt notes beside",
        "in no shared network: nothing",
        "by the old address: pi1 pi1",
        "from another address: nothing",
        "while the first network lingers: second",
        "after a takeover: third notes",
        "after the removal: nothing nothing",
    ], done.stderr
