# The number of pods. After you raise it, run `cipherlog kubernetes approve`. Before you lower it, run
# `cipherlog kubernetes shrink`.
nodes: 3

# No registry has the image. Build it from deploy/Containerfile.
image:
  repository: cipherlog
  # Default: the version of the chart's application.
  tag: ''
  pullPolicy: IfNotPresent
  pullSecrets: []
# `helm upgrade` refuses a new image while a member is unready, except this one: REPOSITORY:TAG.
forceImage: ''

# The volume of each node. Kubernetes does not allow a change of these values after the installation.
storage:
  size: 50Gi
  # Default: the default storage class.
  className: ''

resources:
  requests: { cpu: 500m, memory: 1Gi }
  limits: { memory: 4Gi }

# Settings of the nodes, as variables of a container: [{ name: CIPHERLOG_LOG_LEVEL, value: debug }]
env: []
nodeSelector: {}
tolerations: []
podAnnotations: {}
# The user and group of the pods, or `auto` where the platform assigns them. Set it before the installation.
userId: 1000
minReadySeconds: 10
# Files for the nodes and the backup job, such as a certificate, credentials of a bucket, or state machines.
extraVolumes: []
extraVolumeMounts: []
# An existing service account for the pods. Its token is not mounted, so add a projected volume if a sidecar needs one.
serviceAccountName: ''
# Further containers beside the nodes and both kinds of backup. They need Kubernetes 1.29, and start before the main container.
# This one renews the credentials of a bucket. Its image must write the file, and replace it by renaming:
#   sidecars:
#     - name: credentials
#       image: registry.example.org/renew-credentials:1
#       volumeMounts: [{ name: aws, mountPath: /aws }]
#       startupProbe: { exec: { command: [test, -s, /aws/credentials] } }
#   extraVolumes: [{ name: aws, emptyDir: { medium: Memory } }]
#   extraVolumeMounts: [{ name: aws, mountPath: /aws, readOnly: true }]
#   env: [{ name: AWS_SHARED_CREDENTIALS_FILE, value: /aws/credentials }]
sidecars: []

backup:
  enabled: true
  schedule: '17 3 * * *'
  keep: 14
  # A job that has not ended after this time fails, so that the next one can start.
  deadlineSeconds: 72000
  # Variables of the job, such as CIPHERLOG_MACHINES_DIR.
  env: []
  # Public keys of age. Each backup is encrypted to them.
  encryptTo: []
  size: 100Gi
  className: ''
  # A claim to use instead of a new one. It must be mountable on the machine of the first pod.
  existingClaim: ''
  # Runs the pod RELEASE-backups, from which you can copy the backups.
  reader: false
  resources:
    requests: { cpu: 100m, memory: 512Mi }

# A continuous backup, on a volume of its own. After you enable it, `cipherlog kubernetes approve` gives it its keys.
follow:
  enabled: false
  # How long it keeps values and wraps that the cluster has dropped.
  history: 7d
  size: 100Gi
  className: ''
  # A claim to use instead of a new one. It also gets a copy of the first node's keys.
  existingClaim: ''
  # Runs the pod RELEASE-followed, from which you can copy the folder while `enabled` is false.
  reader: false
  resources:
    requests: { cpu: 200m, memory: 512Mi }

# A PodMonitor and a PrometheusRule for the Prometheus Operator.
monitoring:
  # true, false, or auto: if Kubernetes knows these kinds.
  enabled: auto
  # Labels by which your Prometheus selects them.
  labels: {}
