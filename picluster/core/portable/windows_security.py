"""Access to files on Windows: locks, and the lists that take the place of modes (learn.microsoft.com, "File Security and
Access Rights").

A private file can be read by its user, the system and the administrators. OpenSSH for Windows demands the same of its keys.
"""

from __future__ import annotations

import ctypes
import msvcrt
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from ctypes import POINTER, byref, c_int, c_void_p
from ctypes.wintypes import BOOL, DWORD, HANDLE, LPCWSTR, LPWSTR, WORD
from functools import cache
from pathlib import Path
from typing import Any

assert sys.platform == "win32"


# winnt.h, accctrl.h, fileapi.h
GENERIC_READ = 0x80000000
GENERIC_WRITE = 0x40000000
GENERIC_ALL = 0x10000000
FILE_READ_DATA = 0x1
SHARE_ALL = 0x7
"""Others may read, write, rename and delete the open file, as on POSIX."""
CREATE_NEW = 1
OPEN_EXISTING = 3
OPEN_ALWAYS = 4
FILE_ATTRIBUTE_NORMAL = 0x80
TOKEN_QUERY = 0x8
TOKEN_USER = 1
SE_FILE_OBJECT = 1
DACL_SECURITY_INFORMATION = 0x4
ACCESS_ALLOWED = 0
ERROR_LOCK_VIOLATION = 33
LOCKED_BYTE = (0, 256)
"""Lower and upper half of its place. A lock also stops readers, so it lies far beyond the end of the file."""
THIS_PROCESS = HANDLE(-1).value
INVALID_HANDLE = HANDLE(-1).value
EVERYONE = "S-1-1-0"
TRUSTED_SIDS = ("S-1-5-18", "S-1-5-32-544", "S-1-3-0", "S-1-3-4")
"""The system, the administrators, and two names for the owner."""
APPLICATION_SID_PREFIX = "S-1-15-"
"""The SIDs with this prefix only narrow what a user's sandboxed programs may do."""


class _Attributes(ctypes.Structure):
    """The struct SECURITY_ATTRIBUTES."""

    _fields_ = (("length", DWORD), ("descriptor", c_void_p), ("inherit_handle", BOOL))


class _List(ctypes.Structure):
    """The struct ACL: the header of an access control list."""

    _fields_ = (("revision", WORD), ("size", WORD), ("count", WORD))


class _Entry(ctypes.Structure):
    """The struct ACCESS_ALLOWED_ACE: one entry of an access control list."""

    _fields_ = (("kind", ctypes.c_ubyte), ("flags", ctypes.c_ubyte), ("size", WORD), ("rights", DWORD), ("sid", DWORD))


_kernel = ctypes.WinDLL("kernel32", use_last_error=True)
_security = ctypes.WinDLL("advapi32", use_last_error=True)
_kernel.CreateFileW.restype = HANDLE
_kernel.CreateFileW.argtypes = (LPCWSTR, DWORD, DWORD, c_void_p, DWORD, DWORD, HANDLE)
_security.GetNamedSecurityInfoW.argtypes = (LPCWSTR, c_int, DWORD, *[c_void_p] * 5)


def open_file(path: Path, flags: int, *, private: bool) -> int:
    """Open a file like `os.open`. A new `private` file has a restricted access list from the start; another one inherits
    that of its folder.

    Of `flags`, only the access mode, O_CREAT, O_EXCL and O_APPEND have an effect; O_TRUNC has none.
    """
    access = {os.O_WRONLY: GENERIC_WRITE, os.O_RDWR: GENERIC_READ | GENERIC_WRITE}.get(flags & 3, GENERIC_READ)
    creation = OPEN_EXISTING
    if flags & os.O_CREAT:
        creation = CREATE_NEW if flags & os.O_EXCL else OPEN_ALWAYS
    with _allocate_private_attributes("") as attributes:
        security = attributes if private else None
        handle = _kernel.CreateFileW(str(path), access, SHARE_ALL, security, creation, FILE_ATTRIBUTE_NORMAL, None)
        _require_success(handle != INVALID_HANDLE, path)
    return msvcrt.open_osfhandle(handle, flags & os.O_APPEND | os.O_NOINHERIT)


def lock(descriptor: int) -> bool:
    """Try to lock the file, and return False if another process has the lock. Raises OSError."""
    is_locked = bool(_kernel.LockFile(HANDLE(msvcrt.get_osfhandle(descriptor)), *LOCKED_BYTE, 1, 0))
    _require_success(is_locked or ctypes.get_last_error() == ERROR_LOCK_VIOLATION)
    return is_locked


def create_private_directory(path: Path) -> None:
    """Create a directory that other users cannot read. Files that any program creates in it are private too. Raises
    OSError."""
    with _allocate_private_attributes("OICI") as attributes:
        _require_success(_kernel.CreateDirectoryW(str(path), attributes), path)


def other_readers(path: Path) -> list[str]:
    """Return the identifiers (SIDs) of the other users and groups that may read the path, apart from trusted ones such as
    the administrators. Raises OSError."""
    entries = POINTER(_List)()
    descriptor = c_void_p()
    query = (str(path), SE_FILE_OBJECT, DACL_SECURITY_INFORMATION)
    if code := _security.GetNamedSecurityInfoW(*query, None, None, byref(entries), None, byref(descriptor)):
        raise OSError(0, ctypes.FormatError(code), str(path), code)
    try:
        readers = set(_list_reader_sids(entries)) if entries else {EVERYONE}  # FAT has no lists
    finally:
        _kernel.LocalFree(descriptor)
    return sorted(sid for sid in readers - {own_sid(), *TRUSTED_SIDS} if not sid.startswith(APPLICATION_SID_PREFIX))


def _list_reader_sids(entries: Any) -> Iterator[str]:
    """Yield the SID of each entry of an access control list that allows reading.

    `entries` is a ctypes pointer to that list.
    """
    for index in range(entries.contents.count):
        entry = POINTER(_Entry)()
        _require_success(_security.GetAce(entries, index, byref(entry)))
        if entry.contents.kind == ACCESS_ALLOWED and entry.contents.rights & (FILE_READ_DATA | GENERIC_READ | GENERIC_ALL):
            yield _format_sid(ctypes.addressof(entry.contents) + _Entry.sid.offset)


@cache
def own_sid() -> str:
    token = HANDLE()
    user = (c_void_p * 32)()  # TOKEN_USER begins with a pointer to the SID
    _require_success(_security.OpenProcessToken(HANDLE(THIS_PROCESS), TOKEN_QUERY, byref(token)))
    try:
        _require_success(_security.GetTokenInformation(token, TOKEN_USER, user, ctypes.sizeof(user), byref(DWORD())))
    finally:
        _kernel.CloseHandle(token)
    return _format_sid(user[0] or 0)


def _format_sid(address: int) -> str:
    text = LPWSTR()
    _require_success(_security.ConvertSidToStringSidW(c_void_p(address), byref(text)))
    try:
        return text.value or ""
    finally:
        _kernel.LocalFree(text)


@contextmanager
def _allocate_private_attributes(inheritance: str) -> Iterator[Any]:
    """Yield a pointer to the security attributes of a private file, and free them afterwards. `D:P` keeps out the entries of
    its folder.

    Only this user, the system and administrators get access. `inheritance` has the SDDL flags by which a folder passes that
    on to its content, and is empty for a file.
    """
    text = "D:P" + "".join(f"(A;{inheritance};FA;;;{sid})" for sid in (own_sid(), "SY", "BA"))
    descriptor = c_void_p()
    _require_success(_security.ConvertStringSecurityDescriptorToSecurityDescriptorW(text, 1, byref(descriptor), None))
    try:
        yield byref(_Attributes(ctypes.sizeof(_Attributes), descriptor, False))
    finally:
        _kernel.LocalFree(descriptor)


def _require_success(succeeded: object, path: Path | None = None) -> None:
    """Raise the last error of Windows as an OSError, unless the call has succeeded."""
    if not succeeded:
        code = ctypes.get_last_error()
        raise OSError(0, ctypes.FormatError(code), path and str(path), code)
