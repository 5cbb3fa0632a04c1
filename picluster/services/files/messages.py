"""What the controller and a node tell each other about a copy."""

import errno

from picluster.core.frozen import frozen_dataclass

DATA = "="
"""A line that begins with this has a piece of the tar file, in Base64."""
FIXES = {
    errno.EROFS: "If it comes from the app's folder, change it there and run picluster up",
    errno.ENOENT: "Check the path; container paths start at /",
}


@frozen_dataclass
class CopyOrder:
    container: str
    path: str
    is_upload: bool
    follow_link: bool = False
    keeps_owners: bool = False
    is_one_tree: bool = True
    """Whether the upload is one file or folder. Otherwise it is a tar file of the owner's."""
    only_lists: bool = False


@frozen_dataclass
class CopySummary:
    size_bytes: int = 0
    warning: str = ""
    place: str = ""
    """The path of the copy."""
    is_temporary: bool = False
    """Whether the copy is in no volume, and so ends with the container."""
    is_missing: bool = False
    """Whether the copy has failed because a path does not exist."""


def describe_error(error: Exception) -> str:
    """Return a message for an error of a copy, with the file's name and a fix if they are known."""
    if not isinstance(error, OSError) or not error.filename:
        return str(error)
    problem = f"{error.filename}: {error.strerror}"
    return f"{problem}. {FIXES[error.errno]}" if error.errno in FIXES else problem
