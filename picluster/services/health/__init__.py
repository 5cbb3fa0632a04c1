"""Whether a service answers: the checks of known images, and the wait for them."""
