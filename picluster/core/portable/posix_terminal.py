"""Controls the terminal: single keys, the whole screen, and the restoration of its previous state.

In its normal ("canonical") mode a terminal returns whole lines and echoes the input (termios(3)). A full-screen program
disables that, draws on the alternate screen (xterm's private mode 1049), which keeps the shell's text, and hides the cursor.
These settings outlive the process: without restoration, the shell would not show what is typed. So `Terminal` restores them

- at the end of its `with`, also after an exception or Ctrl-C;
- at SIGTERM and SIGHUP, before it calls the previous handler (or raises SystemExit if there was none);
- at Ctrl-Z, before the process stops; it takes the screen again when it continues. SIGSTOP can't be caught, so
  SIGCONT takes the screen again as well.

After SIGKILL the user must run `stty sane; tput rmcup`.
"""

from __future__ import annotations

import contextlib
import os
import selectors
import signal
import sys
import termios
import time
import tty
from collections.abc import Callable, Iterator
from types import FrameType, TracebackType
from typing import Any, Self

from picluster.core.portable.terminal_codes import ENTER_FULL_SCREEN, ESCAPE_WAIT_S, LEAVE_FULL_SCREEN, KeyDecoder

assert sys.platform != "win32"


_Handler = Callable[[int, FrameType | None], Any] | int | None


class Terminal:
    """The screen and the keyboard during the `with` block. Only for the main thread, since it handles signals.

    with Terminal() as terminal:
        terminal.write("press a key")
        keys = terminal.keys(timeout_s=5)
    """

    def __init__(self, keyboard: int = 0, screen: int = 1) -> None:
        self._keyboard = keyboard
        self._screen = screen
        self._decoder = KeyDecoder()
        # select() suffices for two descriptors, and also supports terminals on macOS.
        self._selector = selectors.SelectSelector()
        self._original_modes: list[Any] | None = None
        self._active_modes: list[Any] | None = None
        self._previous_handlers: dict[int, _Handler] = {}
        self._parent = os.getppid()
        self._wake_read, self._wake_write = os.pipe()
        self._redraw = True
        self._closed = False

    @staticmethod
    def usable(keyboard: int = 0, screen: int = 1) -> bool:
        """Tell whether input and output are a terminal that can position the cursor.

        `keyboard` and `screen` are the file descriptors of input and output.
        """
        return os.isatty(keyboard) and os.isatty(screen) and os.environ.get("TERM", "") not in {"", "dumb", "unknown"}

    def __enter__(self) -> Self:
        """Install the signal handlers, and switch the terminal to the full screen and single keys."""
        for end in (self._wake_read, self._wake_write):
            os.set_blocking(end, False)
        self._selector.register(self._keyboard, selectors.EVENT_READ)
        self._selector.register(self._wake_read, selectors.EVENT_READ)
        self._original_modes = termios.tcgetattr(self._keyboard)
        try:
            self._install_signal_handlers()
            self._enter_full_screen()
        except BaseException:
            self.__exit__(None, None, None)
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._restore()
        for number, handler in self._previous_handlers.items():
            signal.signal(number, handler)
        self._previous_handlers.clear()
        self._selector.close()
        os.close(self._wake_read)
        os.close(self._wake_write)

    @property
    def closed(self) -> bool:
        """Whether the terminal is gone: the keyboard has ended, or the parent process has died."""
        return self._closed or os.getppid() != self._parent

    @property
    def size(self) -> tuple[int, int]:
        """Columns and rows; 80 by 24 if the terminal does not report them."""
        with contextlib.suppress(OSError):
            columns, rows = os.get_terminal_size(self._screen)
            if columns > 0 and rows > 0:
                return columns, rows
        return 80, 24

    def take_redraw(self) -> bool:
        """Tell whether the whole screen must be drawn again, and reset that flag. It is set at the start, by a resize, and
        when the process continues after a stop."""
        redraw = self._redraw
        self._redraw = False
        return redraw

    def write(self, text: str) -> None:
        """Write the text, unless the terminal disappears. Blocks while the terminal is slow. Writes nothing after the
        terminal was restored, since it would appear in the shell."""
        if self._active_modes is not None:
            self._write_all(text)

    def _write_all(self, text: str) -> None:
        """Write the whole text to the screen, and mark the terminal as closed if that fails."""
        data = text.encode(errors="replace")
        try:
            while data:
                data = data[os.write(self._screen, data) :]
        except OSError:
            self._closed = True

    def keys(self, timeout_s: float) -> list[str]:
        """Wait for keys and return their names. Return none after the timeout, or at once if a signal requires drawing or
        the input ends."""
        deadline = time.monotonic() + timeout_s
        while True:
            ready = self._wait_for_input(deadline - time.monotonic())
            if self._wake_read in ready:
                with contextlib.suppress(BlockingIOError):
                    os.read(self._wake_read, 512)
            keys = self._read_keys() if self._keyboard in ready else []
            if not ready and self._decoder.is_incomplete:
                keys = self._decoder.flush()
            if keys or self._closed or self._wake_read in ready or time.monotonic() >= deadline:
                return keys

    def _wait_for_input(self, timeout_s: float) -> set[int]:
        """Wait for input and return the readable descriptors. An incomplete escape sequence has its own, shorter
        timeout."""
        wait_s = ESCAPE_WAIT_S if self._decoder.is_incomplete else max(0.0, timeout_s)
        return {key.fd for key, _ in self._selector.select(wait_s)}

    def _read_keys(self) -> list[str]:
        """Read the keyboard and return the names of the complete keys. Mark the terminal as closed at the end of input."""
        try:
            data = os.read(self._keyboard, 1024)
        except OSError:  # EIO: the terminal is gone, or this process is in an orphaned background group
            data = b""
        self._closed = self._closed or not data
        return self._decoder.feed(data)

    def _install_signal_handlers(self) -> None:
        handlers: dict[int, _Handler] = {
            signal.SIGTERM: self._on_end,
            signal.SIGHUP: self._on_end,
            signal.SIGTSTP: self._on_stop,
            signal.SIGCONT: self._on_continue,
            signal.SIGWINCH: self._on_resize,
        }
        for number, handler in handlers.items():
            self._previous_handlers[number] = signal.signal(number, handler)

    def _enter_full_screen(self) -> None:
        """Switch the terminal to single keys and the alternate screen.

        A background process is stopped here (SIGTTOU) until it is in the foreground, as usual. The new modes are remembered,
        and a redraw is requested.
        """
        tty.setcbreak(self._keyboard, termios.TCSANOW)
        self._active_modes = termios.tcgetattr(self._keyboard)
        self._write_all(ENTER_FULL_SCREEN)
        self._redraw = True

    def _restore(self) -> None:
        """Restore the terminal's screen and modes, unless the shell has taken it back and set its own. Calling this again
        does nothing.

        It uses TCSANOW, since a terminal stopped by Ctrl-S would never drain its output.
        """
        active_modes = self._active_modes
        self._active_modes = None
        if active_modes is None or self._original_modes is None:
            return
        with _block_sigttou(), contextlib.suppress(termios.error):
            # If our parent was killed, the shell may have taken the terminal back and set its own modes.
            if self._is_in_foreground() or termios.tcgetattr(self._keyboard) == active_modes:
                self._write_all(LEAVE_FULL_SCREEN)
                termios.tcsetattr(self._keyboard, termios.TCSANOW, self._original_modes)

    def _is_in_foreground(self) -> bool:
        try:
            return os.tcgetpgrp(self._keyboard) == os.getpgrp()
        except OSError:  # not the controlling terminal, so it has no job control
            return True

    def _wake(self) -> None:
        """Interrupt the wait in `keys`."""
        with contextlib.suppress(BlockingIOError):
            os.write(self._wake_write, b".")

    def _on_resize(self, _number: int, _frame: FrameType | None) -> None:
        """Ask for a full redraw, and interrupt the wait for keys."""
        self._redraw = True
        self._wake()

    def _on_end(self, number: int, frame: FrameType | None) -> None:
        """Restore the terminal at SIGTERM or SIGHUP. Then call the previous handler, or exit unless the signal was ignored.

        `number` is the signal, and the exit code is 128 plus that. If the previous handler returns, the terminal is marked
        as closed.
        """
        self._restore()
        previous_handler = self._previous_handlers.get(number)
        if callable(previous_handler):
            previous_handler(number, frame)
            self._closed = True
            self._wake()
        elif previous_handler != signal.SIG_IGN:
            sys.exit(128 + number)

    def _on_stop(self, _number: int, _frame: FrameType | None) -> None:
        """Restore the terminal and suspend the process at Ctrl-Z. Take the screen again when the process continues."""
        self._restore()
        signal.signal(signal.SIGTSTP, signal.SIG_DFL)
        os.kill(os.getpid(), signal.SIGTSTP)
        # Stopped here until SIGCONT. An orphaned process group is never stopped and continues at once (setpgid(2)).
        signal.signal(signal.SIGTSTP, self._on_stop)
        self._on_continue(signal.SIGCONT, None)

    def _on_continue(self, _number: int, _frame: FrameType | None) -> None:
        """Take the screen again after the process was suspended, and interrupt the wait for keys."""
        with contextlib.suppress(termios.error):
            self._enter_full_screen()
        self._wake()


@contextlib.contextmanager
def _block_sigttou() -> Iterator[None]:
    """Block SIGTTOU within the block, since it would stop a background process that changes the terminal's modes."""
    previous_mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTTOU})
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, previous_mask)
