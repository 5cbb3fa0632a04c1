"""The code that decides, and the tests that have to notice mistakes in it."""

from pathlib import Path

ROOT = Path(__file__).parents[2]


class Target:
    """`code` names files and folders below picluster/, and each of `rounds` names some below tests/. A folder stands for
    the modules directly in it. Only the mutants that are left meet the next round, so slow tests come last."""

    def __init__(self, code: str, *rounds: str) -> None:
        self.code, self.rounds = code, rounds

    def files(self, root: Path = ROOT) -> list[str]:
        return _files(root, "picluster", self.code, "*.py")

    def tests(self, root: Path = ROOT) -> list[list[str]]:
        """The files of each round. A file belongs to the last round that names it."""
        named = [_files(root, "tests", names, "test_*.py") for names in self.rounds]
        last = {file: number for number, files in enumerate(named) for file in files}
        return [[file for file in files if last[file] == number] for number, files in enumerate(named)]


def _files(root, top, names, pattern):
    files = []
    for name in names.split():
        if not (found := sorted(root.glob(f"{top}/{name}" if name.endswith(".py") else f"{top}/{name}/{pattern}"))):
            raise FileNotFoundError(f"{top}/{name} has no module; correct tests/mutants/targets.py")
        files += [path.relative_to(root).as_posix() for path in found]
    return files


TARGETS = {
    "agent": Target(
        "agent/control.py agent/effect_runner.py agent/heartbeat_schedule.py agent/interface_choice.py agent/lossy_link.py",
        "agent/cases agent/test_interface_choice.py",
        "agent/test_control.py agent/test_effect_runner.py agent/test_heartbeat_schedule.py agent/test_lossy_link.py",
        "agent/test_daemon.py agent/test_many_peers.py agent/test_places.py agent/reloads agent/test_takings.py "
        "agent/test_service_data.py agent/system/test_control_socket.py agent/hosting",
    ),
    "agent/hosting": Target(
        "agent/hosting/data_handovers.py agent/hosting/dead_connections.py agent/hosting/readiness.py "
        "agent/hosting/waiting_clients.py agent/hosting/kept_orders.py agent/hosting/paused_services.py",
        "agent/hosting",
        "agent/hosting/test_data_handovers.py agent/hosting/test_dead_connections.py agent/hosting/test_readiness.py "
        "agent/hosting/test_services.py agent/hosting/test_waiting_clients.py",
    ),
    "builds": Target(
        "services/build_source/source.py services/builds/commands/review.py services/builds/commands/build_run.py "
        "services/builds/system/limits.py services/build_source/translation.py",
        "services/build_source services/builds",
    ),
    "deliveries": Target("services/mounted_folders/commands/delivery.py", "services/mounted_folders"),
    "stores": Target("core/node_stores.py controller/emptying/left_behind.py", "controller/test_node_stores.py"),
    "standalone-layers": Target(
        "services/layers/standalone.py runtime/system/layers/standalone.py runtime/system/stop.py",
        "services/layers/test_standalone.py runtime/test_standalone_layers.py runtime/test_leftovers.py",
    ),
    "undoing": Target(
        "services/health/home_pages.py core/model/present_addresses.py",
        "services/updates/test_home_pages.py services/updates/test_new_address.py",
    ),
    "swaps": Target(
        "controller/emptying/plan.py controller/protection/costs.py backup/relocation.py",
        "controller/emptying controller/protection backup/test_relocation.py",
    ),
    "local names": Target(
        "sites/local_names.py discovery/name_claims.py",
        "sites/test_local_names.py sites/test_name_redirects.py discovery/test_name_claims.py",
    ),
    "balance": Target("core/balance.py", "controller/commands/test_balance.py controller/commands/test_unused_nodes.py"),
    "slow starts": Target("core/slow_starts.py", "core/test_slow_starts.py"),
    "apps/add": Target(
        "inventory/survival.py apps/needs.py apps/commands/disk_choice.py apps/commands/app_batch.py",
        "apps/commands/test_check_marks.py apps/commands/test_app_batch.py apps/mounts/test_disks.py",
    ),
    "closed ports": Target(
        "services/firewall/address_owners.py services/firewall/restrictions.py sites/guarded_ports.py "
        "controller/plan/recipe_ports.py controller/plan/closings.py",
        "controller/plan/test_closings.py apps/recipes/test_closed_ports.py sites/test_users.py",
        "services/firewall/test_address_owners.py services/firewall/test_restrictions.py",
    ),
    "private values": Target(
        "core/private_values.py controller/cluster/installed_inventory.py",
        "services/private/test_hidden_values.py controller/cluster/test_installed_inventory.py",
        "controller/cluster/test_up_of_one_app.py controller/recovery/test_decision.py",
    ),
    "retirement": Target(
        "controller/cluster/retirement.py",
        "controller/cluster/test_membership.py controller/keys/test_access_removal.py controller/keys/test_members.py",
    ),
    "runtime/system": Target(
        "runtime/system/stop.py runtime/system/layers/placement.py",
        "runtime",
        "runtime/test_layers.py runtime/test_links.py",
    ),
    "majority": Target("core/majority.py", "core/test_majority.py"),
    "placement": Target("core/placement.py", "core/test_placement.py", "controller/commands/test_balance.py"),
    "backup": Target(
        "backup/versions.py",
        "backup",
        "backup/test_first_backup.py backup/test_groups.py backup/test_job.py backup/test_listed_versions.py "
        "backup/test_marks.py",
    ),
    "cards": Target(
        "cards/flashing cards/writable_disks.py",
        "cards/flashing cards/test_writable_disks.py",
        "cards/flashing/test_boot_partition.py cards/commands",
    ),
    "controller/edits": Target(
        "controller/edits volumes/remote/swap.py",
        "controller/edits",
        "controller/edits/test_verdict.py",
        "controller/edits/test_random_edits.py controller/edits/test_real_file_systems.py data_safety "
        "volumes/system/test_folder_gate.py",
    ),
    "controller/plan": Target(
        "controller/plan/desired_state.py",
        "controller/plan/test_desired_*.py",
        "services/install/test_desired_services.py volumes/install",
    ),
    "controller/recovery": Target("controller/recovery/**", "controller/recovery/**", "data_safety"),
    "core/conditions": Target(
        "core/conditions",
        "core/conditions core/texts",
        "monitoring/doctor lights sites/test_outages.py",
    ),
    "doctor": Target("monitoring/doctor", "monitoring/doctor", "monitoring/commands"),
    "failover": Target(
        "failover failover/membership core/model/timing.py",
        "failover failover/membership",
        "controller/recovery/test_returning_agents.py agent/test_daemon.py agent/reloads agent/hosting",
        "lab/simulation",
    ),
    "failover/system": Target("failover/system failover/tuning", "failover/system failover/tuning"),
    "notifications/rules": Target(
        "notifications/rules",
        "notifications notifications/rules notifications/commands notifications/system/test_state.py",
        "notifications/rules/test_delivery.py notifications/rules/test_upkeep.py sites/test_outages.py",
        "notifications/rules/test_outages.py",
    ),
    "outages": Target(
        "power/drill/outage.py lab/client_log.py", "power/drill lab/test_client_log*.py lab/demo/test_report.py"
    ),
    "apps/compose": Target(
        "apps/compose apps/database_files.py", "apps/compose", "apps/commands/test_app*.py apps/commands/test_import_*.py"
    ),
    "moves": Target(
        "apps/moves/sequence.py apps/moves/stop_notes.py apps/moves/folder_matching.py apps/moves/listings.py "
        "apps/moves/commands/docker_side.py apps/moves/commands/transfer.py apps/moves/commands/folder_exchange.py "
        "core/app_marks.py services/orders/mark_storage.py",
        "apps/moves/test_sequence.py apps/moves/test_sides.py agent/hosting/test_app_marks.py",
        "apps/moves/test_[!s]*.py apps/mounts/test_plan.py",
    ),
    "services/layers": Target(
        "services/layers/settings_digest.py services/layers/usage.py apps/mounts/layer_volumes.py "
        "runtime/system/layers/placement.py services/layers/remote/restored_layers.py",
        "services/layers runtime/test_renamed_layers.py",
    ),
    "moves/plan": Target(
        "apps/mounts/plan.py apps/mounts/old_folders.py apps/mounts/regrouping.py apps/moves/proxy_decision.py "
        "apps/moves/settings/comparison.py",
        "apps/mounts apps/moves/test_old_proxy.py apps/moves/test_docker_settings.py",
    ),
    "runtime": Target("runtime/rules", "runtime", "runtime/test_layers.py runtime/test_links.py", "services/firewall"),
    "services/links": Target(
        "services/links/peers.py services/links/calls.py services/links/machine_ports.py",
        "services/links/test_peers.py services/links/test_machine_ports.py apps/links",
    ),
    "services/card": Target(
        "services/card/system/verification.py provision/remote/card/repair.py",
        "services/card/test_verification.py",
        "services/containers/test_damaged_store.py",
    ),
    "services/probes": Target(
        "services/probes/ways.py agent/hosting/reachability.py services/health/called_ports.py",
        "services/probes agent/test_reachability.py agent/hosting/test_readiness.py apps/links/test_plan.py",
    ),
    "old-addresses": Target(
        "services/old_addresses/ports.py controller/old_addresses/commands/handover.py",
        "services/old_addresses controller/old_addresses",
    ),
    "packet-rules": Target(
        "controller/plan/packet_rules.py services/firewall/containers.py services/old_addresses/section.py "
        "agent/system/ruleset_watch.py services/firewall/lost_rules.py",
        "services/old_addresses/test_ports.py agent/system/test_ruleset_watch.py",
        "services/firewall services/old_addresses/test_packet_rules.py sites/vpn/test_forwarding.py",
    ),
    "old-firewall": Target(
        "apps/moves/old_firewall.py apps/moves/forwarded_ports.py",
        "apps/moves/test_port_question.py",
        "apps/moves/test_old_firewall.py",
    ),
    "services/timers": Target("services/timers/run_decision.py", "services/timers/test_turn.py"),
    "moves/proof": Target(
        "apps/moves/proof/comparison.py apps/moves/proof/mount_comparison.py apps/moves/proof/verdict.py", "apps/moves/proof"
    ),
    "services/rehearsals": Target(
        "services/rehearsals/schedule.py services/rehearsals/system/rehearsal_slot.py services/rehearsals/copy_settings.py",
        "services/rehearsals",
    ),
    "services/rules": Target(
        "services/rules",
        "services/rules",
        "services/rules/test_situations.py services/daemon services/install/test_start_checks.py",
    ),
    "services/updates": Target("services/updates/**", "services/updates/**", "services/updates/test_power_cuts.py"),
    "single-rules": Target(
        "jobs/slots.py lights/state_colours.py monitoring/web/page_access.py agent/clients/restart_order.py",
        "jobs lights monitoring/web power/test_rolling*.py",
        "core/system/network/test_http_server.py lights/worker",
    ),
    "sites": Target(
        "sites/acme/rules sites/acme/daemon/renewer.py sites/readiness.py sites/system/front_door_drain.py "
        "services/install/draining.py sites/missed_access_rules.py sites/outages.py",
        "sites sites/acme",
        "sites/test_reverse_proxy.py sites/test_proxying.py",
    ),
    "trust": Target("provision/trust", "provision/trust", "provision/ssh/test_host_keys.py"),
    "vitals": Target("core/vitals", "core/vitals", "agent/system/sensors monitoring/doctor lights/commands"),
    "volumes": Target(
        "volumes/rules volumes/daemon/handovers.py volumes/daemon/stalls.py volumes/daemon/warm_starts.py "
        "volumes/daemon/first_copy.py volumes/daemon/scheduler.py",
        "volumes/rules volumes/daemon",
        "volumes/daemon/test_daemon.py volumes/daemon/test_failing_storage.py volumes/daemon/test_simulation.py",
        "volumes/daemon/test_lineage.py volumes/daemon/test_mirrors.py volumes/system/test_stored_data.py "
        "volumes/system/test_folder_gate.py",
    ),
    "wire": Target("failover/wire", "failover/wire", "failover/wire/test_fuzz.py agent/test_service_data.py"),
}


def target_of(name: str) -> Target | None:
    """A target by its name, or one of its files by the path below picluster/."""
    narrowed = (Target(name, *one.rounds) for one in TARGETS.values() if f"picluster/{name}" in one.files())
    return TARGETS.get(name) or next(narrowed, None)
