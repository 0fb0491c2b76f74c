# The number of nodes. From 3 on, every topic has three replicas, and the cluster no longer shrinks
# below 3.
replicas: 3

# The image must be of the chart's release, or later.
image:
  repository: oncelog
  tag: latest
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Kubernetes cannot change these after the installation.
storage:
  size: 20Gi
  className: ""
# That of the Kubernetes cluster. It cannot change: a volume starts only under the name with which it has joined.
clusterDomain: cluster.local

# Broker settings, such as "log.retention.hours: 48". A change restarts the pods one by one.
# A new installation has "deleted.topic.retention.ms: 86400000" unless you set it here.
# Anyone who may read pods sees them, so give a secret setting as a variable, such as KAFKA_FOO_BAR.
settings: {}

# Topics, users, rights, quotas and dynamic settings, as in a file for "oncelog apply". A user has
# "passwordSecret: {name: NAME, key: KEY}" in the place of passwordFile. With prune, the users,
# rights, quotas and settings that a section lacks are removed. No topic is ever deleted.
declare: {}
prune: false

# Up to this day in UTC, such as "2027-01-08", changes of settings or declare may delete records, as
# a shorter retention or an unclean election does. The end keeps a later rollback from repeating
# them.
acceptDeletionUntil: ""

# The code from the pods' log that lets a cluster serve again after it has gone back in time, as with
# snapshots of its volumes.
acceptReturn: ""

# A secret with the keys admin-password and join-secret, and with ca.crt and ca.key unless tls has a
# certificate. By default the pods fill one, which stays after "helm uninstall", as the volumes do.
existingSecret: ""

tls:
  # Further names for the certificates, such as one that leads to all load balancers.
  names: []
  # A secret with tls.crt, tls.key and ca.crt. It has names of this Kubernetes cluster, so a public
  # authority will not issue it.
  secretName: ""
  # Or the issuer from which cert-manager gets that, such as {name: internal, kind: ClusterIssuer}.
  issuerRef: {}

# A listener for clients outside Kubernetes, with one service for each pod.
external:
  type: "" # NodePort or LoadBalancer
  # The number of services, which is at least replicas. Lower it only after the pods have gone.
  pods: 3
  # The name at which clients reach a pod, with {} for its number. The default is the address of the
  # pod's machine, or of its load balancer.
  host: ""
  port: 9094 # of the load balancers
  firstNodePort: 0 # that of pod 0; with 0, Kubernetes chooses them
  annotations: {} # {} in a value is the pod's number
  # Further fields of the services, such as loadBalancerSourceRanges, likewise with {}.
  spec: {}

# A bucket for backups and tiered storage.
bucket:
  url: "" # s3://BUCKET/PREFIX, or file:/DIRECTORY on a lasting volume that all pods share
  backupSeconds: 300
  # A secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. A web identity needs none.
  loginSecret: ""
  # A secret whose key "key" is the file with the keys that encrypt the bucket.
  keySecret: ""

# A new cluster starts from a backup. This has no effect while any volume holds a cluster.
restore:
  enabled: false
  url: "" # the default is bucket.url
  flags: [] # of "oncelog restore", such as --at=2027-01-08T09:00:00Z
  # A secret whose key "key" is the recovery key, with which the clients keep their ca.crt.
  recoveryKeySecret: ""
  # Go on although these histories, separated by commas, may have later backups in the bucket.
  # Without "enabled", this lets an empty cluster start beside their backups.
  despite: ""
  # Go on although retention will delete records of an old backup.
  acceptExpiry: false
  # Go on although passwords, tokens or rights that have ended since the backup will work again.
  acceptOldLogins: false
  # After a restore, the loss of all volumes or a crash of pod 0, add the declared users and grants
  # and set their passwords, even those that someone has removed or replaced by hand.
  setDeclaredLogins: false
  # These three consents need their last day in UTC, such as "2027-01-08". The end keeps them from
  # covering a later restore.
  acceptUntil: ""

# These need the Prometheus operator. With existingSecret, that needs the key metrics-password.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
prometheusRule:
  enabled: false
  labels: {}

serviceAccount:
  create: true
  name: ""
  annotations: {}
  # When you change the account, list the one of the running pods until they are replaced. It keeps
  # the role, and so can read the secret.
  earlier: []
# Without the chart's role, give the account the rights that templates/role.yaml lists.
rbac:
  create: true

# The longest time for which a deleted pod keeps serving, because the cluster needs it.
drainSeconds: 31536000

# With true, the pods name no user and no group, as OpenShift requires.
platformAssignsIds: false
podSecurityContext:
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}

resources:
  requests:
    cpu: 500m
    memory: 1Gi
env: []
envFrom: []
volumes: []
volumeMounts: []

# With true, no machine gets two pods. Otherwise the scheduler only prefers that.
requireSpread: false
affinity: {}
topologySpreadConstraints: [] # in the place of the chart's
nodeSelector: {}
tolerations: []
priorityClassName: ""

commonLabels: {}
podLabels: {}
podAnnotations: {}
