"""A Raspberry Pi 3 under QEMU, with Debian's arm64 kernel and its real GPIO driver.

card        an image that is like Raspberry Pi OS Lite, for picluster to write a card from
emulator    QEMU's registers and debugger
board       power, a root shell, the pins and the button
"""
