# Three replicas, and a pod for the command `cipherlog`. For a cluster that can grow, use the Helm chart (docs/operating/kubernetes.md).
# Build the image (see Containerfile), and load it into Kubernetes, or push it to your registry and change both `image:` names here.
# Each replica waits until its folder has been copied to it. Choose your own passphrase, and run:
#
#   $ kubectl create secret generic cipherlog --from-literal=passphrase=correct-horse
#   $ kubectl apply -f kubernetes.yaml
#   $ alias admin='kubectl exec -i cipherlog-admin-0 --'
#   $ admin cipherlog init --hosts cipherlog-0.cipherlog,cipherlog-1.cipherlog,cipherlog-2.cipherlog --base-port 7443
#   $ move() { admin tar c -C .cipherlog/hosts/$1 genesis.cbor node.keys node.toml | kubectl exec -i $2 -c folder -- tar x -C /data; }
#   $ move 1 cipherlog-0 && move 2 cipherlog-1 && move 3 cipherlog-2
#   $ admin rm -r .cipherlog/hosts
#   $ admin cipherlog up
#   $ admin cipherlog status
#
# These host names resolve only in the replicas' namespace. For applications elsewhere, give `init` the names
# cipherlog-0.cipherlog.NAMESPACE.svc and so on. A replica's keys exist only on its volume, so replace a replica whose volume is lost.
apiVersion: v1
kind: Service
metadata: { name: cipherlog, labels: { app: cipherlog } }
spec:
  # Each replica has a name of its own, such as cipherlog-0.cipherlog: clients and the other replicas connect to that.
  clusterIP: None
  # Replicas must resolve each other before they are ready.
  publishNotReadyAddresses: true
  selector: { app: cipherlog }
  ports:
    - { name: api, port: 7443 }
    - { name: peers, port: 7543 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: cipherlog }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: cipherlog } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: cipherlog, labels: { app: cipherlog } }
spec:
  serviceName: cipherlog
  replicas: 3
  # A replica is ready only once it has a quorum, so none waits for the one before it.
  podManagementPolicy: Parallel
  # A node is ready once it has caught up and has its whole history. A rollout waits this much longer, so that clients find it again.
  minReadySeconds: 10
  selector: { matchLabels: { app: cipherlog } }
  template:
    metadata: { labels: { app: cipherlog } }
    spec:
      # A stopping node needs time to flush its data.
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        # Otherwise every start would let the group read and write the files with the keys.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: { matchLabels: { app: cipherlog } }
      initContainers:
        # Waits until the folder with the keys of this replica was copied here, which is needed once.
        - name: folder
          image: &image cipherlog:0.7.0
          imagePullPolicy: IfNotPresent
          command: [sh, -c]
          args: ['until [ -e genesis.cbor -a -e node.keys -a -e node.toml ]; do sleep 1; done; sleep 1']
          workingDir: /data
          securityContext: &limits
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts: &mounts [{ name: data, mountPath: /data }]
      containers:
        - name: node
          image: *image
          imagePullPolicy: IfNotPresent
          args: [run, --config, /data/node.toml]
          ports:
            - { name: api, containerPort: 7443 }
            - { name: peers, containerPort: 7543 }
          # A node reads its log before it serves, which takes minutes if the log is long.
          startupProbe:
            { httpGet: { path: /healthz, port: api, scheme: HTTPS }, periodSeconds: 5, failureThreshold: 17280 }
          livenessProbe:
            {
              httpGet: { path: /healthz, port: api, scheme: HTTPS },
              periodSeconds: 10,
              failureThreshold: 6,
              timeoutSeconds: 5,
            }
          readinessProbe:
            { httpGet: { path: '/readyz?whole', port: api, scheme: HTTPS }, periodSeconds: 5, timeoutSeconds: 5 }
          resources:
            requests: { cpu: 500m, memory: 1Gi }
            limits: { memory: 4Gi }
          securityContext: *limits
          volumeMounts: *mounts
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 50Gi } }
---
# Commands of the administrator run here, beside the replicas, because the replicas' names do not resolve outside.
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: cipherlog-admin, labels: { app: cipherlog-admin } }
spec:
  serviceName: cipherlog-admin
  replicas: 1
  selector: { matchLabels: { app: cipherlog-admin } }
  template:
    metadata: { labels: { app: cipherlog-admin } }
    spec:
      terminationGracePeriodSeconds: 1
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        # Otherwise every start would let the group read and write the files with the keys.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: admin
          image: cipherlog:0.7.0
          imagePullPolicy: IfNotPresent
          command: [sleep, infinity]
          workingDir: /work
          env:
            # Proving keys of counters are kept there.
            - { name: HOME, value: /work }
            - { name: CIPHERLOG_PASSPHRASE, valueFrom: { secretKeyRef: { name: cipherlog, key: passphrase } } }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts: [{ name: work, mountPath: /work }, { name: tmp, mountPath: /tmp }]
      # `cipherlog backup test` restores into a temporary folder.
      volumes: [{ name: tmp, emptyDir: {} }]
  volumeClaimTemplates:
    - metadata: { name: work }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 1Gi } }
