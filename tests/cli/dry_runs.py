"""What each command does with `--dry-run`. A new command needs a row in one of these tables."""

REFUSING = {
    *("demo", "check", "discover", "edit", "backup", "rehearse", "status", "watch", "events", "availability"),
    *("doctor", "logs", "lights", "identify", "standby", "active", "maintenance", "run", "ssh", "reboot", "shutdown"),
    *("forget-host", "reset", "inventory", "agent", "companion", "executor", "replicator", "notifier", "reload", "docs"),
    *("completion", "simulate", "key", "key rotate", "certificates", "certificates root", "vpn", "vpn add", "vpn remove"),
    *("node add", "node remove", "node replace", "image list", "image fetch", "image prepare", "image verify"),
    *("notify", "notify add", "notify test", "notify show", "notify versions", "notify remove"),
    *("nightly", "nightly off"),
    *("services", "services ps", "services logs"),
    *("services password", "services rehearse", "services exec", "services run", "volumes", "volumes open", "volumes close"),
    *("volumes accept", "volumes check", "volumes discard", "volumes move", "volumes start-empty"),
    *("lab up", "lab down", "lab plugs", "lab status", "lab cut", "lab plug", "lab freeze", "lab thaw", "lab reboot"),
    *("lab shell", "lab run", "lab flash", "lab stall", "lab switch"),
}
# The rows below have the command, its further words, and a text that shows that it has come as far as its plan.
AT_THE_DESK = [
    ("new", "cabin --no-look --nodes=3 --yes", "[nodes.pi3]"),
    ("new", "home --yes", "would not be changed"),
    ("services add", "dns --set address=192.0.2.8 --yes", "[services.dns]"),
    ("services add", "stacks/wiki --set address=192.0.2.8 --yes", "[apps.wiki]"),
    ("services add", "stacks --set address=192.0.2.8 --yes", "[apps.wiki]"),
    ("services import", "stacks/wiki --set address=192.0.2.8 --yes", "[services.wiki]"),
    ("services remove", "mosquitto --yes", "loses [services.mosquitto]"),
    ("nightly on", "--yes", "gets a key by which it is root"),
    ("services renew", "--yes", "the recipe has changes"),
    ("power", "pi1 off --force --yes", "pi1"),
    ("tune", "--from pi1.json -i home", "+lease_ms"),
]
WITH_A_CARD = [("image flash", "pi1 --serial {serial} --loop-devices --yes", "pi1")]
ON_NEW_PIS = [("up", "--yes", "album")]
ON_RUNNING_PIS = [
    ("up", "--force-recreate --delete-layer album --yes", "album"),
    ("services stop", "album", "this would stop"),
    ("services start", "album", "this would start"),
    ("services restart", "album", "this would restart"),
    ("services update", "album --to 1 --yes", "album:2"),
    ("services rollback", "album --yes", "rolls back to the version"),
    ("services kept", "--restore {kept} --yes", "Replace"),
    ("services kept", "--delete {kept} --yes", "Permanently delete this data"),
    ("services copy", "album --stopped --yes", "→ /srv/album"),
    ("services cp", "album/compose.yml album:/data", "this would copy"),
    ("services export", "album --to pi3 --yes", "starts on pi3"),
    ("float", "10.77.0.77 --yes", "The Pis will take over"),
    ("move", "--balance", "move"),
    ("spread", "-- touch /var/tmp/spread-{{}} ::: a b", "pi3"),
    ("drill", "album --yes", "album"),
    ("system-update", "--yes", "pi3"),
]
WITH_A_BACKUP = [
    ("restore", "album --yes", "Replace the data of album"),
    ("restore", "album /data/note --yes", "Restore /data/note of album"),
    ("restore", "album --to /srv/album/photos/extracted", "this would extract"),
]
AFTER_AN_EDIT = [("up", "--yes", "album"), ("up", "album --yes", "album"), ("upgrade", "--yes", "pi3")]
AFTER_A_LOSS = [("services accept", "album --yes", "It is missing all later changes"), ("recover", "--yes", "album")]
RUNNING = [*AT_THE_DESK, *WITH_A_CARD, *ON_NEW_PIS, *ON_RUNNING_PIS, *WITH_A_BACKUP, *AFTER_AN_EDIT, *AFTER_A_LOSS]
NOT_COMPARED = {".cache", "known_hosts", "known_hosts.old"}


def read_files(folder):
    """Return the content of all files below the folder, except for downloads and the host keys that a login has seen."""
    paths = (path for path in folder.rglob("*") if not NOT_COMPARED & {*path.relative_to(folder).parts})
    return {str(path.relative_to(folder)): path.is_file() and path.read_bytes() for path in paths}
