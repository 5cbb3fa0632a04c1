services:
  common:
    environment: {OF_BASE: base, BOTH: base}
