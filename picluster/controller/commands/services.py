"""Show where each service runs and which node would take over. Add, stop, start and remove services.

    picluster services --watch    refresh the list every second

An app's name refers to all its containers; a name such as immich/database refers to one.
See docs/guides/services.md, docs/guides/updates.md, docs/guides/recipes.md and docs/guides/compose.md.

Exit code 0: all services are running; 1: some are not; 2: no node answered.
"""

from __future__ import annotations

from picluster.core.console.command import CommandGroup, Subcommand

COMMAND = CommandGroup(
    Subcommand("", "list all services", "picluster.services.commands.list_services:LIST"),
    Subcommand(
        "ps",
        "list apps and services and where they run",
        "picluster.services.commands.list_services:PS",
        "    picluster services ps              list all apps and services; healthy ones get a single row\n"
        "    picluster services ps immich       show one app in detail\n"
        "    picluster services ps immich -w    watch one app until Ctrl-C\n\n"
        "See docs/guides/services.md.",
    ),
    Subcommand(
        "add",
        "add a service from a recipe, or apps from Compose folders or a Docker host",
        "picluster.apps.commands.add_service",
        "    picluster services add                  list the recipes\n"
        "    picluster services add mosquitto        add a service from its recipe\n"
        "    picluster services add ./immich         add the app whose Compose file is in this folder\n"
        "    picluster services add --from me@old    add the apps that Docker runs on that machine\n\n"
        "The command edits the inventory. `picluster up` then installs the additions. See docs/guides/recipes.md and\n"
        "docs/guides/moving-in.md.",
    ),
    Subcommand(
        "copy",
        "copy an app's existing Docker data into its volume",
        "picluster.apps.commands.copy_data",
        "    picluster services copy immich                              copy from the folder of its Compose file\n"
        "    picluster services copy immich --from me@old:/opt/immich    copy from another machine, over SSH\n\n"
        "See docs/guides/compose.md.",
    ),
    Subcommand(
        "export",
        "move apps and their data from the Pis to a Docker host",
        "picluster.controller.old_addresses.commands.export",
        "    picluster services export immich --to me@nas    run immich under Docker on nas from now on\n\n"
        "The named apps move together. If one responds differently there than on the Pis, all are moved back.\n"
        "After an interruption, run the command again. See docs/guides/moving-in.md.",
    ),
    Subcommand(
        "import",
        "do a one-time import of a Compose file's services into the inventory",
        "picluster.apps.commands.import_services",
        "    picluster services import compose.yml    write its services into the inventory\n\n"
        "Later changes to the Compose file have no effect. To keep using that file, run `picluster services add FOLDER`\n"
        "instead. See docs/guides/compose.md.",
    ),
    Subcommand(
        "remove",
        "remove an app, service or site from the inventory; its data is kept",
        "picluster.apps.commands.remove_service",
        "    picluster services remove wiki             remove wiki from the inventory\n"
        "    picluster services remove --delete-data    list the data left by removed services\n\n"
        "`picluster up` then removes the service from the Pis. See docs/guides/services.md.",
    ),
    Subcommand(
        "update",
        "look for newer container images and tags; `picluster up` installs them",
        "picluster.services.commands.update_images",
        "    picluster services update                  look for newer images of all apps and services\n"
        "    picluster services update wiki --to 2.5    choose this tag for wiki\n\n"
        "This command updates your apps. `picluster upgrade` updates picluster itself on the nodes, and `picluster\n"
        "system-update` updates their Debian packages. See docs/guides/updates.md.",
    ),
    Subcommand(
        "renew",
        "update a service to the current version of its recipe; your changes are kept",
        "picluster.apps.commands.renew_service",
        "    picluster services renew --dry-run    show what has changed in the recipes of your services\n"
        "    picluster services renew mosquitto    update one service from its recipe\n\n"
        "See docs/guides/recipes.md.",
    ),
    Subcommand(
        "password",
        "change the password of a recipe-based service or a site user (USER@SITE)",
        "picluster.controller.commands.service_password",
        "    picluster services password pihole                        change the password of a service\n"
        "    picluster services password anna@printer.home             change a site user's password\n"
        "    picluster services password anna@printer.home --remove    remove that user\n\n"
        "The command asks for the new password; with --yes it generates one. See docs/guides/recipes.md and\n"
        "docs/guides/sites.md.",
    ),
    Subcommand(
        "rollback",
        "return an app or service to the version and data from before its last update",
        "picluster.services.commands.rollback",
        "    picluster services rollback wiki                restore the previous version and its data\n"
        "    picluster services rollback wiki --keep-data    restore the previous version, keep the current data\n\n"
        "See docs/guides/updates.md.",
    ),
    Subcommand(
        "kept",
        "list, restore or delete the earlier data that picluster has set aside",
        "picluster.services.commands.kept_data",
        "    picluster services kept                       list set-aside data on all nodes, with age and size\n"
        "    picluster services kept --restore 3fa9c1d2    restore this data and set the current data aside\n"
        "    picluster services kept --delete 3fa9c1d2     permanently delete this data\n\n"
        "See docs/guides/volumes.md.",
    ),
    Subcommand(
        "rehearse",
        "test a failover: whether the node that would take over an app can start it",
        "picluster.services.commands.rehearse_takeovers",
        "    picluster services rehearse           test the takeover of every app\n"
        "    picluster services rehearse immich    test the takeover of one app\n\n"
        "The successor starts the app on a snapshot of its replica, while the real app keeps running. To test\n"
        "restoring a backup instead, use `picluster rehearse`. See docs/guides/takeovers.md. Exit code 0: each\n"
        "app passed its rehearsal.",
    ),
    Subcommand(
        "accept",
        "let a service start on an older copy of its data, or with an untested version",
        "picluster.services.commands.accept_version",
        "    picluster services accept wiki --dry-run    show what would be accepted\n"
        "    picluster services accept wiki              start wiki despite older data or an untested version\n\n"
        "It also lets the Pis start an app whose Docker host was lost, either during a migration or after an\n"
        "export. See docs/guides/lost.md and docs/guides/updates.md.",
    ),
    Subcommand(
        "stop",
        "stop a service on all nodes and keep it stopped",
        "picluster.services.commands.orders:STOP",
        "    picluster services stop immich    stop all containers of the app immich\n\nSee docs/guides/services.md.",
    ),
    Subcommand(
        "start",
        "start a service that was stopped",
        "picluster.services.commands.orders:START",
        "    picluster services start immich    start the app immich again\n\nSee docs/guides/services.md.",
    ),
    Subcommand(
        "restart",
        "restart a service, one node at a time if it runs on several",
        "picluster.controller.commands.restart:COMMAND",
        "    picluster services restart immich    restart the app immich\n\nSee docs/guides/services.md.",
    ),
    Subcommand(
        "logs",
        "show the log of a service",
        "picluster.services.commands.logs:SERVICE_LOGS",
        "    picluster services logs immich       show the last lines from every node it has run on\n"
        "    picluster services logs immich -f    keep showing new lines\n\n"
        "See docs/guides/logs.md.",
    ),
    Subcommand(
        "exec",
        "run a command (default: sh) in a container",
        "picluster.services.commands.exec_in_container",
        "    picluster services exec immich/server             open a shell in this container\n"
        "    picluster services exec immich/server ls /data    run one command there\n\n"
        "As with Docker, -w is --workdir, and options come before the name. -it is accepted, but not needed. See\n"
        "docs/guides/compose.md.",
    ),
    Subcommand(
        "run",
        "run a command in a new container with an app's data, even if the app is stopped",
        "picluster.services.commands.run_in_container",
        "    picluster services run wiki/web migrate            run a command with this container's image and data\n"
        "    picluster services run --entrypoint sh wiki/web    open a shell there\n\n"
        "This is docker compose run --rm. What the command writes outside the mounts is discarded. It is ended if the\n"
        "container starts, stops or moves. See docs/guides/compose.md. Exit code: that of the command, or 125 if the node\n"
        "refuses it.",
    ),
    Subcommand(
        "cp",
        "copy files or folders to or from a container, even a stopped one",
        "picluster.services.commands.copy_files",
        "    picluster services cp ./theme gitea:/data/custom    copy a folder into a container\n"
        "    picluster services cp gitea/db:/tmp/dump.sql .      copy a file out of a container\n\n"
        "Paths work as in docker compose cp. See docs/guides/compose.md.",
    ),
)
