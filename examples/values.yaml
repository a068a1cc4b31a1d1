# Values for the Helm chart. Keep your copy in version control, and pass it to every upgrade.
image:
  # The registry to which you pushed the image.
  registry: REGISTRY
  # The output of release/tag.
  tag: TAG
config:
  # Audit mode only reports leaks. Read docs/migration.md before you change this to enforce.
  mode: audit
  gc:
    # How long an address must stay leaked. Choose a period no shorter than Calico's.
    leakGracePeriod: 15m
