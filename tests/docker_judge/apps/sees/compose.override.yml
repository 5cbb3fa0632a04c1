services:
  keys:
    environment: {OF_OVERRIDE: override}
