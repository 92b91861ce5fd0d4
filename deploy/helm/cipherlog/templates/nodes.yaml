apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "cipherlog.labels" (list . "node") | nindent 4 }}
spec:
  # Clients and nodes connect to each pod by its own name.
  clusterIP: None
  # Nodes must resolve each other before they are ready.
  publishNotReadyAddresses: true
  selector: {{- include "cipherlog.labels" (list . "node") | nindent 4 }}
  ports:
    - { name: api, port: 7443 }
    - { name: peers, port: 7543 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "cipherlog.labels" (list . "node") | nindent 4 }}
spec:
  # Any two nodes may be the majority of a group.
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "cipherlog.labels" (list . "node") | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "cipherlog.labels" (list . "node") | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}
  replicas: {{ .Values.nodes }}
  # A node is ready only once it has a quorum, so none waits for the one before it.
  podManagementPolicy: Parallel
  # A node is ready once it has caught up and has its whole history. A rollout waits this much longer, so that clients find it again.
  minReadySeconds: {{ dig "minReadySeconds" 10 .Values.AsMap }}
  selector:
    matchLabels: {{- include "cipherlog.labels" (list . "node") | nindent 6 }}
  # Nothing in the template depends on `nodes`, so growing restarts no pod.
  template:
    metadata:
      labels: {{- include "cipherlog.labels" (list . "node") | nindent 8 }}
      annotations: {{ merge (dict "kubectl.kubernetes.io/default-container" "node") (.Values.podAnnotations | default dict) | toJson }}
    spec:
      {{- include "cipherlog.pod" . | nindent 6 }}
      # A stopping node needs time to flush its data.
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range $key, $weight := dict "topology.kubernetes.io/zone" 100 "kubernetes.io/hostname" 50 }}
            - weight: {{ $weight }}
              podAffinityTerm:
                topologyKey: {{ $key }}
                labelSelector:
                  matchLabels: {{- include "cipherlog.labels" (list $ "node") | nindent 20 }}
            {{- end }}
      initContainers:
        # On a new volume: makes the keys, and waits until an operator has sent the folder `node`.
        - name: keys
          {{- include "cipherlog.container" . | nindent 10 }}
          workingDir: /data
          command: [sh, -ec]
          args:
            - |
              trap 'exit 1' TERM
              if [ ! -d node ]; then
                if [ ! -e new.keys ]; then
                  rm -f draft.keys
                  cipherlog-node keygen --out draft.keys > /dev/null
                  mv draft.keys new.keys
                fi
                echo 'This pod asks to join, and waits for `cipherlog kubernetes init` or `cipherlog kubernetes approve`:'
                cipherlog-node member --keys new.keys
                until [ -d node ]; do sleep 1; done
                # The end of this container would kill the command that has moved the folder.
                sleep 1
                sync .
              fi
              rm -f new.keys
          resources: {{ toJson .Values.resources }}
          volumeMounts: [{ name: data, mountPath: /data }]
        {{- include "cipherlog.sidecars" . | nindent 8 }}
      containers:
        - name: node
          {{- include "cipherlog.container" . | nindent 10 }}
          args: [run, --config, /data/node/node.toml]
          env: {{ toJson .Values.env }}
          ports:
            - { name: api, containerPort: 7443 }
            - { name: peers, containerPort: 7543 }
          # A node reads its log before it serves, which takes minutes if the log is long.
          startupProbe:
            httpGet: { path: /healthz, port: api, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 43200
          livenessProbe:
            httpGet: { path: /healthz, port: api, scheme: HTTPS }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: '/readyz?whole', port: api, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - { name: data, mountPath: /data }
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes: {{ .Values.extraVolumes | default list | toJson }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: {{- include "cipherlog.claim" .Values.storage | nindent 8 }}
