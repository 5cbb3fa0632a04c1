"""Show where each service runs and which node would take over. Add, stop, start and remove services.

An app's name stands for all of its containers, and immich/database for one.
See docs/guides/services.md, docs/guides/updates.md, docs/guides/recipes.md and docs/guides/compose.md.

Exit code 0: all services run; 1: one does not; 2: no node answered.
"""

from __future__ import annotations

from picluster.core.console.command import CommandGroup, Subcommand

COMMAND = CommandGroup(
    Subcommand("", "list all services", "picluster.services.commands.list_services:LIST"),
    Subcommand("ps", "list apps and services, and where each runs", "picluster.services.commands.list_services:PS"),
    Subcommand(
        "add",
        "add a recipe, apps from folders with Compose files, or those of a Docker",
        "picluster.apps.commands.add_service",
        "Without a name, it lists the recipes. See docs/guides/recipes.md and docs/guides/moving-in.md.",
    ),
    Subcommand("copy", "bring the data that an app had before", "picluster.apps.commands.copy_data"),
    Subcommand("export", "give an app and its data to a machine with Docker", "picluster.apps.moves.commands.export_app"),
    Subcommand(
        "import", "copy the services of a Compose file into the inventory, once", "picluster.apps.commands.import_services"
    ),
    Subcommand(
        "remove", "take a service or site out of the inventory; its data stays", "picluster.apps.commands.remove_service"
    ),
    Subcommand(
        "update", "look for newer images and tags; `picluster up` installs them", "picluster.services.commands.update_images"
    ),
    Subcommand(
        "renew", "bring the fixes of its recipe to a service; your changes stay", "picluster.apps.commands.renew_service"
    ),
    Subcommand(
        "password",
        "change the password of a service from a recipe, or of USER@SITE, also on the Pis",
        "picluster.controller.commands.service_password",
        "It asks for the new one; with --yes one is made up.",
    ),
    Subcommand(
        "rollback", "go back to the version and the data from before the last update", "picluster.services.commands.rollback"
    ),
    Subcommand(
        "kept", "list the data that was set aside, bring some back, or delete it", "picluster.services.commands.kept_data"
    ),
    Subcommand(
        "rehearse",
        "let the successor try now whether it could start an app",
        "picluster.services.commands.rehearse_takeovers",
        "Exit code 0: each was tried, and answered. See docs/guides/takeovers.md.",
    ),
    Subcommand(
        "accept",
        "start it on an older copy of its data, or in a version that has had no trial",
        "picluster.services.commands.accept_version",
    ),
    Subcommand("stop", "stop a service on all nodes until you start it again", "picluster.services.commands.orders:STOP"),
    Subcommand("start", "start a service that was stopped", "picluster.services.commands.orders:START"),
    Subcommand(
        "restart",
        "restart a service, one node at a time if it runs on several",
        "picluster.services.commands.orders:RESTART",
    ),
    Subcommand("logs", "show the log of a service", "picluster.services.commands.logs:SERVICE_LOGS"),
    Subcommand(
        "exec",
        "run a command (default: sh) in a container",
        "picluster.services.commands.in_container",
        "As with Docker, -w is --workdir, and options stand before the name. -it is understood, and not needed.",
    ),
    Subcommand(
        "cp",
        "copy files or folders into a running container, or out of it",
        "picluster.services.commands.copy_files",
        "Paths mean the same as for docker compose cp. Example: picluster cp ./theme gitea:/data/custom",
    ),
)
