"""Checks of services for `picluster doctor`."""

from picluster.monitoring.doctor.checks import Check, Checks
from picluster.monitoring.doctor.findings import for_each_node
from picluster.services.checks import name_servers, running, storage

PART = Checks(
    (
        Check("running", "services", "clients depend on the service behind each address", running.check_services_run),
        Check(
            "second node",
            "services",
            "a service survives the failure of its Pi only if another one can run it",
            running.check_successors,
        ),
        Check("volume space", "services", "a service cannot write to a full volume", storage.check_volume_space),
        Check("card wear", "services", "writes wear out SD cards", storage.check_card_wear),
        Check(
            "container files",
            "services",
            "what a container writes outside its mounts takes up space in its volume and is copied to other Pis",
            for_each_node(storage.check_layers),
        ),
        Check(
            "kernel modules",
            "services",
            "a service's data cannot move to a node without them",
            running.check_kernel_modules,
        ),
        Check(
            "DNS devices", "services", "devices use the DNS server that the router announces", name_servers.check_dns_clients
        ),
        Check(
            "DNS by IPv6",
            "services",
            "devices that know another DNS server may use it and bypass your names and filters",
            name_servers.check_ipv6_dns_servers,
        ),
        Check(
            "DNS of the nodes",
            "services",
            "while your own DNS server is down, a node without a fallback cannot install packages or set its clock",
            name_servers.check_fallback_dns,
        ),
        Check(
            "shared databases",
            "services",
            "SQLite needs locks and shared memory that do not work across machines, so it hangs or loses data",
            storage.check_shared_databases,
        ),
        Check("maintenance", "services", "services are not started or moved during maintenance", running.check_maintenance),
    )
)
