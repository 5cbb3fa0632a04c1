"""Which stories run at every landing, and which code each of the others is about."""

MACHINES = "tests/machines/"
FIXED = (
    "tests/scenarios/",
    f"{MACHINES}apps/test_life_of_an_app.py",
    f"{MACHINES}apps/test_zoo.py::test_ntfy",
    f"{MACHINES}cluster/test_boards.py::test_one_fault_of_a_whole_pi_after_the_other",
    f"{MACHINES}cluster/test_service.py",
    f"{MACHINES}portable/test_readme.py",
    f"{MACHINES}provision/test_upgrades.py::test_an_updated_app_of_0_4_0",
    f"{MACHINES}services/test_services.py",
    f"{MACHINES}services/test_volumes.py",
)
"""How their names begin."""
COVERED = {
    "apps/test_as_under_docker": "apps/compose services/containers services/sections services/system services/rules",
    "apps/test_container_starts": "services/systemd services/containers services/sections services/install",
    "apps/test_copied_files": "services/files",
    "apps/test_data_of_an_app": "controller/edits controller/recovery provision/remote/edits services/commands",
    "apps/test_full_card": "services/card provision/remote/card",
    "apps/test_life_of_an_app": "services volumes inventory",
    "apps/test_many_apps": "agent/hosting services/daemon services/rules volumes/daemon",
    "apps/test_moving_in": "apps/moves",
    "apps/test_new_settings": "services/updates controller/plan",
    "apps/test_old_docker": "apps/moves",
    "apps/test_older_copy": "core/conditions services/commands",
    "apps/test_one_pi_becomes_three": "apps/moves apps/routes",
    "apps/test_pauses": "agent failover services/daemon services/rules volumes/daemon",
    "apps/test_rehearsed_takeovers": "services/rehearsals services/daemon core/conditions",
    "apps/test_routes": "apps/routes apps/moves sites",
    "apps/test_small_edits": "controller/plan services/updates volumes/daemon",
    "apps/test_updates_of_an_app": "services/updates apps/compose backup",
    "apps/test_versions_of_an_app": "services/updates services/commands agent/hosting",
    "apps/test_zoo": "apps/compose services/containers services/sections services/rehearsals",
    "cluster/test_boards": "agent failover core/system",
    "cluster/test_control_groups": "lab/booted",
    "cluster/test_doctor": "monitoring/doctor",
    "cluster/test_drill": "power monitoring/history",
    "cluster/test_dry_runs": "cli core/console controller/commands",
    "cluster/test_history": "monitoring/history",
    "cluster/test_memory": "services/system services/rules",
    "cluster/test_notifications": "notifications core/conditions",
    "cluster/test_planned_work": "services/install agent/hosting power",
    "cluster/test_real_ntfy": "notifications/system",
    "cluster/test_service": "agent",
    "cluster/test_small_pis": "lab/booted",
    "cluster/test_standing": "lab/booted lab/commands",
    "cluster/test_worst_days": "controller/recovery backup volumes",
    "portable/test_first_evening": "core/portable provision/ssh",
    "portable/test_pi_as_controller": "provision/software controller/commands",
    "portable/test_readme": "cli controller",
    "portable/test_s3": "backup",
    "portable/test_windows": "core/portable cli",
    "provision/test_cards": "cards discovery",
    "provision/test_controllers": "controller/commands provision/trust",
    "provision/test_distributions": "provision services/install",
    "provision/test_fresh": "lab/booted",
    "provision/test_inventory": "inventory/commands provision/trust",
    "provision/test_life": "controller failover",
    "provision/test_network_manager": "failover/system agent/system",
    "provision/test_provisioning_bench": "provision/nodes",
    "provision/test_release": "failover/wire",
    "provision/test_remote": "provision/remote",
    "provision/test_up": "controller/plan provision dashboard lights",
    "provision/test_up_faults": "provision",
    "provision/test_up_wait": "discovery controller/commands",
    "provision/test_upgrades": "provision/software services/updates volumes backup",
    "services/test_arm_kernel": "volumes/system failover/system",
    "services/test_backup": "backup",
    "services/test_compose": "apps/compose services/containers services/sections",
    "services/test_compose_order": "apps/compose services/rules",
    "services/test_containers": "services/containers services/sections services/updates controller/edits",
    "services/test_dns": "service_recipes services/checks",
    "services/test_fencing": "power",
    "services/test_from_outside": "sites/vpn sites/acme",
    "services/test_home_assistant": "service_recipes",
    "services/test_household": "services volumes notifications",
    "services/test_interrupted_updates": "services/updates",
    "services/test_maintenance": "agent/hosting services/rules",
    "services/test_mirrors": "volumes",
    "services/test_recipes": "service_recipes apps/recipes power/drill",
    "services/test_services": "services/rules services/daemon agent/hosting",
    "services/test_services_by_hand": "services/daemon agent/hosting",
    "services/test_services_remote": "services/commands services/updates",
    "services/test_services_up": "services/install",
    "services/test_shared_folder": "service_recipes volumes",
    "services/test_sites": "sites",
    "services/test_slurm": "service_recipes",
    "services/test_spread": "jobs",
    "services/test_system_update": "power",
    "services/test_updates": "services/updates",
    "services/test_volumes": "volumes",
}
"""Folders below picluster/, by the file below tests/machines/. Other stories cover the package that their folder mirrors."""
ELSEWHERE = {"service_recipes": "inventory/services/", "benchmarks": "benchmarks/", "portable": "picluster/core/portable/"}


def file_of(story):
    return story.partition("::")[0]


def folders_of(story):
    """The folders of the repository that it is about."""
    name = file_of(story).removeprefix(MACHINES).removesuffix(".py")
    folders = COVERED.get(name, story.split("/")[1]).split()
    return [ELSEWHERE.get(folder, f"picluster/{folder}/") for folder in folders]
