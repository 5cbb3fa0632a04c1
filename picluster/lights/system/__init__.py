"""LEDs and buttons at the pins of a Raspberry Pi, and its two onboard LEDs.

Only `pins.open_pins` loads gpiozero and lgpio, so a board without wired LEDs does not wait for them.
"""
