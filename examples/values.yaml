# Values for the Helm chart. Keep your copy in version control, and pass it to every upgrade.
# Write each key only once: a second "config" or "brake" silently replaces the first.
image:
  # The registry to which you pushed the image.
  registry: REGISTRY
  # The output of release/tag.
  tag: TAG
config:
  # Audit mode only reports leaks. Read docs/migration.md before you change this to enforce.
  mode: audit
  gc:
    # How long an address must stay leaked. Choose a period no shorter than Calico's, and at least 5m.
    leakGracePeriod: 15m

  # Log who owns each address, for ipamctl history. This history cannot be recorded afterwards.
  # log:
  #   tenancies: true

  # Pause all releases and repairs.
  # paused: true

  # Permit a mass release. This permit has expired; ipamctl status prints a current one.
  # brake:
  #   allow: {upTo: 812, until: "2020-01-01T00:00:00Z"}

  # Never release the addresses of these namespaces.
  # optOut:
  #   namespaces: [shop]

# Monitor the operator with kube-prometheus-stack. The label is the name of its Helm release.
# serviceMonitor:
#   enabled: true
#   additionalLabels: {release: kube-prometheus-stack}
# prometheusRule:
#   enabled: true
#   additionalLabels: {release: kube-prometheus-stack}
#   ## Only for a chart from a clone: replace this with the URL in your repository.
#   runbookUrl: https://github.com/OWNER/REPOSITORY/blob/main/docs/runbooks.md
# grafanaDashboard:
#   enabled: true
