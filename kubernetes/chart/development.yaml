---
# One small node, without replication.
voters: 1
persistence:
  size: 5Gi
resources:
  requests:
    cpu: 100m
    memory: 256Mi
  limits:
    memory: 256Mi
