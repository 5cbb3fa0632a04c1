"""Real programs on virtual Pis, and the soak test that runs them under seeded faults (`make household`)."""
