"""How a root certificate is installed on each system: the one text for the command line and the page that devices open.

The steps follow the makers' help: "Certificate stores" (Microsoft), "Change certificate trust policies on Mac" (Apple),
"Linux Cert Management" (Chromium), "Automatically trust third-party certificates" (Mozilla), and
man 8 update-ca-certificates.
"""

from __future__ import annotations

from picluster.core.frozen import frozen_dataclass

FILE = "{file}"
"""The placeholder in a step for the file of the root certificate."""
NAME = "{name}"
"""The placeholder in a step for the name under which devices list the root certificate."""


@frozen_dataclass
class InstallationGuide:
    """The steps that install a root certificate on one operating system or browser."""

    name: str
    steps: tuple[str, ...]

    def format_steps(self, file: str, name: str) -> tuple[str, ...]:
        """Return the installation steps with the root certificate's file name and display name filled in."""
        return tuple(step.replace(FILE, file).replace(NAME, name) for step in self.steps)


INSTALLATION_GUIDES = (
    InstallationGuide(
        "iPhone, iPad",
        (
            "Open {file} in Safari, and allow the download.",
            "Settings → Profile Downloaded → Install, within 8 minutes.",
            "Settings → General → About → Certificate Trust Settings: switch on “{name}”.",
        ),
    ),
    InstallationGuide(
        "Android",
        (
            "Download {file}.",
            "Settings → Security & privacy → More security & privacy → Encryption & credentials → Install a certificate → "
            "CA certificate → Install anyway. The names vary by phone: search the settings for “CA certificate”.",
            "Choose {file}. Browsers trust it now; other apps only if their developers allow it.",
        ),
    ),
    InstallationGuide(
        "Windows",
        (
            "Download {file}, press Windows+R, and open certmgr.msc.",
            "Right-click Trusted Root Certification Authorities → All Tasks → Import, and choose {file}.",
            "Confirm the warning, and restart the browser.",
        ),
    ),
    InstallationGuide(
        "macOS",
        (
            "Download {file}, and open it: Keychain Access adds it to the keychain “login”.",
            "Double-click “{name}” there → Trust → When using this certificate: Always Trust.",
        ),
    ),
    InstallationGuide(
        "Linux",
        (
            "For programs (Debian, Ubuntu, Raspberry Pi OS): sudo cp {file} /usr/local/share/ca-certificates/ && sudo "
            "update-ca-certificates",
            "For Chrome and Chromium: chrome://settings/certificates → Local certificates → Installed by you → Trusted "
            "Certificates → Import {file}.",
        ),
    ),
    InstallationGuide(
        "Firefox",
        (
            "On Windows, macOS and Android it uses the system's certificates (since version 120).",
            "On Linux: Settings → Privacy & Security → Certificates → View Certificates → Authorities → Import {file}, and "
            "tick “Trust this CA to identify websites”.",
        ),
    ),
)
