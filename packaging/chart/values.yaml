# The number of nodes. From 3 on, every topic has three replicas, and the cluster no longer shrinks
# below 3.
replicas: 3

image:
  repository: oncelog
  tag: latest
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Kubernetes cannot change these after the installation.
storage:
  size: 20Gi
  className: ""
clusterDomain: cluster.local

# Broker settings, such as "log.retention.hours: 48". A change restarts the pods one by one.
# A new installation has "deleted.topic.retention.ms: 86400000" unless you set it here.
settings: {}

# A secret with the keys ca.crt, ca.key, admin-password and join-secret. By default the chart makes
# one, which stays after "helm uninstall", as the volumes do.
existingSecret: ""

# Pod 0 asks Kubernetes which volumes exist before it forms a cluster, for which the chart makes a
# service account and a role. Without this, it can overlook the volume of a pod that does not run.
checkClaims: true

# How long an upgrade to fewer replicas waits for the nodes to drain. helm's --timeout also applies.
drainSeconds: 86400

resources:
  requests:
    cpu: 500m
    memory: 1Gi
nodeSelector: {}
tolerations: []
podAnnotations: {}
